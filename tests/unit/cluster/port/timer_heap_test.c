/*
 * Heaps of timers: no timer keeps a tick from ending, or other timers from running.
 */
#include "cluster/port/timer_heap.h"

#include "support/check.h"

typedef struct timer {
    kvi_heap_node node;
    unsigned runs;
    struct timer *wakes; /* is set to the past when this one runs; or NULL */
} timer;

static kvi_cluster cluster;
static kvi_heap heap;
static kvi_mem mem;

static void set(timer *t, uint64_t at_ns)
{
    OK(kvi_timer_heap_set(&heap, &cluster, &t->node, at_ns));
}

static void run(kvi_heap_node *node)
{
    timer *t = KVI_CONTAINER_OF(node, timer, node);

    cr_assert_lt(++t->runs, 100000, "the tick does not end");
    if (t->wakes)
        set(t->wakes, 0);
}

static void tick_at(uint64_t now_ns)
{
    cluster.now_ns = now_ns;
    kvi_timer_heap_tick(&heap, &cluster, run);
}

static void begin(void)
{
    cluster.now_ns = 0;
    kvi_mem_init(&mem, NULL);
    kvi_heap_init(&heap, &mem);
}

Test(timer_heap, timer_that_becomes_due_during_a_tick_runs_in_it)
{
    timer second = {0}, first = {.wakes = &second}, later = {0};

    begin();
    set(&first, 10);
    set(&later, 11);
    tick_at(10);
    cr_assert(first.runs == 1 && second.runs == 1 && later.runs == 0);
    cr_assert_eq(kvi_heap_count(&heap), 1);
    kvi_heap_deinit(&heap);
}

Test(timer_heap, timer_that_is_always_due_delays_no_other)
{
    timer spinner = {.wakes = &spinner}, others[4 * KVI_TIMER_HEAP_EXTRA_RUNS] = {0};
    const unsigned count = sizeof others / sizeof *others;

    begin();
    set(&spinner, 1);
    for (unsigned i = 0; i < count; i++)
        set(&others[i], 10 + i % 2);
    tick_at(10);
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(others[i].runs, i % 2 == 0);
    tick_at(11);
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(others[i].runs, 1);
    cr_assert_eq(kvi_heap_peek(&heap), &spinner.node);
    kvi_heap_deinit(&heap);
}
