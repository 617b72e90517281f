/*
 * A pool: the memory of some key maps (key_map.h) that are emptied together.
 *
 * 1. Memory does not move, and is released only all at once. An emptied pool keeps its small blocks
 *    up to a limit, so that its next use allocates nothing.
 * 2. Its blocks are charged to the budget as lent memory, because the host application decides how
 *    long they are held.
 * 3. A pool has a limit for the bytes of keys and values. A pool that belongs to a group has two
 *    more limits: one for all bytes that the pool hands out, and one for the blocks of all pools of
 *    the group together. Emptied pools keep only a small part of the group's limit.
 *
 * One thread at a time for each pool.
 */
#ifndef KVI_BASE_KEY_POOL_H
#define KVI_BASE_KEY_POOL_H

#include "system/base/budget.h"
#include "system/base/mem.h"

typedef struct kvi_key_pool_group {
    size_t each, limit;  /* limits in bytes: of one pool, and of all pools together */
    _Atomic size_t used; /* bytes in the blocks of all pools */
} kvi_key_pool_group;

typedef struct kvi_key_pool {
    const kvi_mem *mem; /* borrowed, like the budget */
    kvi_budget *budget;
    size_t limit, counted; /* the limit on the bytes of keys and values, and their current total */
    kvi_key_pool_group *group; /* borrowed; NULL: none. Set before the first use */
    size_t taken;              /* bytes allocated from the pool, including the nodes of key maps */
    /* private */
    /* Blocks that each serve many small allocations, in the order of their use. */
    struct kvi_key_block *small;
    struct kvi_key_block *current; /* the small block in use; NULL: none */
    struct kvi_key_block *large;   /* blocks that each serve one large request */
    size_t used;                   /* bytes handed out from `current` */
    size_t small_bytes;
} kvi_key_pool;

/** Initializes an empty pool, without allocating. */
void kvi_key_pool_init(kvi_key_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit);
void kvi_key_pool_deinit(kvi_key_pool *p);

/** Allocates `bytes` from the pool, aligned for pointers and 64-bit numbers. `counted` of these
 *  bytes are keys and values, and count against the pool's limit. KV_ETOOBIG, KV_ENOMEM, or
 *  KV_EBUSY if the group is full. */
int kvi_key_pool_take(kvi_key_pool *p, size_t bytes, size_t counted, uint8_t **out) KVI_NODISCARD;

/** Like kvi_key_pool_take(), but ignores all limits. Use it only for memory that is released soon.
 *  KV_ENOMEM. */
int kvi_key_pool_take_briefly(kvi_key_pool *p, size_t bytes, uint8_t **out) KVI_NODISCARD;

/** Releases all memory that was allocated from the pool. */
void kvi_key_pool_clear(kvi_key_pool *p);

#endif
