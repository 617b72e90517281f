/*
 * What a request to a strong keyspace gives up when it is late: see strong.h, 6, 16, 18, 19, 22.
 *
 * Admission (jobs/admission.h) expects a request to need what the last ones did. A change of the
 * ring makes all requests in flight dearer at once, and admission sees that only when they end. So
 * each request looks at the queue again before it sends a value, when refusing is still possible.
 */
#include "cluster/jobs/admission.h"
#include "cluster/strong/impl.h"
#include "system/base/error.h"

/* The proposal may meet a new ring. It then takes three rounds: its own, promises, and a second
 * proposal. The fourth is a margin. With more, the queue that other lanes aim at (jobs/lane.h)
 * would keep all strong writes out. */
#define OUTCOME_ROUNDS 4u
#define COMPLETING_MAX 2u /* gets of this node that propose a version at once under overload */
#define GIVE_WAY_PART  4u /* of its time, for which a write may wait for others */
#define GROUPS         4u /* that may begin in the time that one write needs on idle links */
#define NEAR_PART      3u /* below this part of the lane's target, groups gain nothing */

static bool is_get(const kvi_strong *s)
{
    return s->request->call == KVI_REQUEST_GET;
}

/* Returns true if load explains that s is late. No member need have failed then. */
static bool is_busy(const kvi_strong *s)
{
    return s->crowd_ns || s->queued || kvi_cluster_has_queue(s->job.cluster);
}

int kvi_strong_check_time(const kvi_strong *s)
{
    if (!s->request || is_get(s) || s->first ||
        (kvi_strong_now(s) < s->reserve_ns && !(s->tries > 0 && kvi_strong_crowd_is_late(s))))
        return KV_OK;
    /* KV_EBUSY says that the value was not sent. */
    return kvi_error_set(s->last == 0 && is_busy(s) ? KV_EBUSY : KV_EUNAVAILABLE,
                         "cannot write the key in time: other writers of it were ahead, or its "
                         "replicas answered late; nothing was written");
}

static int refusal(void)
{
    return kvi_error_set(KV_EBUSY, "cannot complete the request in time: the replicas of the key "
                                   "are overloaded; nothing was written; keep fewer requests in "
                                   "progress, or try again");
}

/* Counts a get among those that propose a version. Returns false if there are too many. */
static bool begin_completing(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;

    if (s->completes)
        return true;
    if (s->proposer->completing >= COMPLETING_MAX && kvi_cluster_has_queue(c) &&
        c->now_ns < c->load.waiting_until_ns)
        return false;
    s->completes = true;
    s->proposer->completing++;
    return true;
}

int kvi_strong_check_get(kvi_strong *s)
{
    if (!s->request || !is_get(s) || s->reads < KVI_STRONG_READS || begin_completing(s))
        return KV_OK;
    return refusal();
}

int kvi_strong_check_queue(kvi_strong *s)
{
    kvi_strong_proposer *p = s->proposer;
    uint64_t now_ns = kvi_strong_now(s), took_ns = now_ns - s->round_ns;
    kvi_lane_place *place;

    p->quickest_ns = kvi_min_u64(p->quickest_ns, took_ns);
    if (!s->request || s->last > 0 || !kvi_cluster_has_queue(s->job.cluster) ||
        took_ns <= p->quickest_ns + p->quickest_ns / 2 ||
        now_ns + OUTCOME_ROUNDS * took_ns <= s->deadline_ns)
        return KV_OK;
    /* The lane counts the round that is spared. Otherwise it could fill the links with promises. */
    place = &s->request->place;
    place->entered_ns -= kvi_min_u64(place->entered_ns, took_ns);
    return refusal();
}

int kvi_strong_check_overload(const kvi_strong *s)
{
    uint32_t reached = 0;

    if (!s->request || (!is_get(s) && s->last > 0) || !is_busy(s))
        return KV_OK;
    for (unsigned i = 0; i < s->voters.count; i++)
        reached |= kvi_node_reachable(s->job.cluster, s->voters.nodes[i]) ? UINT32_C(1) << i : 0;
    return kvi_electorate_is_quorum(&s->voters, reached & ~s->erring) ? refusal() : KV_OK;
}

/* Messages of one step share an envelope, and so do their answers. So writes that have begun
 * together stay together, and a narrow link is idle while they wait for the distance. A new ring
 * makes all of them begin together. The groups are large enough never to limit the rate. */
uint64_t kvi_strong_start_ns(kvi_strong *s)
{
    kvi_strong_proposer *p = s->proposer;
    const kvi_lane_place *place = &s->request->place;
    const kvi_lane *lane = place->lane;
    uint64_t now_ns = kvi_strong_now(s), pause_ns;

    if (!lane || is_get(s) || kvi_list_empty(&lane->waiting) ||
        !kvi_admission_expects_queue(s->job.cluster, lane) ||
        NEAR_PART * lane->base_ns < lane->target_ns)
        return 0;
    pause_ns = lane->base_ns / GROUPS;
    if (now_ns >= p->group_ns + pause_ns ||
        p->group_count > lane->window / place->weight / (GROUPS - 1)) {
        p->group_ns = kvi_max_u64(p->group_ns + pause_ns, now_ns);
        p->group_count = 0;
    }
    p->group_count++;
    return p->group_ns;
}

/* Otherwise each of the documents of a plan would shrink the window, and the links would idle. */
void kvi_strong_excuse_round(kvi_strong *s)
{
    uint64_t now_ns = kvi_strong_now(s);
    kvi_lane_place *place = s->request ? &s->request->place : NULL;

    if (place && place->lane && kvi_cluster_has_queue(s->job.cluster))
        place->entered_ns = kvi_min_u64(place->entered_ns + (now_ns - s->round_ns), now_ns);
}

static bool has_jammed_voter(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const uint64_t *nodes = s->voters.nodes;

    for (unsigned i = 0; i < s->voters.count; i++)
        for (unsigned k = 0; k < s->voters.count; k++)
            if (i != k && nodes[i] != c->self && nodes[k] != c->self &&
                kvi_link_is_jammed(c, nodes[i], nodes[k], 0) && kvi_node_reachable(c, nodes[i]) &&
                kvi_node_reachable(c, nodes[k]))
                return true;
    return false;
}

bool kvi_strong_awaits_jammed(kvi_strong *s)
{
    if (!s->request || is_get(s) || s->last > 0 || !kvi_cluster_has_queue(s->job.cluster) ||
        kvi_strong_now(s) >= s->since_ns + (s->deadline_ns - s->since_ns) / GIVE_WAY_PART ||
        !has_jammed_voter(s))
        return false;
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = kvi_strong_now(s) + KVI_REQUEST_POLL_NS;
    return true;
}

/* --- large writes while the ring changes ------------------------------------------------------ */

static bool is_large(const kvi_strong *s)
{
    return s->request && s->request->value.len >= KVI_ADMISSION_LARGE_BYTES;
}

static void follow_epoch(kvi_strong_proposer *p, uint64_t epoch)
{
    if (epoch == p->large_epoch)
        return;
    p->large_before += p->large;
    p->large = 0;
    p->large_epoch = epoch;
}

void kvi_strong_count_proposal(kvi_strong *s)
{
    if (!is_large(s) || s->large_epoch)
        return;
    s->large_epoch = kvi_ring_epoch(s->job.cluster->ring);
    follow_epoch(s->proposer, s->large_epoch);
    s->proposer->large++;
}

void kvi_strong_count_end(kvi_strong *s)
{
    kvi_strong_proposer *p = s->proposer;

    p->completing -= s->completes;
    if (s->large_epoch == 0)
        return;
    if (s->large_epoch == p->large_epoch)
        p->large--;
    else
        p->large_before--;
}

bool kvi_strong_gives_way(kvi_strong *s)
{
    if (!is_large(s) || s->large_epoch || !kvi_cluster_has_queue(s->job.cluster))
        return false;
    follow_epoch(s->proposer, kvi_ring_epoch(s->job.cluster->ring));
    if (s->proposer->large_before == 0)
        return false;
    if (kvi_strong_now(s) >= s->since_ns + (s->deadline_ns - s->since_ns) / GIVE_WAY_PART) {
        kvi_strong_fail(s, refusal());
        return true;
    }
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = kvi_strong_now(s) + KVI_REQUEST_POLL_NS;
    return true;
}

bool kvi_strong_spares_links(const kvi_strong *s)
{
    return s->large_epoch && s->large_epoch != s->voters.epoch &&
           kvi_cluster_has_queue(s->job.cluster);
}
