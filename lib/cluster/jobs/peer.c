/*
 * What jobs have learned of each other node; see the header.
 */
#include "cluster/jobs/peer.h"

#define JAMMED_NS (450 * KVI_MS_NS) /* the least extra delay of a jammed link */
#define NARROWER  4u /* a link this many times slower than another is not called jammed */

void kvi_jobs_peers_deinit(kvi_jobs *jobs)
{
    KVI_MAP_EACH(i, &jobs->peers) {
        kvi_jobs_peer *p = kvi_map_at(&jobs->peers, i)->value;

        kvi_map_deinit(&p->forwards);
        kvi_mem_free(jobs->mem, p);
    }
    kvi_map_deinit(&jobs->peers);
}

KVI_COLD static kvi_jobs_peer *add(kvi_jobs *jobs, uint64_t node)
{
    kvi_jobs_peer *p = kvi_mem_zalloc(jobs->mem, 1, sizeof *p);

    if (!p)
        return NULL;
    if (kvi_map_insert(&jobs->peers, node, p)) {
        kvi_mem_free(jobs->mem, p);
        return NULL;
    }
    p->next_seq = p->least_seq = (kvi_rng_next(&jobs->cluster->rng) >> 2) + 1;
    kvi_map_init(&p->forwards, jobs->mem);
    return p;
}

kvi_jobs_peer *kvi_jobs_peer_of(kvi_jobs *jobs, uint64_t node)
{
    kvi_jobs_peer *p = kvi_map_find(&jobs->peers, node);

    return p ? p : add(jobs, node);
}

/* --- lost writes ------------------------------------------------------------------------------ */

static const kvi_backoff AVOID = {.first_ns = KVI_SECOND_NS, .max_ns = 30 * KVI_SECOND_NS};

static kvi_jobs_peer *find(const kvi_jobs *jobs, uint64_t node)
{
    return kvi_map_find(&jobs->peers, node);
}

uint64_t kvi_jobs_peer_answer_ns(const kvi_jobs *jobs, uint64_t node, uint64_t sent_ns)
{
    const kvi_cluster *c = jobs->cluster;
    const kvi_jobs_peer *p = find(jobs, node);
    uint64_t due_ns = sent_ns + 2 * c->round_trip_ns(c->user, node);

    if (!p || p->answered_ns + KVI_SECOND_NS < sent_ns)
        return due_ns;
    due_ns = kvi_max_u64(due_ns, sent_ns + kvi_min_u64(2 * p->took_ns, KVI_SECOND_NS));
    /* The peer is still answering writes that were sent before this one. */
    if (p->answered_ns > sent_ns && p->latest_sent_ns <= sent_ns)
        due_ns = kvi_max_u64(due_ns, p->answered_ns + KVI_REQUEST_RESEND_NS);
    return due_ns;
}

void kvi_jobs_peer_lost_write(kvi_jobs *jobs, uint64_t node)
{
    kvi_jobs_peer *p = find(jobs, node);

    /* Advance the backoff only if it has expired, so that a burst of lost writes counts once. */
    if (p && kvi_retry_is_due(&p->lost, jobs->cluster->now_ns))
        kvi_retry_tried(&p->lost, AVOID, jobs->cluster->now_ns);
}

void kvi_jobs_peer_answered(kvi_jobs *jobs, uint64_t node, uint64_t sent_ns)
{
    kvi_jobs_peer *p = find(jobs, node);

    if (!p)
        return;
    p->answered_ns = jobs->cluster->now_ns;
    p->latest_sent_ns = kvi_max_u64(p->latest_sent_ns, sent_ns);
    kvi_retry_reset(&p->lost);
}

bool kvi_jobs_peer_loses_writes(const kvi_jobs *jobs, uint64_t node)
{
    const kvi_jobs_peer *p = find(jobs, node);

    return p && p->lost.tries > 0 && jobs->cluster->now_ns < p->lost.due_ns + AVOID.max_ns;
}

bool kvi_jobs_peer_is_avoided(const kvi_jobs *jobs, uint64_t node)
{
    const kvi_jobs_peer *p = find(jobs, node);

    return p && !kvi_retry_is_due(&p->lost, jobs->cluster->now_ns);
}

void kvi_jobs_peer_tried(kvi_jobs *jobs, uint64_t node)
{
    kvi_jobs_peer *p = find(jobs, node);

    if (p && p->lost.tries > 0 && kvi_retry_is_due(&p->lost, jobs->cluster->now_ns))
        kvi_retry_tried(&p->lost, AVOID, jobs->cluster->now_ns);
}

/* Returns the round trip to a node, plus the time for the large messages of other requests that are
 * queued for it. These messages count only if the node responds: messages to a failed node pile up
 * too, but waiting for them would not help. */
static uint64_t delay_ns(const kvi_cluster *c, uint64_t node, size_t own_bytes)
{
    size_t bytes = c->backlog_bytes && c->responds && c->responds(c->user, node)
                       ? c->backlog_bytes(c->user, node)
                       : 0;

    return c->round_trip_ns(c->user, node) +
           (bytes > own_bytes ? kvi_transmission_ns(c, node, bytes - own_bytes) : 0);
}

bool kvi_link_is_jammed(const kvi_cluster *c, uint64_t node, uint64_t other, size_t own_bytes)
{
    return c->link_ns && delay_ns(c, node, own_bytes) > delay_ns(c, other, 0) + JAMMED_NS &&
           c->link_ns(c->user, node, UINT16_MAX) / NARROWER <=
               c->link_ns(c->user, other, UINT16_MAX);
}
