/* lib/cluster/node/transport_allocator.c: memory that the transport allocates is charged to the
 * store's budget. */
#include "cluster/node/transport_allocator.h"

#include <criterion/criterion.h>
#include <string.h>

#include "support/failmem.h"

Test(node_transport_allocator, blocks_are_charged_until_they_are_freed)
{
    kvt_failmem failing;
    kvi_mem mem;
    kvi_budget budget;
    kvi_transport_allocator l;
    char *block;
    size_t first;

    kvt_failmem_init(&failing, &mem);
    kvi_budget_init(&budget, 1 << 20);
    kvi_transport_allocator_init(&l, &mem, &budget);
    block = l.allocator.alloc(l.allocator.user, 1000);
    cr_assert_not_null(block);
    memset(block, 'x', 1000);
    first = kvi_budget_held(&budget, KVI_BUDGET_NET);
    cr_assert_geq(first, 1000);
    block = l.allocator.resize(l.allocator.user, block, 5000);
    cr_assert_eq(block[999], 'x');
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_NET), first + 4000);
    block = l.allocator.resize(l.allocator.user, block, 10);
    cr_assert_eq(block[9], 'x');
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_NET), first - 990);
    kvt_failmem_arm(&failing, 0, true);
    cr_assert_null(l.allocator.resize(l.allocator.user, block, 100000));
    cr_assert(kvt_failmem_disarm(&failing));
    cr_assert_eq(block[9], 'x');
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_NET), first - 990);
    l.allocator.free(l.allocator.user, block);
    l.allocator.free(l.allocator.user, NULL);
    cr_assert_eq(atomic_load(&budget.used), 0);
    cr_assert_null(l.allocator.alloc(l.allocator.user, SIZE_MAX));
    cr_assert_eq(atomic_load(&budget.used), 0);
}
