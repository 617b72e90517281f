/*
 * Tasks: each kind of background work is a task, which the executor runs on one thread at a time. A
 * task is queued once, however often it is requested. If it is requested while it runs, it runs
 * again.
 *
 * 1. A request never blocks and cannot fail. It is allowed under any lock of the engine.
 * 2. A task group counts its tasks that are queued or running. kvi_lsm_task_group_stop() waits for
 *    the last one. Once that wait has begun, queued tasks end without running.
 * 3. A task group has one timer, which requests a task after a delay. A pending timer counts like a
 *    queued task, and kvi_lsm_task_group_stop() cancels it.
 * 4. After a run, the task's count of requests is reset before the group's callback `after` is
 *    called. So while a task has requests, a call of `after` is still to come, unless the group
 *    stops.
 */
#ifndef KVI_LSM_TASK_H
#define KVI_LSM_TASK_H

#include <stdatomic.h>

#include "system/os/event.h"
#include "system/os/executor.h"

typedef struct kvi_lsm_task_group {
    kvi_os_executor *exec;    /* borrowed */
    _Atomic uint32_t busy;    /* tasks queued or running, plus 1 until the group is stopped */
    _Atomic uint32_t running; /* tasks that are inside their `run` function */
    _Atomic bool stopping;
    kvi_os_event idle;
    /* Called after each run of a task, once `running` no longer counts that task. */
    void (*after)(void *user);
    void *user;
    kvi_os_job timer;
    _Atomic(struct kvi_lsm_task *) timed; /* the task that is scheduled when the timer fires */
} kvi_lsm_task_group;

typedef struct kvi_lsm_task {
    kvi_os_job job;
    kvi_lsm_task_group *task_group;
    /* Number of requests to run the task since its last run began; 0: the task is idle. */
    _Atomic uint32_t requests;
    void (*run)(void *user); /* does a limited amount of work, then returns */
    void *user;
} kvi_lsm_task;

void kvi_lsm_task_group_init(kvi_lsm_task_group *c, kvi_os_executor *exec,
                             void (*after)(void *user), void *user);

/** Waits until no task is queued or running, and prevents further runs. Called once; the caller
 *  holds no lock. */
void kvi_lsm_task_group_stop(kvi_lsm_task_group *c);

static inline bool kvi_lsm_task_group_is_stopping(const kvi_lsm_task_group *c)
{
    return atomic_load(&c->stopping);
}

void kvi_lsm_task_init(kvi_lsm_task *t, kvi_lsm_task_group *task_group, bool urgent,
                       void (*run)(void *user), void *user);

/** Runs the task, or runs it once more if it is running now. */
void kvi_lsm_task_request(kvi_lsm_task *t);

/** Runs the task again, no earlier than due_ns. Only the task's own `run` calls this, and only on
 *  an executor that delays jobs. */
void kvi_lsm_task_postpone(kvi_lsm_task *t, uint64_t due_ns);

/** Sets the timer of the task's group to request the task after delay_ns, in place of its earlier
 *  setting. KVI_OS_STEP_NONE only cancels the timer. Calls for one group do not overlap. */
void kvi_lsm_task_request_after(kvi_lsm_task *t, uint64_t delay_ns);

#endif
