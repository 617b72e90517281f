/*
 * kv_step() and its companions, for applications that run the store in their own event loop.
 *
 * | store                       | kv_step() runs                          | kv_pollfd() returns |
 * |-----------------------------|-----------------------------------------|---------------------|
 * | stepped, placed             | jobs if no workers, node, callbacks     | the node's          |
 * | stepped, ordered            | jobs if no workers, requests, callbacks | that of calls.wake  |
 * | threaded, callbacks in step | callbacks                               | that of calls.wake  |
 * | threaded                    | nothing: it returns an error            | none                |
 */
#include "api/step.h"
#include "api/check.h"
#include "engine/lsm/engine.h"
#include "system/base/error.h"
#include "system/base/thread_id.h"
#include "system/os/fork.h"

/* Most rounds in one kv_step(), so that it returns even if the clock is stopped. */
#define ROUNDS_MAX 1024u

/** Runs the callbacks that are due, and returns whether there were any. Requests that the callbacks
 *  submit do not wake the transport, which saves system calls; kv_step() checks for new work
 *  afterwards. */
static KVI_ALWAYS_INLINE bool run_callbacks(kvi_api_store *s, uint64_t end_ns)
{
    bool steps_node = s->stepped && s->node;

    if (!kvi_api_has_callbacks(s))
        return false;
    if (steps_node)
        s->layout->set_host_busy(s->node, true);
    kvi_api_run_callbacks(s, end_ns);
    if (steps_node)
        s->layout->set_host_busy(s->node, false);
    return true;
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

/** Returns whether the descriptor that the application polls must be readable after a step. The
 *  timers of a node's transport are left to kv_next_deadline(), which the application calls
 *  next. */
static bool has_work(kvi_api_store *s, bool called_back)
{
    if (!s->stepped || !s->layout->has_work)
        return kvi_api_step_next_deadline(s) == 0;
    return kvi_api_has_callbacks(s) || kvi_api_step_job_deadline(s) == 0 ||
           s->layout->has_work(s->node, called_back);
}

int kv_step(kv *db, uint64_t budget_ns)
{
    kvi_api_store *s;
    uint64_t end = KVI_API_NO_DEADLINE;
    bool idle = false, called_back = false;
    int err = check_steps(db);

    if (err)
        return err;
    s = db->store;
    if (budget_ns > 0)
        end = kvi_os_mono_ns(s->env.clock) + kvi_min_u64(budget_ns, INT64_MAX);
    if (s->stepped) /* else the allocator's cache of freed blocks belongs to the node's thread */
        kvi_mem_enter(s->env.mem);
    else
        atomic_store_explicit(&s->calls.stepper, kvi_thread_id(), memory_order_relaxed);
    set_stepping_thread(s, kvi_thread_id());
    for (unsigned rounds = 0; rounds < ROUNDS_MAX; rounds++) {
        kvi_api_step_round_once(s, end);
        called_back = run_callbacks(s, end);
        if (budget_ns == 0 || kvi_os_mono_ns(s->env.clock) >= end)
            break;
        idle = kvi_api_step_next_deadline(s) != 0;
        if (idle)
            break;
    }
    set_stepping_thread(s, 0);
    if (s->stepped)
        kvi_mem_leave(s->env.mem);
    /* No work is missed here: any work that has arrived since the last check of the deadline has
     * set calls.wake, or will set it. */
    if (idle && !atomic_load(&s->calls.wake.set))
        return KV_OK;
    kvi_os_notifier_clear(&s->calls.wake);
    if (has_work(s, called_back))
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
    return kvi_api_step_next_deadline(db->store);
}
