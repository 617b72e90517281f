/*
 * Sets of timers: which timers run, in which order, and when they are asked for their time.
 */
#include "cluster/port/timer.h"

#include <criterion/criterion.h>
#include <signal.h>

typedef struct module {
    char name;
    uint64_t due_ns;
    bool unsteady;        /* asks to be asked again */
    struct module *wakes; /* becomes due when this one runs; or NULL */
} module;

static kvi_cluster cluster;
static kvi_timers timers;
static char ran[16];

static uint64_t due_ns(const void *user)
{
    const module *m = user;

    if (m->unsteady)
        kvi_timers_invalidate(&cluster);
    return m->due_ns;
}

static void run(void *user)
{
    module *m = user;

    ran[strlen(ran)] = m->name;
    if (m->due_ns <= cluster.now_ns)
        m->due_ns = UINT64_MAX;
    if (m->wakes)
        m->wakes->due_ns = 0;
}

static const kvi_timer PLAIN = {.due_ns = due_ns, .run = run};
static const kvi_timer FOLLOWER = {.due_ns = due_ns, .run = run, .follows = true};

static void set_up(void)
{
    cluster = (kvi_cluster){.now_ns = 1};
    kvi_timers_init(&timers, &cluster);
}

/* Returns the names of the modules that run at this time. */
static const char *run_at(uint64_t now_ns)
{
    bool any;

    memset(ran, 0, sizeof ran);
    cluster.now_ns = now_ns;
    any = kvi_timers_run(&timers);
    cr_assert_eq(any, ran[0] != '\0');
    return ran;
}

Test(timer, due_timers_run_in_the_order_of_adding, .init = set_up)
{
    module a = {.name = 'a', .due_ns = 20}, b = {.name = 'b', .due_ns = 30};
    module c = {.name = 'c', .due_ns = 10};

    cr_assert_eq(kvi_timers_next(&timers), UINT64_MAX);
    kvi_timers_add(&timers, &PLAIN, &a);
    kvi_timers_add(&timers, &PLAIN, &b);
    kvi_timers_add(&timers, &PLAIN, &c);
    cr_assert_eq(kvi_timers_next(&timers), 10);
    cr_assert_str_eq(run_at(9), "");
    cr_assert_str_eq(run_at(20), "ac");
    cr_assert_eq(kvi_timers_next(&timers), 30);
}

Test(timer, timer_made_due_by_another_runs_at_its_next_turn, .init = set_up)
{
    module a = {.name = 'a', .due_ns = UINT64_MAX};
    module c = {.name = 'c', .due_ns = UINT64_MAX, .wakes = &a};
    module b = {.name = 'b', .due_ns = 10, .wakes = &c};

    kvi_timers_add(&timers, &PLAIN, &a);
    kvi_timers_add(&timers, &PLAIN, &b);
    kvi_timers_add(&timers, &PLAIN, &c);
    cr_assert_str_eq(run_at(10), "bc");
    cr_assert_eq(kvi_timers_next(&timers), 0);
    cr_assert_str_eq(run_at(10), "a");
}

Test(timer, follower_runs_with_its_own_set_only, .init = set_up)
{
    module outer = {.name = 'o', .due_ns = 10}, inner = {.name = 'i', .due_ns = 20};
    module follower = {.name = 'f', .due_ns = UINT64_MAX};
    kvi_timers nested;

    kvi_timers_init(&nested, &cluster);
    kvi_timers_add(&nested, &FOLLOWER, &follower);
    kvi_timers_add(&nested, &PLAIN, &inner);
    kvi_timers_add(&timers, &kvi_timers_nested, &nested);
    kvi_timers_add(&timers, &PLAIN, &outer);
    cr_assert_str_eq(run_at(10), "o");
    cr_assert_eq(kvi_timers_next(&timers), 20);
    cr_assert_str_eq(run_at(20), "fi");
}

Test(timer, changed_time_is_seen_after_invalidation, .init = set_up)
{
    module a = {.name = 'a', .due_ns = 20};

    kvi_timers_add(&timers, &PLAIN, &a);
    cr_assert_eq(kvi_timers_next(&timers), 20);
    cr_assert(cluster.timers_known);
    a.due_ns = 10;
    kvi_timers_invalidate(&cluster);
    cr_assert_eq(kvi_timers_next(&timers), 10);
}

Test(timer, timer_that_invalidates_is_asked_again_after_expiry, .init = set_up)
{
    module a = {.name = 'a', .unsteady = true};

    kvi_timers_add(&timers, &PLAIN, &a);
    for (a.due_ns = 20; a.due_ns > 15; a.due_ns--) {
        kvi_timers_expire(&timers);
        cr_assert_eq(kvi_timers_next(&timers), a.due_ns);
        cr_assert(cluster.timers_known);
    }
    a.unsteady = false;
    kvi_timers_expire(&timers);
    cr_assert_eq(kvi_timers_next(&timers), 15);
    kvi_timers_expire(&timers);
    cr_assert(cluster.timers_known, "a steady result has expired");
}

#ifdef KVI_CHECK_LOCKS
Test(timer, change_without_invalidation_aborts, .init = set_up, .signal = SIGABRT)
{
    module a = {.name = 'a', .due_ns = 20};

    kvi_timers_add(&timers, &PLAIN, &a);
    (void)kvi_timers_next(&timers);
    a.due_ns = 10;
    kvi_timers_check(&timers);
}
#endif
