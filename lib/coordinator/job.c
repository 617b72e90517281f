/*
 * The table of jobs, their timers and ids, and what is known of each peer; see impl.h.
 */
#include "base/error.h"
#include "coordinator/impl.h"

int kvi_job_begin(kvi_coordinator *c, kvi_job *job, const kvi_job_ops *ops, bool counted)
{
    int err;

    if (counted && c->counted >= KVI_REQUESTS_MAX)
        return kvi_error_set(KV_EBUSY, "%u requests are in progress, which is the limit",
                             KVI_REQUESTS_MAX);
    job->c = c;
    job->ops = ops;
    job->id = c->last_id + 1;
    job->counted = counted;
    job->canceled = job->hurried = false;
    job->backlog_bytes = 0;
    kvi_heap_node_init(&job->timer);
    err = kvi_map_insert(&c->by_id, job->id, job);
    if (err)
        return err;
    err = kvi_heap_push(&c->timers, &job->timer, c->cluster->now_ns);
    if (err) {
        (void)kvi_map_remove(&c->by_id, job->id);
        return err;
    }
    c->last_id++;
    KVI_ASSERT(!(c->last_id & KVI_REPLICATION_ID));
    kvi_list_push_back(&c->jobs, &job->link);
    c->counted += counted;
    return KV_OK;
}

void kvi_job_end(kvi_job *job)
{
    kvi_coordinator *c = job->c;

    KVI_ASSERT(kvi_heap_queued(&job->timer));
    kvi_heap_remove(&c->timers, &job->timer);
    (void)kvi_map_remove(&c->by_id, job->id);
    kvi_list_remove(&job->link);
    kvi_backlog_leave(job);
    c->counted -= job->counted;
}

void kvi_job_count(kvi_job *job)
{
    job->c->counted += !job->counted;
    job->counted = true;
}

int kvi_job_renew_id(kvi_job *job)
{
    kvi_coordinator *c = job->c;
    int err = kvi_map_insert(&c->by_id, c->last_id + 1, job);

    if (err)
        return err;
    (void)kvi_map_remove(&c->by_id, job->id);
    job->id = ++c->last_id;
    return KV_OK;
}

void kvi_jobs_wake_all(kvi_coordinator *c)
{
    KVI_LIST_EACH(n, &c->jobs)
        kvi_job_wake(KVI_CONTAINER_OF(n, kvi_job, link), c->cluster->now_ns);
}

/* Returns true if a request failed because of its timeout: its own, or the earlier one that its
 * coordinator was given. */
static bool is_late(const kvi_coordinator *c, const kvi_request *request)
{
    uint64_t spent = c->cluster->now_ns - request->begun_ns;

    return spent >= request->timeout_ns - kvi_request_margin(request->timeout_ns);
}

/* Whether a value has expired is not known until other nodes have confirmed the time. */
static bool waits_for_time(const kvi_coordinator *c, const kvi_request *request)
{
    return request->timed && !c->closing && c->cluster->now_ns < c->cluster->time_ns;
}

void kvi_request_finish(kvi_coordinator *c, kvi_request *request, int err)
{
    if ((err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN) && is_late(c, request))
        c->stats.timeouts++;
    request->err = err;
    request->state = NULL;
    if (err && err != KV_ENOTFOUND) {
        const char *detail = kvi_error_detail();
        size_t len = kvi_min_size(strlen(detail), sizeof request->detail - 1);

        memcpy(request->detail, detail, len);
        request->detail[len] = 0;
    }
    kvi_list_push_back(waits_for_time(c, request) ? &c->untimed : &c->finished, &request->link);
}

kvi_coordinator_peer *kvi_coordinator_peer_of(kvi_coordinator *c, uint64_t node)
{
    kvi_coordinator_peer *p = kvi_map_find(&c->peers, node);

    if (p)
        return p;
    p = kvi_mem_zalloc(c->mem, 1, sizeof *p);
    if (!p)
        return NULL;
    if (kvi_map_insert(&c->peers, node, p)) {
        kvi_mem_free(c->mem, p);
        return NULL;
    }
    kvi_latency_init(&p->latency);
    kvi_latency_init(&p->votes);
    kvi_latency_init(&p->forwarding);
    p->next_seq = p->least_seq = (kvi_rng_next(&c->cluster->rng) >> 2) + 1; /* random start, as for
                                                                               ids */
    kvi_map_init(&p->forwards, c->mem);
    return p;
}

void kvi_coordinator_peer_took(kvi_coordinator *c, uint64_t node, uint64_t ns)
{
    kvi_coordinator_peer *p = kvi_coordinator_peer_of(c, node);

    if (p)
        kvi_latency_took(&p->latency, ns);
}

/* --- lost writes ------------------------------------------------------------------------------ */

#define TRY_MIN_NS KVI_SECOND_NS
#define TRY_MAX_NS (30 * KVI_SECOND_NS)

static kvi_coordinator_peer *find(const kvi_coordinator *c, uint64_t node)
{
    return kvi_map_find(&c->peers, node);
}

void kvi_coordinator_peer_lost_write(kvi_coordinator *c, uint64_t node)
{
    kvi_coordinator_peer *p = find(c, node);

    if (!p || (p->lost && c->cluster->now_ns < p->try_ns))
        return; /* writes that were lost at the same time count once */
    p->try_pause_ns = p->lost ? kvi_min_u64(2 * p->try_pause_ns, TRY_MAX_NS) : TRY_MIN_NS;
    p->try_ns = c->cluster->now_ns + p->try_pause_ns;
    p->lost = true;
}

void kvi_coordinator_peer_answered(kvi_coordinator *c, uint64_t node)
{
    kvi_coordinator_peer *p = find(c, node);

    if (!p)
        return;
    p->answered_ns = c->cluster->now_ns;
    p->lost = false;
}

bool kvi_coordinator_peer_loses_writes(const kvi_coordinator *c, uint64_t node)
{
    const kvi_coordinator_peer *p = find(c, node);

    return p && p->lost;
}

bool kvi_coordinator_peer_is_avoided(const kvi_coordinator *c, uint64_t node)
{
    const kvi_coordinator_peer *p = find(c, node);

    return p && p->lost && c->cluster->now_ns < p->try_ns;
}

void kvi_coordinator_peer_tried(kvi_coordinator *c, uint64_t node)
{
    kvi_coordinator_peer *p = find(c, node);

    if (p && p->lost && c->cluster->now_ns >= p->try_ns) {
        p->try_pause_ns = kvi_min_u64(2 * p->try_pause_ns, TRY_MAX_NS);
        p->try_ns = c->cluster->now_ns + p->try_pause_ns;
    }
}
