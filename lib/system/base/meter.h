/*
 * A meter is an allocator that counts the memory of all its blocks, and charges it to a budget. So
 * the modules that use a meter need not count their own memory, and no module's memory can be
 * overlooked.
 *
 * 1. A block is resized and freed through the meter that has allocated it.
 * 2. The charge to the budget is updated, in steps of KVI_METER_STEP, only when the owner calls
 *    kvi_meter_settle(). So an allocation costs no access to the budget.
 * 3. No allocation fails because of the budget. The cache gives way instead, and the modules limit
 *    their queues themselves. The holders of the memory may be waiting for a write, so the memory
 *    counts as lent (budget.h) and never blocks a write.
 * 4. If the underlying allocator keeps freed blocks for reuse (recycler.h), the meter has a
 *    recycler too, and counts the blocks that wait there. Otherwise each block has a header with
 *    its size.
 * 5. The meter's recycler also keeps large blocks, up to twice its byte limit for small blocks. It
 *    keeps them only while large blocks are in use and the budget is not scarce.
 *
 * Any thread may use `mem`. The other functions belong to one owner.
 */
#ifndef KVI_BASE_METER_H
#define KVI_BASE_METER_H

#include "system/base/budget.h"
#include "system/base/mem.h"
#include "system/base/recycler.h"

#define KVI_METER_STEP    ((size_t)16 << 10)
/* Large blocks are kept for reuse this long after the last one was freed. */
#define KVI_METER_IDLE_NS KVI_SECOND_NS

typedef struct kvi_meter {
    kvi_mem mem; /* the allocator whose allocations this meter counts */
    kvi_budget *budget;
    /* private */
    const kvi_mem *below;
    size_t charged;
    uint64_t large_kept_ns;
    _Atomic size_t bytes;
    kvi_recycler recycler;
} kvi_meter;

/** Initializes a meter that allocates from `below`. below and budget are borrowed. m must not
 *  move. */
void kvi_meter_init(kvi_meter *m, const kvi_mem *below, kvi_budget *budget);
/** Deinitializes the meter. All its blocks must have been freed. */
void kvi_meter_deinit(kvi_meter *m);

/** If the large blocks that are kept for reuse have been idle for KVI_METER_IDLE_NS, or if the
 *  memory budget is nearly used up, frees all kept blocks. No other thread may be between
 *  kvi_mem_enter() and kvi_mem_leave(). */
void kvi_meter_trim(kvi_meter *m, uint64_t now_ns);

/** Updates the charge to the memory budget, to match the current size of the blocks that the meter
 *  counts. charged_elsewhere is the part of that size that the blocks' owners have already charged
 *  themselves. The caller holds no lock. */
void kvi_meter_settle(kvi_meter *m, size_t charged_elsewhere);

#endif
