/*
 * A pool: the memory of some key maps (key_map.h) that are emptied together.
 *
 * 1. Memory does not move, and is released only all at once. An emptied pool keeps its small blocks
 *    up to a limit, so that its next use allocates nothing.
 * 2. Its blocks are charged to the budget as lent memory, because the host application decides how
 *    long they are held.
 * 3. It has a limit for the bytes of keys and values. A pool of a group also has one for all that
 *    is taken, and the group has one for the blocks of its pools. Emptied pools keep only a small
 *    part of that.
 *
 * One thread at a time for each pool.
 */
#ifndef KVI_BASE_KEY_POOL_H
#define KVI_BASE_KEY_POOL_H

#include "system/base/budget.h"
#include "system/base/mem.h"

typedef struct kvi_key_pool_group {
    size_t each, limit;  /* bytes that one pool may take, and of all blocks */
    _Atomic size_t used; /* by all blocks */
} kvi_key_pool_group;

typedef struct kvi_key_pool {
    const kvi_mem *mem; /* borrowed, like the budget */
    kvi_budget *budget;
    size_t limit, counted;     /* bytes of keys and values */
    kvi_key_pool_group *group; /* borrowed; NULL: none. Set before the first use */
    size_t taken;              /* bytes, with what the maps need besides */
    /* private */
    struct kvi_key_block *small;   /* blocks that requests share, in the order of their use */
    struct kvi_key_block *current; /* NULL: none of them is in use */
    struct kvi_key_block *large;   /* each has one request */
    size_t used;                   /* of `current` */
    size_t small_bytes;
} kvi_key_pool;

/** Does not allocate. */
void kvi_key_pool_init(kvi_key_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit);
void kvi_key_pool_deinit(kvi_key_pool *p);

/** Takes `bytes`, aligned for pointers and 64-bit numbers, of which `counted` are keys and values.
 *  KV_ETOOBIG, KV_ENOMEM, or KV_EBUSY if the group is full. */
int kvi_key_pool_take(kvi_key_pool *p, size_t bytes, size_t counted, uint8_t **out) KVI_NODISCARD;

/** Does the same without any limit, for memory that is released soon. KV_ENOMEM. */
int kvi_key_pool_take_briefly(kvi_key_pool *p, size_t bytes, uint8_t **out) KVI_NODISCARD;

/** Releases all that was taken. */
void kvi_key_pool_clear(kvi_key_pool *p);

#endif
