/*
 * Decides which thread runs the requests and watches of a standalone store. The *stepping thread*
 * is the application's in a stepped store, and otherwise the store's own (runner.c). Without
 * workers, or without a disk, the stepping thread runs everything. Otherwise that thread must not
 * wait for the disk:
 *
 * 1. Like a node (cluster/storage/storage.h), the stepping thread tries gets and the events of
 *    watches in memory, and leaves the rest to an urgent job. The application's thread leaves all
 *    writes to the job, because an append to the log blocks on a busy disk. The store's own thread
 *    leaves only the writes that need a read from the disk, or that coincide with a sync.
 * 2. One thread at a time *owns* the runner (step_runner.c), so requests keep their order. The job
 *    goes on until nothing is ready, however seldom the application steps.
 * 3. The job never waits for another job, because there may be only one worker.
 * 4. A blocking call that must follow a request (api/order.h) is a *follower*. A follower cannot
 *    rely on the stepping thread, which may be the follower's own thread, or may be in a callback
 *    that waits for the follower. So the follower becomes the owner and runs the requests itself.
 *    If another thread owns the runner, the follower waits, and that owner stops once it has run
 *    the awaited request.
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

static bool try_to_own(kvi_api_runner *r)
{
    return !atomic_exchange(&r->owned, true);
}

/** A thread that waits for the thread that is currently running the requests. The struct is on the
 *  waiting thread's stack. */
typedef struct follower {
    kvi_list link;
    kvi_os_event woken;
} follower;

/* Gives up the ownership of the runner. No wake-up is lost, because a waiting thread sets `wanted`
 * and then tries to become the owner, while the owner clears `owned` and then reads `wanted`. */
static void give_up(kvi_api_store *s)
{
    kvi_api_runner *r = &s->runner;

    r->owned = false;
    if (KVI_LIKELY(r->wanted == UINT64_MAX))
        return;
    kvi_os_mutex_lock(&s->calls.lock);
    r->wanted = UINT64_MAX;
    while (!kvi_list_empty(&r->followers)) {
        follower *f = KVI_LIST_FIRST(&r->followers, follower, link);

        kvi_list_remove(&f->link);
        kvi_os_event_set(&f->woken, KV_OK);
    }
    kvi_os_mutex_unlock(&s->calls.lock);
}

/** Returns true if this thread has become the one that runs the requests (the runner's owner).
 *  Otherwise waits until the current owner gives up that role. */
static bool own_or_wait(kvi_api_store *s, uint64_t ticket)
{
    kvi_api_runner *r = &s->runner;
    follower me;
    bool owns;

    if (try_to_own(r))
        return true;
    kvi_os_event_init(&me.woken);
    kvi_os_mutex_lock(&s->calls.lock);
    r->wanted = kvi_min_u64(r->wanted, ticket);
    owns = try_to_own(r);
    if (!owns)
        kvi_list_push_back(&r->followers, &me.link);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (!owns)
        (void)kvi_os_event_wait(&me.woken, s->env.exec);
    kvi_os_event_deinit(&me.woken);
    return owns;
}

static void worker_run(void *user)
{
    kvi_api_store *s = user;
    kvi_api_runner *r = &s->runner;

    run_all_kinds(s, kvi_os_mono_ns(s->env.clock) + KVI_API_WORKER_SLICE_NS);
    if (runner_deadline(s) != 0 || r->stop || r->wanted != UINT64_MAX) {
        give_up(s);
        kvi_api_deferred_wait_end(&r->job_end, KV_OK);
        return;
    }
    kvi_api_runner_wake(s);
    s->env.exec->ops->submit(s->env.exec, &r->job);
}

/** Hands the running of requests over from this thread to a job on a worker thread. */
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
    bool held_up = true; /* requests may be waiting for the disk, or stalled for lack of space */

    if (s->offloads)
        run_watches(s, true, end_ns);
    if (!is_at_worker(r) && try_to_own(r)) {
        if (!s->offloads)
            run_all_kinds(s, end_ns);
        if (s->offloads &&
            (kvi_api_step_runner_run(s, true, end_ns) || watches_deadline(s, false) == 0)) {
            hand_over(s);
        } else {
            held_up = r->steps.ticket != 0 || r->steps.resume_ns > 0;
            give_up(s);
        }
    }
    if (held_up)
        kvi_api_overtake(s, end_ns);
}

void kvi_api_step_follow(kvi_api_store *s, uint64_t ticket)
{
    while (!kvi_api_step_runner_is_past(s, ticket)) {
        if (!own_or_wait(s, ticket))
            continue;
        kvi_api_step_runner_run_up_to(s, ticket);
        give_up(s);
        /* The store's thread may have gone to sleep because this thread was running the
         * requests. */
        if (!s->stepped || kvi_api_has_callbacks(s) || kvi_api_step_requests_deadline(s) == 0)
            kvi_api_runner_wake(s);
    }
}

void kvi_api_runner_follow_key(kvi_api_store *s, kvi_slice key, enum kvi_api_access access)
{
    kvi_api_step_follow(s, kvi_api_overtake_ticket(s, key, access));
}

bool kvi_api_runner_is_past_key(kvi_api_store *s, kvi_slice key, enum kvi_api_access access)
{
    return kvi_api_step_runner_is_past(s, kvi_api_overtake_ticket(s, key, access));
}

int64_t kvi_api_step_requests_deadline(kvi_api_store *s)
{
    int64_t due = -1;

    /* Only the thread that owns the runner may read the runner's state, and a blocking call can
     * become the owner at any time. */
    if (!is_at_worker(&s->runner) && try_to_own(&s->runner)) {
        due = runner_deadline(s);
        give_up(s);
    }
    if (due == 0 || kvi_api_may_overtake(s))
        return 0;
    return s->offloads ? kvi_api_earlier(due, watches_deadline(s, true)) : due;
}
