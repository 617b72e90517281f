/*
 * The allocator that a node gives to its transport. Its memory counts towards the store's memory
 * budget (KVI_BUDGET_NET). Any thread may use it.
 */
#ifndef KVI_NODE_TRANSPORT_ALLOCATOR_H
#define KVI_NODE_TRANSPORT_ALLOCATOR_H

#include "system/base/budget.h"
#include "system/base/mem.h"

typedef struct kvi_transport_allocator {
    kv_allocator allocator;
    const kvi_mem *mem; /* borrowed, like the budget */
    kvi_budget *budget;
} kvi_transport_allocator;

void kvi_transport_allocator_init(kvi_transport_allocator *l, const kvi_mem *mem,
                                  kvi_budget *budget);

#endif
