/*
 * The meter (base/meter.h), over the C library with a recycler and over a host's allocator.
 */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "support/rng.h"
#include "support/skip.h"
#include "system/base/meter.h"

#define BLOCKS   200u
#define RECYCLED ((size_t)64 << 10)
#define OVERHEAD 320u /* of a block, at most: its head, or the rest of its class */

static void *host_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    return realloc(old, bytes);
}

static void *host_alloc(void *user, size_t bytes)
{
    return host_resize(user, NULL, bytes);
}

static void host_free(void *user, void *old)
{
    (void)user;
    free(old);
}

/* A block that shrinks by less than half may keep its size. */
static void check_charge(kvi_meter *m, size_t asked)
{
    size_t used;

    kvi_meter_settle(m, 0);
    used = atomic_load(&m->budget->used);
    cr_assert_geq(used, asked, "the budget lacks memory of the meter");
    cr_assert_leq(used, 2 * asked + BLOCKS * OVERHEAD + RECYCLED + 2 * KVI_METER_STEP);
    cr_assert_eq(atomic_load(&m->budget->lent), used);
}

static void churn(const kvi_mem *below)
{
    void *blocks[BLOCKS] = {0};
    size_t sizes[BLOCKS] = {0}, asked = 0;
    kvi_budget budget;
    kvi_meter m;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvi_budget_init(&budget, 1u << 20);
    kvi_meter_init(&m, below, &budget);
    for (unsigned i = 0; i < 20 * BLOCKS; i++) {
        size_t at = kvt_rng_below(&rng, BLOCKS), bytes = 1 + kvt_rng_below(&rng, 40000);
        bool frees = kvt_rng_below(&rng, 3) == 0;

        if (kvt_rng_below(&rng, 2))
            kvi_mem_enter(&m.mem);
        if (frees)
            kvi_mem_free(&m.mem, blocks[at]);
        blocks[at] = frees ? NULL : kvi_mem_resize(&m.mem, blocks[at], bytes);
        kvi_mem_leave(&m.mem);
        asked -= sizes[at];
        sizes[at] = frees ? 0 : bytes;
        asked += sizes[at];
        check_charge(&m, asked);
    }
    for (unsigned i = 0; i < BLOCKS; i++)
        kvi_mem_free(&m.mem, blocks[i]);
    check_charge(&m, 0);
    kvi_meter_deinit(&m);
    cr_assert_eq(atomic_load(&budget.used), 0);
}

Test(meter, counts_blocks_of_the_c_library)
{
    kvi_recycler recycler;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_mem_recycle(&mem, &recycler, RECYCLED);
    churn(&mem);
}

Test(meter, counts_blocks_of_a_host)
{
    const kv_allocator host = {sizeof host, 0, host_alloc, host_resize, host_free, NULL};
    kvi_mem mem;

    kvi_mem_init(&mem, &host);
    churn(&mem);
}

/* --- large blocks ----------------------------------------------------------------------------- */

#define LARGE ((size_t)256 << 10)

typedef struct fixture {
    kvi_recycler recycler;
    kvi_mem below;
    kvi_budget budget;
    kvi_meter meter;
} fixture;

/* Returns the allocator of a meter that keeps large blocks with 2 * small_bytes. */
static const kvi_mem *enter(fixture *s, size_t small_bytes)
{
    kvi_mem_init(&s->below, NULL);
    kvi_mem_recycle(&s->below, &s->recycler, small_bytes);
    if (!s->below.recycler)
        SKIP("this build recycles no blocks");
    kvi_budget_init(&s->budget, 64 * LARGE);
    kvi_meter_init(&s->meter, &s->below, &s->budget);
    kvi_mem_enter(&s->meter.mem);
    return &s->meter.mem;
}

static size_t charged(fixture *s)
{
    kvi_meter_settle(&s->meter, 0);
    return atomic_load(&s->budget.used);
}

Test(meter, a_large_block_serves_requests_of_about_its_size)
{
    fixture s;
    const kvi_mem *mem = enter(&s, 2 * LARGE);
    void *block = kvi_mem_alloc(mem, LARGE), *larger, *smaller;

    kvi_mem_free_sized(mem, block, LARGE);
    cr_assert_geq(charged(&s), LARGE, "a kept block is charged");
    larger = kvi_mem_alloc(mem, LARGE + LARGE / 4);
    smaller = kvi_mem_alloc(mem, LARGE / 2);
    cr_assert(larger != block && smaller != block);
    cr_assert_eq(kvi_mem_resize(mem, NULL, LARGE - LARGE / 4), block);
    kvi_mem_free(mem, block);
    kvi_mem_free(mem, larger);
    kvi_mem_free(mem, smaller);
    kvi_meter_deinit(&s.meter);
}

Test(meter, large_blocks_are_kept_within_both_limits)
{
    for (size_t limit = 4 * LARGE; limit <= 64 * LARGE; limit *= 16) {
        fixture s;
        const kvi_mem *mem = enter(&s, limit / 2);
        void *blocks[2 * KVI_RECYCLER_LARGES];
        size_t most = kvi_min_size(limit, KVI_RECYCLER_LARGES * LARGE);

        for (unsigned i = 0; i < 2 * KVI_RECYCLER_LARGES; i++)
            blocks[i] = kvi_mem_alloc(mem, LARGE);
        for (unsigned i = 0; i < 2 * KVI_RECYCLER_LARGES; i++)
            kvi_mem_free(mem, blocks[i]);
        kvi_mem_free(mem, kvi_mem_alloc(mem, limit + 1));
        cr_assert(charged(&s) >= most - LARGE && charged(&s) < most + most / 2);
        kvi_meter_deinit(&s.meter);
    }
}

Test(meter, large_blocks_are_freed_when_idle_or_when_memory_is_scarce)
{
    fixture s;
    const kvi_mem *mem = enter(&s, LARGE);

    kvi_mem_free(mem, kvi_mem_alloc(mem, LARGE));
    kvi_meter_trim(&s.meter, 5 * KVI_METER_IDLE_NS);
    kvi_meter_trim(&s.meter, 6 * KVI_METER_IDLE_NS - 1);
    cr_assert_geq(charged(&s), LARGE);
    kvi_meter_trim(&s.meter, 6 * KVI_METER_IDLE_NS);
    cr_assert_eq(charged(&s), 0);

    kvi_mem_free(mem, kvi_mem_alloc(mem, LARGE));
    kvi_budget_charge(&s.budget, KVI_BUDGET_WORK, s.budget.limit);
    kvi_meter_trim(&s.meter, 7 * KVI_METER_IDLE_NS);
    kvi_budget_release(&s.budget, KVI_BUDGET_WORK, s.budget.limit);
    cr_assert_eq(charged(&s), 0);
    kvi_meter_deinit(&s.meter);
}
