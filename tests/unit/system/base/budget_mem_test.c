/*
 * The allocator that charges a budget: the charge follows the blocks, and space is made first.
 */
#include "system/base/budget_mem.h"

#include <criterion/criterion.h>

static size_t evict(void *budget, size_t want)
{
    kvi_budget_release(budget, KVI_BUDGET_CACHE, want);
    return want;
}

Test(base_budget_mem, resize_makes_space_for_both_blocks_and_charges_one)
{
    kvi_budget_mem m;
    kvi_budget b;
    kvi_mem mem;
    char *p;

    kvi_mem_init(&mem, NULL);
    kvi_budget_init(&b, 1000);
    kvi_budget_set_reclaim(&b, evict, &b);
    kvi_budget_charge(&b, KVI_BUDGET_CACHE, 1000);
    kvi_budget_mem_init(&m, &mem, &b, true);
    p = kvi_mem_dup(&m.mem, "123456789", 10);
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_CACHE), 990);
    p = kvi_mem_resize(&m.mem, p, 300);
    cr_assert_null(kvi_mem_resize(&m.mem, p, SIZE_MAX));
    cr_assert_str_eq(p, "123456789");
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_CACHE), 690);
    cr_assert_eq(kvi_budget_held(&b, KVI_BUDGET_WORK), 300);
    cr_assert_eq(atomic_load(&b.lent), 300);
    kvi_mem_free(&m.mem, p);
    cr_assert_eq(atomic_load(&b.used), 690);
    cr_assert_eq(atomic_load(&b.lent), 0);
}
