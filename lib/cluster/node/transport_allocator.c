/*
 * An allocator whose memory counts towards a budget; see the header for the contract.
 */
#include "cluster/node/transport_allocator.h"

#include <stddef.h>

/** Precedes each block, and keeps it aligned for any type. */
typedef union head {
    size_t bytes; /* size of the block, including this header */
    max_align_t align;
} head;

static void *budgeted_resize(void *user, void *old, size_t bytes)
{
    const kvi_transport_allocator *l = user;
    head *block = old ? (head *)old - 1 : NULL;
    size_t before = block ? block->bytes : 0, total = bytes + sizeof *block;

    if (total < bytes)
        return NULL;
    if (total > before)
        kvi_budget_charge_reclaiming(l->budget, KVI_BUDGET_NET, total - before);
    block = kvi_mem_resize(l->mem, block, total);
    if (!block) {
        if (total > before)
            kvi_budget_release(l->budget, KVI_BUDGET_NET, total - before);
        return NULL;
    }
    if (total < before)
        kvi_budget_release(l->budget, KVI_BUDGET_NET, before - total);
    block->bytes = total;
    return block + 1;
}

static void *budgeted_alloc(void *user, size_t bytes)
{
    return budgeted_resize(user, NULL, bytes);
}

static void budgeted_free(void *user, void *old)
{
    const kvi_transport_allocator *l = user;
    head *block = old ? (head *)old - 1 : NULL;

    if (!block)
        return;
    kvi_budget_release(l->budget, KVI_BUDGET_NET, block->bytes);
    kvi_mem_free(l->mem, block);
}

void kvi_transport_allocator_init(kvi_transport_allocator *l, const kvi_mem *mem,
                                  kvi_budget *budget)
{
    *l = (kvi_transport_allocator){.allocator = KV_ALLOCATOR_INIT, .mem = mem, .budget = budget};
    l->allocator.alloc = budgeted_alloc;
    l->allocator.resize = budgeted_resize;
    l->allocator.free = budgeted_free;
    l->allocator.user = l;
}
