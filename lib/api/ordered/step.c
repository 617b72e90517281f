/*
 * kv_step() and its companions, for hosts that run the store in their own event loop.
 *
 * | store                       | kv_step() runs                          | kv_pollfd() returns |
 * |-----------------------------|-----------------------------------------|---------------------|
 * | stepped, placed             | jobs if no workers, node, callbacks     | the node's          |
 * | stepped, ordered            | jobs if no workers, requests, callbacks | that of calls.wake  |
 * | threaded, callbacks in step | callbacks                               | that of calls.wake  |
 * | threaded                    | nothing: it returns an error            | none                |
 */
#include "api/check.h"
#include "api/layout.h"
#include "api/ordered/ordered_watch.h"
#include "api/submitted.h"
#include "engine/lsm/engine.h"
#include "system/base/error.h"
#include "system/base/thread_id.h"
#include "system/os/fork.h"

#define JOBS_AT_ONCE 16u   /* jobs in a row before the node or the requests continue */
#define ROUNDS_MAX   1024u /* rounds in one kv_step(); ends it even if the clock is stopped */
#define QUANTUM_NS   UINT64_C(50000) /* time slice: requests or the node, then background jobs */

/* --- deadlines ---------------------------------------------------------------------------- */

/** Returns the nanoseconds until kv_step() can run a job; 0: now; -1: there is none. */
static KVI_ALWAYS_INLINE int64_t job_deadline(const kvi_api_store *s)
{
    uint64_t due = s->host_works ? kvi_os_step_executor_due(s->env.exec) : KVI_OS_STEP_NONE, now;

    if (due == KVI_OS_STEP_NONE)
        return -1;
    now = due > 0 ? kvi_os_mono_ns(s->env.clock) : 0;
    return due > now ? (int64_t)(due - now) : 0;
}

static KVI_ALWAYS_INLINE int64_t next_deadline(kvi_api_store *s)
{
    if (kvi_api_has_callbacks(s))
        return 0;
    if (!s->stepped)
        return -1;
    return kvi_api_earlier(job_deadline(s), s->layout->deadline(s));
}

/* --- work --------------------------------------------------------------------------------- */

static uint64_t quantum_end(const kvi_api_store *s, uint64_t end_ns)
{
    return kvi_min_u64(end_ns, kvi_os_mono_ns(s->env.clock) + QUANTUM_NS);
}

static bool run_job(kvi_api_store *s)
{
    return s->host_works ? kvi_os_step_executor_run(s->env.exec) : kvi_api_run_one_job(s);
}

/** Runs due jobs, each of which is short (os/executor.h), until end_ns. Returns whether any ran. */
static KVI_ALWAYS_INLINE bool run_jobs(kvi_api_store *s, uint64_t end_ns)
{
    unsigned ran = 0;

    while (ran < JOBS_AT_ONCE && run_job(s)) {
        ran++;
        if (kvi_os_mono_ns(s->env.clock) >= end_ns)
            break;
    }
    return ran > 0;
}

/** Runs all ready work once if end_ns is KVI_API_NO_DEADLINE; otherwise works for at most two time
 *  slices. */
static KVI_ALWAYS_INLINE void round_once(kvi_api_store *s, uint64_t end_ns)
{
    bool once = end_ns == KVI_API_NO_DEADLINE;

    if (!s->stepped)
        return;
    s->layout->step(s, once ? 0 : QUANTUM_NS, end_ns);
    if (run_jobs(s, once ? end_ns : quantum_end(s, end_ns)))
        s->layout->after_jobs(s);
}

uint64_t kvi_api_step_or_sleep(kvi_api_store *s, const kvi_api_follower *f, uint64_t wait_ns)
{
    uint64_t slept_ns = 0;
    int64_t due_ns;

    if (kvi_api_results_are_full(s)) { /* the caller may wait for a write after those reads */
        round_once(s, quantum_end(s, KVI_API_NO_DEADLINE));
        kvi_api_follow_begun(s, KVI_API_READS);
    }
    kvi_os_notifier_clear(&s->calls.wake);
    due_ns = kvi_api_earlier(job_deadline(s), kvi_api_step_requests_deadline(s));
    if (f && kvi_api_feed_has_news(f)) /* a worker has written before the notifier was cleared */
        due_ns = 0;
    if (due_ns > 0)
        wait_ns = kvi_min_u64(wait_ns, (uint64_t)due_ns);
    if (due_ns == 0)
        round_once(s, quantum_end(s, KVI_API_NO_DEADLINE));
    else if (s->idle)
        s->idle(s->idle_user, wait_ns);
    else if (!kvi_os_notifier_wait(&s->calls.wake, wait_ns))
        slept_ns = wait_ns;
    if (next_deadline(s) == 0)
        kvi_api_wake_host(s);
    return slept_ns;
}

/** Callbacks often submit requests. These need not wake the transport, which takes system calls,
 *  because kv_step() asks for the deadline afterwards. */
static KVI_ALWAYS_INLINE void run_callbacks(kvi_api_store *s, uint64_t end_ns)
{
    bool steps_node = s->stepped && s->node;

    if (!kvi_api_has_callbacks(s))
        return;
    if (steps_node)
        s->layout->set_host_busy(s->node, true);
    kvi_api_run_callbacks(s, end_ns);
    if (steps_node)
        s->layout->set_host_busy(s->node, false);
}

static int check_steps(const kv *db)
{
    int err = kvi_api_check_may_block(db);

    if (err || db->store->callbacks_in_step)
        return err;
    return kvi_error_set(KV_ENOTSUP,
                         "the store runs by itself (KV_THREADED), and calls callbacks on its own "
                         "threads: open it with KV_CALLBACKS_IN_STEP to call them in kv_step()");
}

static void set_stepping_thread(kvi_api_store *s, uintptr_t id)
{
    if (s->offloads && s->stepped)
        atomic_store_explicit(&s->lsm->sst.stepping_thread, id, memory_order_relaxed);
}

int kv_step(kv *db, uint64_t budget_ns)
{
    kvi_api_store *s;
    uint64_t end = KVI_API_NO_DEADLINE;
    bool idle = false;
    int err = check_steps(db);

    if (err)
        return err;
    s = db->store;
    if (budget_ns > 0)
        end = kvi_os_mono_ns(s->env.clock) + kvi_min_u64(budget_ns, INT64_MAX);
    if (s->stepped) /* otherwise the node's own thread has entered */
        kvi_mem_enter(s->env.mem);
    set_stepping_thread(s, kvi_thread_id());
    for (unsigned rounds = 0; rounds < ROUNDS_MAX; rounds++) {
        round_once(s, end);
        run_callbacks(s, end);
        if (budget_ns == 0 || kvi_os_mono_ns(s->env.clock) >= end)
            break;
        idle = next_deadline(s) != 0;
        if (idle)
            break;
    }
    set_stepping_thread(s, 0);
    if (s->stepped)
        kvi_mem_leave(s->env.mem);
    /* Work that has arrived since the last deadline has set the flag, or will set it. */
    if (idle && !atomic_load(&s->calls.wake.set))
        return KV_OK;
    kvi_os_notifier_clear(&s->calls.wake);
    if (next_deadline(s) == 0)
        kvi_api_wake_host(s);
    return KV_OK;
}

int kv_pollfd(kv *db)
{
    kvi_api_store *s;
    int fd;

    if (kvi_api_check_handle(db) || !db->store->callbacks_in_step)
        return -1;
    s = db->store;
    if (s->stepped && s->node)
        fd = s->layout->pollfd(s->node);
    else if (kvi_os_notifier_fd(&s->calls.wake, &fd))
        fd = -1;
    kvi_os_fork_polled(fd);
    return fd;
}

int64_t kv_next_deadline(kv *db)
{
    if (kvi_api_check_handle(db) || !db->store->callbacks_in_step)
        return -1;
    return next_deadline(db->store);
}
