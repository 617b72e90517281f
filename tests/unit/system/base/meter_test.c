/*
 * The meter (base/meter.h), over the C library with a recycler and over a host's allocator.
 */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "support/rng.h"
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
