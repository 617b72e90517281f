/*
 * The eviction policy of a cache shard: S3-FIFO (Yang, Zhang, Qiu, Yue, Rashmi, "FIFO queues are
 * all you need for cache eviction", SOSP 2023, section 4), with sizes in bytes.
 *
 * 1. New blocks enter the small queue. A block that was requested at least twice by the time it
 *    reaches the end of that queue moves to the main queue. Any other block is evicted, and its
 *    hash is recorded in the ghost table. A block that returns while its ghost is recent enters the
 *    main queue directly.
 * 2. The main queue is a CLOCK queue: a block that was requested since its last turn is inserted
 *    again.
 * 3. Evictions come from the small queue while it holds at least a tenth of the bytes, otherwise
 *    from the main queue.
 * 4. A block that a reader also holds is skipped, because evicting it would free no memory.
 * 5. An addition to the paper: if the cache is full, a new block is admitted only if it has a
 *    ghost. Any other block is declined. Its hash is recorded as if it had left the small queue
 *    without another request, and it is admitted when it is read again. If a workload rarely reads
 *    the same block twice, that avoids nearly all of the work of admitting and evicting.
 *
 * This module takes no locks, counts no references, and allocates only the ghost table. The cache
 * calls it with the shard's lock held.
 */
#ifndef KVI_SSTABLE_CACHE_POLICY_H
#define KVI_SSTABLE_CACHE_POLICY_H

#include "engine/sstable/block.h"

#define KVI_SST_POLICY_FREQ_MAX 3u

/** A ghost: the hash of a block that was evicted from the small queue, or was not admitted. The
 *  table of ghosts is 4-way set-associative, and a new ghost replaces the oldest one in its set. */
typedef struct kvi_sst_ghost {
    uint32_t print;
    /* Value of the policy's clock when the ghost was added. */
    uint32_t stamp;
} kvi_sst_ghost;

typedef struct kvi_sst_policy {
    kvi_list small, main; /* linked by the blocks' node.queue, oldest first */
    size_t small_bytes, main_bytes;
    uint32_t count; /* blocks in both queues */
    /* 4 * (ghost_mask + 1) entries; NULL: evicted blocks are not remembered. */
    kvi_sst_ghost *ghosts;
    uint32_t ghost_mask;
    uint32_t clock; /* number of ghosts added so far */
} kvi_sst_policy;

void kvi_sst_policy_init(kvi_sst_policy *p);

/** Frees the ghost table. Both queues must be empty. */
void kvi_sst_policy_deinit(kvi_sst_policy *p, const kvi_mem *mem);

/** Resizes the ghost table for a number of blocks, which is a power of two, and forgets all ghosts.
 *  If out of memory, keeps the old table. Returns the size of the table in bytes. */
size_t kvi_sst_policy_resize(kvi_sst_policy *p, const kvi_mem *mem, uint32_t blocks);

/** Returns whether to admit a new block although others would have to be evicted for it. If not,
 *  records the block's hash in the ghost table, so that a repeated request can be admitted. */
bool kvi_sst_policy_should_admit(kvi_sst_policy *p, uint64_t hash);

/** Adds a block. hash is that of kvi_sst_policy_hash(). */
void kvi_sst_policy_admit(kvi_sst_policy *p, kvi_sst_block *b, uint64_t hash);

/** Records a cache hit on the block. May be called without the lock. An increment that is lost
 *  between two threads is harmless, and hot blocks, whose count is at the maximum, are not written
 *  to. */
static inline void kvi_sst_policy_hit(kvi_sst_block *b)
{
    uint8_t freq = atomic_load_explicit(&b->freq, memory_order_relaxed);

    if (freq < KVI_SST_POLICY_FREQ_MAX)
        atomic_store_explicit(&b->freq, (uint8_t)(freq + 1), memory_order_relaxed);
}

/** Removes a block. */
void kvi_sst_policy_remove(kvi_sst_policy *p, kvi_sst_block *b);

/** Removes and returns the block to evict next, or NULL if readers hold all of them. */
kvi_sst_block *kvi_sst_policy_victim(kvi_sst_policy *p);

/** Returns the hash of a block's location, which is also the cache's lookup key. */
uint64_t kvi_sst_policy_hash(uint64_t file_no, uint64_t offset);

#endif
