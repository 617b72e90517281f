/*
 * Tasks and task groups; see task.h. The thread that raises the number of requests from 0 queues
 * the task. The thread that runs the task resets the number to 0 only if there was no request
 * meanwhile. So no request is lost, and no two threads run one task.
 */
#include "engine/lsm/task.h"

#include "system/base/check.h"

/** Subtracts 1 from the group's count. If it reaches 0, wakes the thread that stops the group,
 *  which may free the group at once. */
static void group_leave(kvi_lsm_task_group *c)
{
    uint32_t before = atomic_fetch_sub(&c->busy, 1);

    KVI_ASSERT(before > 0);
    if (before == 1)
        kvi_os_event_set(&c->idle, KV_OK);
}

static void timer_main(void *user)
{
    kvi_lsm_task_group *c = user;

    kvi_lsm_task_request(atomic_load(&c->timed));
    group_leave(c);
}

static void timer_cancel(kvi_lsm_task_group *c)
{
    if (c->exec->ops->cancel && c->exec->ops->cancel(c->exec, &c->timer))
        group_leave(c);
}

void kvi_lsm_task_group_init(kvi_lsm_task_group *c, kvi_os_executor *exec,
                             void (*after)(void *user), void *user)
{
    c->exec = exec;
    c->after = after;
    c->user = user;
    atomic_init(&c->running, 0);
    atomic_init(&c->busy, 1);
    atomic_init(&c->stopping, false);
    kvi_os_event_init(&c->idle);
    c->timer = (kvi_os_job){.fn = timer_main, .user = c};
    kvi_list_init(&c->timer.link);
    atomic_init(&c->timed, NULL);
}

void kvi_lsm_task_group_stop(kvi_lsm_task_group *c)
{
    KVI_ASSERT(!atomic_load(&c->stopping));
    atomic_store(&c->stopping, true);
    timer_cancel(c);
    group_leave(c);
    (void)kvi_os_event_wait(&c->idle, c->exec);
    kvi_os_event_deinit(&c->idle);
}

static void task_main(void *user)
{
    kvi_lsm_task *t = user;
    kvi_lsm_task_group *c = t->task_group;
    uint32_t seen = atomic_load(&t->requests);
    bool runs = !kvi_lsm_task_group_is_stopping(c), idle = true;

    KVI_ASSERT(seen > 0);
    t->job.due_ns = 0;
    if (runs) {
        atomic_fetch_add(&c->running, 1);
        t->run(t->user);
        atomic_fetch_sub(&c->running, 1);
    }
    if (kvi_lsm_task_group_is_stopping(c))
        atomic_store(&t->requests, 0);
    else
        idle = atomic_compare_exchange_strong(&t->requests, &seen, 0);
    if (runs)
        c->after(c->user);
    if (idle)
        group_leave(c);
    else
        c->exec->ops->submit(c->exec, &t->job);
}

void kvi_lsm_task_init(kvi_lsm_task *t, kvi_lsm_task_group *task_group, bool urgent,
                       void (*run)(void *user), void *user)
{
    t->job = (kvi_os_job){.fn = task_main, .user = t, .urgent = urgent};
    t->task_group = task_group;
    atomic_init(&t->requests, 0);
    t->run = run;
    t->user = user;
}

void kvi_lsm_task_request(kvi_lsm_task *t)
{
    kvi_lsm_task_group *c = t->task_group;

    if (kvi_lsm_task_group_is_stopping(c))
        return;
    if (atomic_fetch_add(&t->requests, 1) > 0)
        return;
    atomic_fetch_add(&c->busy, 1);
    c->exec->ops->submit(c->exec, &t->job);
}

void kvi_lsm_task_postpone(kvi_lsm_task *t, uint64_t due_ns)
{
    KVI_ASSERT(atomic_load(&t->requests) > 0);
    t->job.due_ns = due_ns; /* safe, because the executor does not access a job while it runs */
    kvi_lsm_task_request(t);
}

void kvi_lsm_task_request_after(kvi_lsm_task *t, uint64_t delay_ns)
{
    kvi_lsm_task_group *c = t->task_group;

    timer_cancel(c);
    if (delay_ns == KVI_OS_STEP_NONE || !c->exec->ops->submit_after ||
        kvi_lsm_task_group_is_stopping(c))
        return;
    atomic_store(&c->timed, t);
    atomic_fetch_add(&c->busy, 1);
    c->exec->ops->submit_after(c->exec, &c->timer, delay_ns);
    /* The thread that stops the group may not have seen this timer. */
    if (kvi_lsm_task_group_is_stopping(c))
        timer_cancel(c);
}
