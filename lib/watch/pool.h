/*
 * A pool: the memory that the watches of a store share, with a limit.
 *
 * 1. `used` never exceeds the limit. Each block counts with the allocator's own overhead.
 * 2. The memory is charged to the budget as lent to the application (base/budget.h), because only
 *    the application can free it. Lent memory never blocks a write.
 * 3. No function sets an error detail, because writers allocate here on behalf of watches.
 *
 * Any thread. The caller holds no lock of the cache.
 */
#ifndef KVI_WATCH_POOL_H
#define KVI_WATCH_POOL_H

#include "system/base/budget.h"
#include "system/base/mem.h"

#define KVI_WATCH_BLOCK_OVERHEAD 16u /* an allocator's overhead per block, in bytes */

typedef struct kvi_watch_pool {
    const kvi_mem *mem; /* borrowed */
    kvi_budget *budget; /* borrowed; NULL: mem charges its blocks itself (base/meter.h) */
    size_t limit;
    _Atomic size_t used;
} kvi_watch_pool;

/** Initializes a pool of at most `limit` bytes. It needs no deinit. */
void kvi_watch_pool_init(kvi_watch_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit);

/** Counts memory that the caller allocates itself. Returns false if it does not fit. */
bool kvi_watch_pool_take(kvi_watch_pool *p, size_t bytes) KVI_NODISCARD;
void kvi_watch_pool_give(kvi_watch_pool *p, size_t bytes);

/** Returns how much of the pool a block of this size uses, including the allocator's overhead. */
static inline size_t kvi_watch_pool_cost(size_t bytes)
{
    return bytes + KVI_WATCH_BLOCK_OVERHEAD;
}

/** Allocates bytes > 0 of zeroed memory. KV_ETOOBIG: the pool is full. KV_ENOMEM: the allocator has
 *  failed. */
int kvi_watch_pool_alloc(kvi_watch_pool *p, size_t bytes, void **out) KVI_NODISCARD;
/** bytes is the size with which the block was allocated. NULL is allowed. */
void kvi_watch_pool_free(kvi_watch_pool *p, void *block, size_t bytes);

#endif
