/*
 * Decides which thread runs the requests and watches of an ordered store. The *stepping thread* is
 * the host's in a stepped store, and otherwise the store's own (runner.c). Without workers, or
 * without a disk, it runs everything. Otherwise it must not wait for the disk:
 *
 * 1. Like a node (cluster/storage/storage.h), it tries a get in memory, and also the event of a
 *    watch. It leaves the rest to an urgent job. The host's thread does so with all writes, because
 *    an append to the log blocks on a busy disk; the store's thread only with those that need a
 *    cold read or meet a sync.
 * 2. Either the stepping thread or that job owns the runner (step_runner.c), so requests keep their
 *    order. The job goes on until nothing is ready, however seldom the host steps.
 * 3. The job never waits for another job, because there may be only one worker.
 * 4. A step that leaves requests to the job, behind a stalled or throttled write, or until results
 *    are delivered, has begun all that were submitted by then. The host cannot tell them from those
 *    that have run, so its next blocking call takes the runner back and runs them first.
 *
 * On the stepping thread, except for the job.
 */
#include "api/ordered/execute.h"
#include "api/ordered/ordered_watch.h"
#include "api/wait.h"

static void run_watches(kvi_api_store *s, bool memory_only, uint64_t end_ns)
{
    if (kvi_api_watch_runner_is_used(s))
        kvi_api_watch_runner_run(s, memory_only, end_ns);
}

static void run_all_kinds(kvi_api_store *s, uint64_t end_ns)
{
    (void)kvi_api_step_runner_run(s, false, end_ns);
    run_watches(s, false, end_ns);
}

static int64_t watches_deadline(kvi_api_store *s, bool memory_only)
{
    return kvi_api_watch_runner_is_used(s) ? kvi_api_watch_runner_deadline(s, memory_only) : -1;
}

static int64_t runner_deadline(kvi_api_store *s)
{
    return kvi_api_earlier(kvi_api_step_runner_deadline(s), watches_deadline(s, false));
}

static void worker_run(void *user)
{
    kvi_api_store *s = user;
    kvi_api_runner *r = &s->runner;

    run_all_kinds(s, kvi_os_mono_ns(s->env.clock) + KVI_API_WORKER_SLICE_NS);
    if (runner_deadline(s) != 0 || r->stop) {
        kvi_api_deferred_wait_end(&r->job_end, KV_OK);
        return;
    }
    kvi_api_runner_wake(s);
    s->env.exec->ops->submit(s->env.exec, &r->job);
}

static void hand_over(kvi_api_store *s)
{
    kvi_api_runner *r = &s->runner;

    r->at_worker = true;
    kvi_api_deferred_wait_begin(&r->job_end);
    r->job = (kvi_os_job){.fn = worker_run, .user = s, .urgent = true};
    kvi_list_init(&r->job.link);
    s->env.exec->ops->submit(s->env.exec, &r->job);
}

static bool is_at_worker(kvi_api_runner *r)
{
    int unused;

    if (r->at_worker)
        r->at_worker = kvi_api_deferred_wait_pending(&r->job_end, &unused);
    return r->at_worker;
}

void kvi_api_step_requests(kvi_api_store *s, uint64_t end_ns)
{
    kvi_api_runner *r = &s->runner;

    if (s->offloads) {
        run_watches(s, true, end_ns);
        if (!is_at_worker(r) &&
            (kvi_api_step_runner_run(s, true, end_ns) || watches_deadline(s, false) == 0))
            hand_over(s);
    } else {
        run_all_kinds(s, end_ns);
    }
    if (r->at_worker || r->steps.ticket != 0 || r->steps.resume_ns > 0 ||
        kvi_api_results_are_full(s)) { /* the remaining requests count as begun */
        kvi_os_mutex_lock(&s->calls.lock);
        memcpy(r->begun, r->newest, sizeof r->begun);
        kvi_os_mutex_unlock(&s->calls.lock);
        kvi_api_overtake(s, end_ns);
    }
}

void kvi_api_step_finish_begun(kvi_api_store *s, enum kvi_api_access access)
{
    kvi_api_runner *r = &s->runner;

    if (r->at_worker) {
        r->stop = true;
        (void)kvi_api_deferred_wait_join(&r->job_end);
        r->stop = r->at_worker = false;
    }
    kvi_api_step_runner_run_up_to(s, r->begun[access], access == KVI_API_WRITES);
    if (kvi_api_has_callbacks(s) || kvi_api_step_requests_deadline(s) == 0)
        kvi_api_wake_host(s);
}

int64_t kvi_api_step_requests_deadline(kvi_api_store *s)
{
    int64_t due = is_at_worker(&s->runner) ? -1 : runner_deadline(s);

    if (due == 0 || kvi_api_may_overtake(s))
        return 0;
    return s->offloads ? kvi_api_earlier(due, watches_deadline(s, true)) : due;
}
