/*
 * The memory budget: its counters are exact, the limit holds with several threads, and the
 * reclaimer is asked for the missing bytes.
 */
#include "system/base/budget.h"

#include <criterion/criterion.h>

#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "support/rng.h"
#include "support/tags.h"
#include "system/base/error.h"

Test(base_budget, figures_follow)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 60), KV_OK);
    cr_assert(kvi_budget_try(&b, KVI_BUDGET_CACHE, 40));
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_MEMTABLE), 60);
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_CACHE), 40);
    cr_assert_eq(atomic_load(&b.used), 100);
    cr_assert_not(kvi_budget_try(&b, KVI_BUDGET_CACHE, 1));
    cr_assert(kvi_budget_try(&b, KVI_BUDGET_CACHE, 0));
    kvi_budget_release(&b, KVI_BUDGET_MEMTABLE, 10);
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_MEMTABLE), 50);
    cr_assert(kvi_budget_try(&b, KVI_BUDGET_WORK, 10));
}

Test(base_budget, full_is_enomem_with_a_detail)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    kvi_error_clear();
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 101), KV_ENOMEM);
    cr_assert_not_null(strstr(kvi_error_detail(), "100 bytes"), "%s", kvi_error_detail());
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, SIZE_MAX), KV_ENOMEM, "no overflow");
    cr_assert_eq(atomic_load(&b.used), 0);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 100), KV_OK);
}

Test(base_budget, charge_goes_over_the_limit)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    kvi_budget_charge(&b, KVI_BUDGET_RESULT, 150);
    cr_assert_eq(atomic_load(&b.used), 150);
    cr_assert_not(kvi_budget_try(&b, KVI_BUDGET_WORK, 1));
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 1), KV_ENOMEM);
    kvi_budget_release(&b, KVI_BUDGET_RESULT, 150);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 100), KV_OK);
}

Test(base_budget, lent_memory_stops_no_memtable)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    kvi_budget_charge(&b, KVI_BUDGET_RESULT, 90);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_ENOMEM);
    kvi_budget_lend(&b, 90);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_ENOMEM);
    kvi_budget_allow_lent_excess(&b, true);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 50), KV_ENOMEM);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_OK);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 51), KV_ENOMEM, "over both");
    kvi_budget_end_lend(&b, 90);
    kvi_budget_release(&b, KVI_BUDGET_RESULT, 90);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_OK);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 1), KV_ENOMEM);
}

Test(base_budget, lent_charge_follows_the_size_of_its_memory)
{
    static const size_t sizes[] = {0, 30, 30, 150, 10, 0};
    kvi_budget b;

    kvi_budget_init(&b, 100);
    for (size_t i = 1; i < sizeof sizes / sizeof *sizes; i++) {
        kvi_budget_charge_lent(&b, KVI_BUDGET_WORK, sizes[i - 1], sizes[i]);
        cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_WORK), sizes[i]);
        cr_assert(b.used == sizes[i] && b.lent == sizes[i]);
    }
}

Test(base_budget, pinned_blocks_do_not_block_a_pressed_writer)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    kvi_budget_charge(&b, KVI_BUDGET_CACHE, 90);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_ENOMEM);
    kvi_budget_allow_lent_excess(&b, true);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 50), KV_OK);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_MEMTABLE, 51), KV_ENOMEM);
}

/* A cache that frees at most step bytes in a call. */
typedef struct cache {
    kvi_budget *budget;
    size_t holds, step, asked;
    int calls;
} cache;

static size_t give_back(void *user, size_t want)
{
    cache *c = user;
    size_t given = kvi_min_size(c->step, c->holds);

    c->calls++;
    c->asked = want;
    c->holds -= given;
    kvi_budget_release(c->budget, KVI_BUDGET_CACHE, given);
    return given;
}

static void cache_init(cache *c, kvi_budget *b, size_t step)
{
    kvi_budget_init(b, 100);
    *c = (cache){.budget = b, .holds = 80, .step = step};
    kvi_budget_set_reclaim(b, give_back, c);
    kvi_budget_charge(b, KVI_BUDGET_CACHE, c->holds);
}

Test(base_budget, reclaimer_is_asked_for_the_missing_bytes)
{
    kvi_budget b;
    cache c;

    cache_init(&c, &b, 30);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 20), KV_OK);
    cr_assert_eq(c.calls, 0, "there was room");
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 25), KV_OK);
    cr_assert_eq(c.calls, 1);
    cr_assert_eq(c.asked, 25);
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_WORK), 45);
    cr_assert_eq(atomic_load(&b.used), 95);
}

Test(base_budget, try_does_not_ask)
{
    kvi_budget b;
    cache c;

    cache_init(&c, &b, 30);
    cr_assert_not(kvi_budget_try(&b, KVI_BUDGET_WORK, 21));
    cr_assert_eq(c.calls, 0);
}

Test(base_budget, reclaimer_is_asked_again_while_it_gives)
{
    kvi_budget b;
    cache c;

    cache_init(&c, &b, 10);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 60), KV_OK);
    cr_assert_eq(c.calls, 4);
    cr_assert_eq(c.asked, 10, "the last lack");
}

Test(base_budget, reclaimer_is_not_asked_for_ever)
{
    kvi_budget b;
    cache c;

    cache_init(&c, &b, 1);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 60), KV_ENOMEM);
    cr_assert(c.calls > 1 && c.calls < 20, "%d calls", c.calls);

    cache_init(&c, &b, 0);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 60), KV_ENOMEM);
    cr_assert_eq(c.calls, 1, "a reclaimer that releases nothing is not called again");

    cache_init(&c, &b, 100);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 101), KV_ENOMEM);
    cr_assert_eq(c.calls, 0, "in vain");
}

Test(base_budget, reclaimer_covers_charges_over_the_limit)
{
    kvi_budget b;
    cache c;

    cache_init(&c, &b, 80);
    kvi_budget_charge(&b, KVI_BUDGET_RESULT, 50);
    cr_assert_eq(kvi_budget_reserve(&b, KVI_BUDGET_WORK, 10), KV_OK);
    cr_assert_eq(c.asked, 40, "30 over the limit, and 10");
}

Test(base_budget, releasing_more_than_is_held_is_a_bug, TAGS(clock), .signal = SIGABRT)
{
    kvi_budget b;

    kvi_budget_init(&b, 100);
    kvi_budget_charge(&b, KVI_BUDGET_WORK, 10);
    kvi_budget_release(&b, KVI_BUDGET_CACHE, 1);
}

#define THREADS 4
#define TURNS   20000
#define LIMIT   1000

typedef struct worker {
    kvi_budget *budget;
    uint64_t seed;
    bool over;
} worker;

static void *reserve_and_release(void *arg)
{
    worker *w = arg;
    kvt_rng rng;

    kvt_rng_init(&rng, w->seed);
    for (int i = 0; i < TURNS; i++) {
        size_t bytes = (size_t)kvt_rng_below(&rng, LIMIT / 2);
        enum kvi_budget_consumer consumer =
            (enum kvi_budget_consumer)kvt_rng_below(&rng, KVI_BUDGET_COUNT);

        if (kvi_budget_reserve(w->budget, consumer, bytes) != KV_OK)
            continue;
        if (atomic_load(&w->budget->used) > LIMIT)
            w->over = true;
        kvi_budget_release(w->budget, consumer, bytes);
    }
    return NULL;
}

Test(base_budget, limit_holds_under_threads, TAGS(clock))
{
    pthread_t threads[THREADS];
    worker workers[THREADS];
    kvi_budget b;

    kvi_budget_init(&b, LIMIT);
    for (unsigned i = 0; i < THREADS; i++) {
        workers[i] = (worker){&b, i, false};
        cr_assert_eq(pthread_create(&threads[i], NULL, reserve_and_release, &workers[i]), 0);
    }
    for (unsigned i = 0; i < THREADS; i++)
        cr_assert_eq(pthread_join(threads[i], NULL), 0);
    for (unsigned i = 0; i < THREADS; i++)
        cr_assert_not(workers[i].over);
    cr_assert_eq(atomic_load(&b.used), 0);
    for (int consumer = 0; consumer < KVI_BUDGET_COUNT; consumer++)
        cr_assert_eq(kvi_budget_held(&b, (enum kvi_budget_consumer)consumer), 0);
}
