/*
 * The requests that wait for their admission; see the header for the contract.
 */
#include "cluster/jobs/admission.h"

#include "cluster/jobs/preflist.h"
#include "cluster/port/background.h"

/* How often the first waiting request looks for requests that are stuck (4). */
#define POLL_NS              (25 * KVI_MS_NS)
/* It looks at no more than this many that are only slow. */
#define LOOK_MAX             64u
/* Requests of this weight are set aside although their replicas count as reachable. */
#define SILENT_BYTES         (32u << 10)
/* So are larger ones, after this part of their time-out. */
#define SILENT_PART          16u
/* For this many target times of a lane, a queue that has ended is expected to return. */
#define QUEUE_MEMORY_TARGETS 2u
/* Background work yields to a request that has waited for this long. */
#define CROWDED_NS           (20 * KVI_MS_NS)
/* While the budget is used up, requests have this part of their share (6). */
#define SCARCE_PART          4u
/* A request counts this much as offered or admitted. All counts are halved at RECENT_MAX. */
#define RECENT_ONE           16u
#define RECENT_MAX           (2048u * RECENT_ONE)
/* With no more than this among the recent requests, writes are rare (7). */
#define RARE_OFFERS          (16u * RECENT_ONE)

static size_t bytes_of(const kvi_jobs *jobs, const kvi_request *r)
{
    return r->key.len + r->value.len + r->context.len + r->items.bytes.len +
           (r->call == KVI_REQUEST_GET ? jobs->answer_bytes : 0);
}

static kvi_lane *lane_of(kvi_jobs *jobs, const kvi_request *r, size_t bytes)
{
    if (r->call == KVI_REQUEST_GET)
        return &jobs->lanes[KVI_LANE_GETS];
    if (bytes >= KVI_ADMISSION_LARGE_BYTES)
        return &jobs->lanes[KVI_LANE_LARGE];
    return &jobs->lanes[kvi_cluster_is_strong(jobs->cluster, r->space) ? KVI_LANE_STRONG
                                                                       : KVI_LANE_WRITES];
}

size_t kvi_admission_share(const kvi_jobs *jobs)
{
    return kvi_jobs_share(jobs) / (kvi_budget_is_scarce(jobs->budget) ? SCARCE_PART : 1);
}

static void count_offered(kvi_jobs *jobs, kvi_lane *lane)
{
    lane->offered += RECENT_ONE;
    if (lane->offered < RECENT_MAX)
        return;
    for (kvi_lane *l = jobs->lanes; l < jobs->lanes + KVI_LANES; l++) {
        l->offered /= 2;
        l->admitted /= 2;
    }
}

static void admit(kvi_lane *lane, kvi_request *r, size_t bytes, uint64_t now_ns)
{
    lane->admitted += RECENT_ONE;
    kvi_lane_enter(lane, &r->place, bytes, r->timeout_ns, now_ns);
}

/* Returns true if a lane of writes has to leave a link to the gets (7). */
static bool yields_to_gets(const kvi_jobs *jobs, const kvi_lane *lane)
{
    const kvi_lane *gets = &jobs->lanes[KVI_LANE_GETS];

    return !kvi_list_empty(&gets->waiting) && lane != gets &&
           (lane->count > 0 || lane->offered > RARE_OFFERS) &&
           kvi_cluster_has_queue(jobs->cluster) &&
           (uint64_t)lane->admitted * gets->offered > (uint64_t)gets->admitted * lane->offered;
}

static bool has_space(const kvi_jobs *jobs, const kvi_lane *lane)
{
    return kvi_lane_has_space(lane) && !yields_to_gets(jobs, lane) &&
           kvi_depth_has_space(&jobs->depths[lane - jobs->lanes], lane->count) &&
           kvi_jobs_cost(lane->count, lane->weight) <= kvi_admission_share(jobs);
}

static bool serves(const kvi_cluster *cluster)
{
    return cluster->ring && kvi_ring_stage(cluster->ring) == KVI_RING_SERVING;
}

/* Returns true if no majority of the primaries of the request's key can be reached. */
static bool is_cut_off(const kvi_cluster *cluster, const kvi_request *r)
{
    kvi_wire_op op = kvi_request_first_op(r);
    kvi_preflist preflist;
    unsigned reached = 0;

    if (kvi_preflist_init(cluster, op.space, 0, 0, &preflist))
        return true;
    kvi_preflist_fill(cluster, kvi_ring_token(cluster->ring, op.key), &preflist);
    for (unsigned i = 0; i < preflist.n; i++)
        reached += kvi_node_reachable(cluster, preflist.nodes[i]);
    return 2 * reached <= preflist.n;
}

bool kvi_admission_expects_queue(const kvi_cluster *c, const kvi_lane *lane)
{
    uint64_t until_ns = c->load.queued_until_ns;

    return c->now_ns < until_ns ||
           (until_ns != 0 && c->now_ns - until_ns < QUEUE_MEMORY_TARGETS * lane->target_ns);
}

/* Returns true if a slow request may give up its place, while no link has a queue. A large one has
 * to be slower, because by then a probe would have found a queue. */
static bool may_step_aside(const kvi_jobs *jobs, const kvi_lane *l, const kvi_lane_place *place)
{
    uint64_t aside = l->aside + place->weight;

    return aside <= SILENT_BYTES ||
           (place->weight > SILENT_BYTES && aside <= kvi_jobs_share(jobs) / 2 &&
            jobs->cluster->now_ns - place->entered_ns >= place->timeout_ns / SILENT_PART);
}

/* Looks at most once in POLL_NS, because the first waiting request changes often. */
static void set_stuck_aside(kvi_jobs *jobs)
{
    const kvi_cluster *cluster = jobs->cluster;

    if (cluster->now_ns < jobs->stuck_poll_ns || !serves(cluster))
        return;
    jobs->stuck_poll_ns = cluster->now_ns + POLL_NS;
    for (kvi_lane *l = jobs->lanes; l < jobs->lanes + KVI_LANES; l++) {
        bool queued = kvi_admission_expects_queue(cluster, l);
        kvi_list *n = l->flying.next;
        unsigned looked = 0;

        while (n != &l->flying) {
            kvi_request *r = KVI_CONTAINER_OF(n, kvi_request, place.link);

            n = n->next;
            if (cluster->now_ns - r->place.entered_ns < l->target_ns)
                break;
            if ((!queued && may_step_aside(jobs, l, &r->place)) || is_cut_off(cluster, r))
                kvi_lane_set_aside(&r->place);
            else if (++looked >= LOOK_MAX)
                break;
        }
    }
}

/* Returns until when the request may wait. While the cluster does not serve, none is sent. */
static uint64_t limit_ns(const kvi_waiter *w)
{
    uint64_t timeout_ns = kvi_min_u64(w->request->timeout_ns, KVI_NEVER / 2);

    return w->request->begun_ns +
           (serves(w->job.cluster)
                ? kvi_lane_patience_ns(w->lane, timeout_ns, kvi_cluster_has_queue(w->job.cluster))
                : timeout_ns);
}

static int refusal(const kvi_waiter *w)
{
    const kvi_cluster *cluster = w->job.cluster;

    if (w->job.canceled)
        return kvi_error_set(KV_ECANCELED, "the request was canceled");
    if (cluster->now_ns < limit_ns(w))
        return KV_OK;
    if (!serves(cluster))
        return kvi_preflist_not_serving_error(cluster);
    return kvi_error_set(
        KV_EBUSY,
        "cannot send the request in time: it has waited for %llu ms behind others; "
        "nothing was written; keep fewer requests in progress, or try again",
        (unsigned long long)((cluster->now_ns - w->request->begun_ns) / KVI_MS_NS));
}

static kvi_waiter *waiter_at(const kvi_lane *lane, kvi_list *link)
{
    return link == &lane->waiting ? NULL : KVI_CONTAINER_OF(link, kvi_waiter, link);
}

/* Returns when a waiting request is due again. One that may wait as long as the one before it needs
 * no timer, because the end of that wait wakes it. So a flood does not slow down other timers. */
static uint64_t next_ns(const kvi_waiter *w)
{
    const kvi_waiter *before = waiter_at(w->lane, w->link.prev);

    if (!before)
        return kvi_min_u64(limit_ns(w), w->job.cluster->now_ns + POLL_NS);
    return before->request->timeout_ns <= w->request->timeout_ns ? KVI_NEVER : limit_ns(w);
}

static void end_wait(kvi_waiter *w, int err)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_request *r = w->request;
    kvi_lane *lane = w->lane;
    uint64_t now_ns = jobs->cluster->now_ns;
    kvi_waiter *next = waiter_at(lane, w->link.next);

    kvi_list_remove(&w->link);
    jobs->depths[lane - jobs->lanes].waiting--;
    jobs->waiting--;
    kvi_job_end(&w->job);
    kvi_mem_free(jobs->mem, w);
    r->state = NULL;
    if (next)
        kvi_job_wake(&next->job, now_ns);
    if (err) {
        kvi_request_finish(jobs, r, err);
        return;
    }
    admit(lane, r, bytes_of(jobs, r), now_ns);
    r->timeout_ns -= now_ns - r->begun_ns;
    jobs->restart(jobs, r);
}

static void due(kvi_job *job)
{
    kvi_waiter *w = KVI_CONTAINER_OF(job, kvi_waiter, job);
    uint64_t now_ns = job->cluster->now_ns;
    bool first = w->lane->waiting.next == &w->link;
    int err = refusal(w);

    if (first)
        set_stuck_aside(job->jobs);
    if (now_ns - w->request->begun_ns >= CROWDED_NS)
        kvi_background_note_waiting(job->cluster);
    if (err || (first && has_space(job->jobs, w->lane)))
        end_wait(w, err);
    else
        kvi_job_wake(job, next_ns(w));
}

static const kvi_job_ops waiter_ops = {due, NULL};

/* A waiting request is no counted job, so that it never makes this node refuse a write that another
 * origin has admitted. */
KVI_NOINLINE static int begin_wait(kvi_jobs *jobs, kvi_request *request, kvi_lane *lane)
{
    kvi_waiter *w;
    int err;

    if (jobs->waiting + jobs->counted >= KVI_REQUESTS_MAX)
        return kvi_jobs_full_error();
    w = kvi_mem_zalloc(jobs->mem, 1, sizeof *w);
    if (!w)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request");
    err = kvi_job_begin(jobs, &w->job, &waiter_ops, false);
    if (err) {
        kvi_mem_free(jobs->mem, w);
        return err;
    }
    w->request = request;
    w->lane = lane;
    kvi_list_push_back(&lane->waiting, &w->link);
    jobs->depths[lane - jobs->lanes].waiting++;
    jobs->waiting++;
    request->state = &w->job;
    return KVI_PENDING;
}

KVI_FLATTEN int kvi_admission_ask(kvi_jobs *jobs, kvi_request *request)
{
    size_t bytes;
    kvi_lane *lane;

    if (request->place.lane || request->call == KVI_REQUEST_SCAN || request->alone || jobs->closing)
        return KV_OK;
    kvi_background_note_request(jobs->cluster);
    bytes = bytes_of(jobs, request);
    lane = lane_of(jobs, request, bytes);
    count_offered(jobs, lane);
    if (!has_space(jobs, lane) || !kvi_list_empty(&lane->waiting))
        return begin_wait(jobs, request, lane);
    admit(lane, request, bytes, jobs->cluster->now_ns);
    return KV_OK;
}
