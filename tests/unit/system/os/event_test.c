/*
 * Events: one thread waits for another.
 */
#include "support/tags.h"
#include "system/os/event.h"

#include <criterion/criterion.h>

#include <pthread.h>
#include <stdlib.h>

#define TURNS 2000

Test(os_event, set_before_wait, TAGS(clock))
{
    kvi_os_event e;

    kvi_os_event_init(&e);
    kvi_os_event_set(&e, KV_EIO);
    cr_assert_eq(kvi_os_event_wait(&e, NULL), KV_EIO);
    kvi_os_event_deinit(&e);
}

static void *wait_for_event(void *arg)
{
    return kvi_os_event_wait(arg, NULL) == KV_EIO ? arg : NULL;
}

/* The waiter changes the state before it sleeps. Otherwise the setter would not wake it. */
Test(os_event, a_waiter_that_sleeps_is_woken, TAGS(clock), .timeout = 10)
{
    kvi_os_event e;
    pthread_t thread;
    uint32_t first;
    void *woken;

    kvi_os_event_init(&e);
    first = atomic_load(&e.state);
    cr_assert_eq(pthread_create(&thread, NULL, wait_for_event, &e), 0);
    while (atomic_load(&e.state) == first)
        kvi_os_yield();
    kvi_os_event_set(&e, KV_EIO);
    cr_assert_eq(pthread_join(thread, &woken), 0);
    cr_assert_eq(woken, &e);
    kvi_os_event_deinit(&e);
}

static void *set_event(void *arg)
{
    kvi_os_event_set(arg, 7);
    return NULL;
}

/* The event is freed right after the wait. A setter that still used it would access freed
 * memory. */
Test(os_event, may_be_freed_after_wait, TAGS(clock))
{
    for (int i = 0; i < TURNS; i++) {
        kvi_os_event *e = malloc(sizeof *e);
        pthread_t thread;

        cr_assert_not_null(e);
        kvi_os_event_init(e);
        cr_assert_eq(pthread_create(&thread, NULL, set_event, e), 0);
        cr_assert_eq(kvi_os_event_wait(e, NULL), 7);
        kvi_os_event_deinit(e);
        free(e);
        cr_assert_eq(pthread_join(thread, NULL), 0);
    }
}

static void set_from_job(void *user)
{
    kvi_os_event_set(user, 9);
}

Test(os_event, set_by_a_pool, TAGS(clock))
{
    kvi_os_executor *pool;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_os_pool_new(&mem, 2, &pool), KV_OK);
    for (int i = 0; i < TURNS; i++) {
        kvi_os_event e;
        kvi_os_job job = {.fn = set_from_job, .user = &e};

        kvi_os_event_init(&e);
        pool->ops->submit(pool, &job);
        cr_assert_eq(kvi_os_event_wait(&e, pool), 9);
        kvi_os_event_deinit(&e);
    }
    kvi_os_pool_free(pool);
}

/* An executor without threads. The waiter runs its jobs, and the third job sets the event. */
typedef struct lazy_exec {
    kvi_os_executor base;
    kvi_os_event *event;
    int helped;
} lazy_exec;

static bool help(kvi_os_executor *e)
{
    lazy_exec *x = (lazy_exec *)e;

    if (++x->helped == 3)
        kvi_os_event_set(x->event, 11);
    return true;
}

Test(os_event, waiter_runs_the_jobs_if_there_is_no_worker, TAGS(clock))
{
    static const struct kvi_os_executor_ops ops = {.help = help};
    kvi_os_event e;
    lazy_exec x = {{.ops = &ops}, &e, 0};

    kvi_os_event_init(&e);
    cr_assert_eq(kvi_os_event_wait(&e, &x.base), 11);
    cr_assert_eq(x.helped, 3, "and no more than it takes");
    kvi_os_event_deinit(&e);
}

static bool linger(kvi_os_executor *e, uint32_t turn)
{
    lazy_exec *x = (lazy_exec *)e;

    cr_assert_eq((int)turn, x->helped++);
    if (x->event && turn == 3)
        kvi_os_event_set(x->event, 13);
    return turn < 5;
}

Test(os_event, waiter_that_expects_it_soon_lingers, TAGS(clock))
{
    static const struct kvi_os_executor_ops ops = {.linger = linger};
    kvi_os_event e;
    lazy_exec x = {{.ops = &ops}, &e, 0};

    kvi_os_event_init(&e);
    kvi_os_event_spin(&e, &x.base);
    cr_assert_eq(x.helped, 4, "until it is set");
    cr_assert_eq(kvi_os_event_wait(&e, NULL), 13);
    kvi_os_event_deinit(&e);

    x = (lazy_exec){{.ops = &ops}, NULL, 0};
    kvi_os_event_init(&e);
    kvi_os_event_spin(&e, &x.base);
    cr_assert_eq(x.helped, 6, "but no longer than the executor allows");
    kvi_os_event_deinit(&e);
}
