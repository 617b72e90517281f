/*
 * The table of jobs, their timers and ids, and the requests that have finished; see the header.
 */
#include "cluster/jobs/job.h"

#include <stdio.h>

#include "cluster/jobs/peer.h"
#include "cluster/port/silence.h"
#include "cluster/port/timer_heap.h"
#include "system/base/error.h"

void kvi_jobs_init(kvi_jobs *jobs)
{
    kvi_list_init(&jobs->all);
    kvi_list_init(&jobs->backlog.jobs);
    kvi_list_init(&jobs->untimed);
    kvi_list_init(&jobs->finished);
    kvi_heap_init(&jobs->timers, jobs->mem);
    kvi_map_init(&jobs->by_id, jobs->mem);
    kvi_map_init(&jobs->peers, jobs->mem);
    kvi_lane_init(&jobs->lane);
    for (unsigned i = 0; i < KVI_JOBS_QUEUES; i++)
        kvi_list_init(&jobs->queues[i]);
    jobs->answer_bytes = jobs->touched_bytes = KVI_LANE_REQUEST_BYTES;
    /* Answers to requests of an earlier session may still arrive. Ids start at a random number, so
     * no such answer matches a new request. */
    jobs->last_id = kvi_rng_next(&jobs->cluster->rng) >> 3;
}

void kvi_jobs_deinit(kvi_jobs *jobs)
{
    KVI_ASSERT(kvi_jobs_idle(jobs));
    kvi_jobs_peers_deinit(jobs);
    kvi_map_deinit(&jobs->by_id);
    kvi_heap_deinit(&jobs->timers);
}

bool kvi_jobs_idle(const kvi_jobs *jobs)
{
    return kvi_list_empty(&jobs->all) && kvi_list_empty(&jobs->finished) &&
           kvi_list_empty(&jobs->untimed);
}

KVI_COLD int kvi_jobs_full_error(void)
{
    return kvi_error_set(KV_EBUSY, "%u requests are in progress, which is the limit",
                         KVI_REQUESTS_MAX);
}

KVI_FLATTEN int kvi_job_begin(kvi_jobs *jobs, kvi_job *job, const kvi_job_ops *ops, bool counted)
{
    int err;

    if (counted && jobs->counted >= KVI_REQUESTS_MAX)
        return kvi_jobs_full_error();
    job->jobs = jobs;
    job->cluster = jobs->cluster;
    job->ops = ops;
    job->id = jobs->last_id + 1;
    job->counted = counted;
    job->canceled = job->background = job->hurried = job->paused = false;
    job->backlog_bytes = 0;
    kvi_heap_node_init(&job->timer);
    err = kvi_heap_reserve(&jobs->timers, jobs->count + 1 - kvi_heap_count(&jobs->timers));
    if (!err && ops->receive)
        err = kvi_map_insert(&jobs->by_id, job->id, job);
    if (err)
        return err;
    jobs->last_id++;
    KVI_ASSERT(!(jobs->last_id & KVI_REPLICATION_ID));
    kvi_list_push_back(&jobs->all, &job->link);
    jobs->count++;
    jobs->counted += counted;
    kvi_job_set_timer(job, jobs->cluster->now_ns);
    return KV_OK;
}

void kvi_job_set_timer(kvi_job *job, uint64_t at_ns)
{
    int err = kvi_timer_heap_set(&job->jobs->timers, job->cluster, &job->timer, at_ns);

    KVI_ASSERT(!err && !kvi_list_empty(&job->link));
}

void kvi_backlog_leave(kvi_job *job)
{
    kvi_backlog *b = &job->jobs->backlog;

    if (job->backlog_bytes == 0 || job->hurried)
        return;
    kvi_list_remove(&job->backlog_link);
    b->bytes -= job->backlog_bytes;
    b->count--;
}

void kvi_job_end(kvi_job *job)
{
    kvi_jobs *jobs = job->jobs;

    KVI_ASSERT(!kvi_list_empty(&job->link));
    kvi_heap_remove(&jobs->timers, &job->timer);
    if (job->ops->receive)
        (void)kvi_map_remove(&jobs->by_id, job->id);
    kvi_list_remove(&job->link);
    jobs->count--;
    kvi_backlog_leave(job);
    jobs->counted -= job->counted;
}

void kvi_job_count(kvi_job *job)
{
    job->jobs->counted += !job->counted;
    job->counted = true;
}

int kvi_job_add_id(kvi_job *job, uint64_t *id)
{
    kvi_jobs *jobs = job->jobs;
    uint64_t next = (jobs->last_id + 1) | (job->background ? KVI_BACKGROUND_ID : 0);
    int err = kvi_map_insert(&jobs->by_id, next, job);

    if (err)
        return err;
    jobs->last_id++;
    *id = next;
    return KV_OK;
}

void kvi_job_drop_id(kvi_job *job, uint64_t id)
{
    (void)kvi_map_remove(&job->jobs->by_id, id);
}

int kvi_job_renew_id(kvi_job *job)
{
    uint64_t old_id = job->id;
    int err = kvi_job_add_id(job, &job->id);

    if (!err)
        kvi_job_drop_id(job, old_id);
    return err;
}

void kvi_jobs_wake_all(kvi_jobs *jobs)
{
    KVI_LIST_EACH(n, &jobs->all)
        kvi_job_wake(KVI_CONTAINER_OF(n, kvi_job, link), jobs->cluster->now_ns);
}

/* Returns true if a request has used up its timeout, less a small margin. The margin is needed
 * because a node that executes the request for this node gets a slightly shorter timeout. */
static bool is_late(const kvi_jobs *jobs, const kvi_request *request)
{
    uint64_t spent = jobs->cluster->now_ns - request->begun_ns;

    return spent >= request->timeout_ns - kvi_request_margin(request->timeout_ns);
}

/* Returns true if the answer must wait until this node has checked its clock against other nodes,
 * because a value in the answer may have expired. */
static bool waits_for_time(const kvi_jobs *jobs, const kvi_request *request)
{
    return request->timed && !jobs->closing && jobs->cluster->now_ns < jobs->cluster->time_ns;
}

static void leave_lane(kvi_jobs *jobs, kvi_request *request, int err)
{
    const kvi_cluster *c = jobs->cluster;
    const kvi_lane_load load = {jobs->waiting > 0, kvi_cluster_has_queue(c), c->load.distance_ns};
    bool done = err != KV_EUNAVAILABLE && err != KV_EUNCERTAIN && err != KV_ECANCELED;

    if (done && err != KV_EBUSY && kvi_request_returns_value(request))
        jobs->answer_bytes = (3 * jobs->answer_bytes + request->object.len) / 4;
    if (err == KV_OK && request->call == KVI_REQUEST_TOUCH)
        jobs->touched_bytes = (3 * jobs->touched_bytes + request->touched_bytes) / 4;
    kvi_lane_leave(&request->place, done, load, c->now_ns);
    kvi_jobs_wake_waiters(jobs);
}

KVI_NOINLINE static void note_failure(kvi_jobs *jobs, kvi_request *request, int err)
{
    const char *detail = kvi_error_detail(), *cause = kvi_silence_cause(jobs->cluster);
    size_t len = kvi_min_size(strlen(detail), sizeof request->detail - 1);

    memcpy(request->detail, detail, len);
    request->detail[len] = 0;
    if (err != KV_EUNAVAILABLE && err != KV_EUNCERTAIN)
        return;
    jobs->stats.timeouts += is_late(jobs, request);
    if (!strstr(request->detail, cause))
        (void)snprintf(request->detail + len, sizeof request->detail - len, "%s", cause);
}

void kvi_request_finish(kvi_jobs *jobs, kvi_request *request, int err)
{
    /* If the node has stopped without being closed, report why. */
    if (KVI_UNLIKELY(err == KV_ECANCELED) && jobs->gone)
        err = kvi_error_set(KV_EUNAVAILABLE, "%s", jobs->gone);
    if (request->place.lane)
        leave_lane(jobs, request, err);
    request->err = err;
    request->state = NULL;
    if (err && (err != KV_ENOTFOUND || request->call == KVI_REQUEST_TOUCH))
        note_failure(jobs, request, err);
    kvi_list_push_back(waits_for_time(jobs, request) ? &jobs->untimed : &jobs->finished,
                       &request->link);
}

/* Returns when to answer the finished requests that wait for the clock check (jobs->untimed). They
 * are answered once this newly started node has compared its wall clock with those of the other
 * nodes, or earlier if one of the requests times out. */
static uint64_t untimed_deadline(const kvi_jobs *jobs)
{
    uint64_t next = jobs->closing ? 0 : jobs->cluster->time_ns;

    KVI_LIST_EACH(at, &jobs->untimed) {
        const kvi_request *r = KVI_CONTAINER_OF(at, kvi_request, link);

        next = kvi_min_u64(next, r->begun_ns + kvi_min_u64(r->timeout_ns, KVI_NEVER / 2));
    }
    return next;
}

/* Runs the `done` callback of the requests that have finished so far. Those that finish meanwhile
 * are left for the next call. */
static void call_done(kvi_jobs *jobs)
{
    kvi_list now;

    if (!kvi_list_empty(&jobs->untimed) && jobs->cluster->now_ns >= untimed_deadline(jobs))
        kvi_list_move(&jobs->finished, &jobs->untimed);
    if (kvi_list_empty(&jobs->finished))
        return;
    now = jobs->finished;
    now.next->prev = now.prev->next = &now;
    kvi_list_init(&jobs->finished);
    while (!kvi_list_empty(&now)) {
        kvi_request *request = KVI_LIST_FIRST(&now, kvi_request, link);

        kvi_list_remove(&request->link);
        request->done(request);
    }
}

static void run_due_job(kvi_heap_node *timer)
{
    timer->key = KVI_NEVER;
    kvi_job_run(KVI_CONTAINER_OF(timer, kvi_job, timer));
}

void kvi_jobs_tick(kvi_jobs *jobs)
{
    kvi_timer_heap_tick(&jobs->timers, jobs->cluster, run_due_job);
    call_done(jobs);
}

uint64_t kvi_jobs_deadline(const kvi_jobs *jobs)
{
    uint64_t next =
        kvi_heap_count(&jobs->timers) > 0 ? kvi_heap_peek(&jobs->timers)->key : KVI_NEVER;

    if (!kvi_list_empty(&jobs->finished))
        return 0;
    if (!kvi_list_empty(&jobs->untimed))
        next = kvi_min_u64(next, untimed_deadline(jobs));
    return next;
}
