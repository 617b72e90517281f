/*
 * An allocator that charges its blocks to a budget, as KVI_BUDGET_WORK. It is for buffers that grow
 * inside other code, where their owner would learn the new size too late. Thread-safe.
 *
 * 1. Before each allocation, the block cache is asked to evict enough to make space in the budget.
 *    A resize asks for the whole new size, not just for the increase, because the underlying
 *    allocator may hold the old and the new memory at the same time.
 * 2. No allocation fails because the budget is full.
 * 3. The caller holds no lock of the block cache.
 */
#ifndef KVI_BASE_BUDGET_MEM_H
#define KVI_BASE_BUDGET_MEM_H

#include "system/base/budget.h"
#include "system/base/mem.h"

typedef struct kvi_budget_mem {
    kvi_mem mem; /* allocate through this */
    kvi_mem underlying;
    kvi_budget *budget;
    bool lent; /* the allocations count as lent memory, which never stalls a write (budget.h) */
} kvi_budget_mem;

/** Initializes m, which must not move. m and the budget must outlive all blocks. */
void kvi_budget_mem_init(kvi_budget_mem *m, const kvi_mem *underlying, kvi_budget *budget,
                         bool lent);

#endif
