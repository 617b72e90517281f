/*
 * The block cache: frequently used blocks, decompressed, within the store's memory budget. Any
 * thread.
 *
 * 1. A block is identified by (file number, offset). File numbers are never reused. An open table
 *    has a slot for each data block or, if its index and filter are read on demand, for each piece
 *    of the index and the filter. A slot points directly to the cached copy. Within an epoch, a
 *    reader may use that copy without a lock or a reference (kvi_sst_cache_peek()).
 * 2. The cache holds one reference to each of its blocks, and a get adds one for the caller. A
 *    block that readers hold may leave the cache (kvi_sst_cache_drop_file()) and exists until the
 *    readers drop their references.
 * 3. The cache uses the memory that the rest of the budget leaves free, and releases it on demand
 *    (the budget calls kvi_sst_cache_reclaim()). Blocks and the cache's own tables are charged as
 *    KVI_BUDGET_CACHE. The bytes of an evicted block are released from the budget immediately,
 *    although the block is freed only when no reader can be using it, usually one call later.
 * 4. cache_policy.h decides which blocks are evicted, so that a scan does not displace hot blocks.
 *
 * Sharded by hash. A shard's lock is held during a lookup, but never during I/O or while a block is
 * freed.
 */
#ifndef KVI_SSTABLE_BLOCK_CACHE_H
#define KVI_SSTABLE_BLOCK_CACHE_H

#include "engine/sstable/cache_policy.h"

#define KVI_SST_CACHE_SHARDS 16u

/** epoch must be the one that all callers of kvi_sst_cache_peek() enter. It must outlive the
 *  cache. */
int kvi_sst_cache_new(const kvi_mem *mem, kvi_budget *budget, kvi_epoch *epoch,
                      kvi_os_jitter *jitter, kvi_sst_cache **out) KVI_NODISCARD;

/** Makes the cache leave more of the budget free: `memtables` bytes for memtables, even while they
 *  use less, and `margin` bytes on top of what all other consumers use. Called before other threads
 *  use the cache. */
void kvi_sst_cache_leave(kvi_sst_cache *c, size_t memtables, size_t margin);

/** Frees the cache. Blocks that readers hold exist until the last reference is dropped. No thread
 *  may use the cache or make the budget reclaim memory from it any more. NULL is allowed. */
void kvi_sst_cache_free(kvi_sst_cache *c);

/** Returns the block that slot points to, or NULL. The caller must be within the cache's epoch. To
 *  use the block after leaving the epoch, the caller takes a reference first. Does not count a hit;
 *  see kvi_sst_cache_count_peeks(). */
static inline kvi_sst_block *kvi_sst_cache_peek(kvi_sst_slot *slot)
{
    kvi_sst_block *b = atomic_load(&slot->block);

    if (KVI_LIKELY(b))
        kvi_sst_policy_hit(b);
    return b;
}

/** Adds hits of kvi_sst_cache_peek() to the hit counter. Callers batch them, because all threads
 *  write to the same counter. */
void kvi_sst_cache_count_peeks(kvi_sst_cache *c, uint64_t hits);

/** Returns the block with a reference for the caller, or NULL. Counts a hit or a miss. On a hit,
 *  slot (which may be NULL) becomes the only slot that points to the block. If every cached block
 *  has a slot, an empty slot is a miss without a lookup. So if a table is open twice, one instance
 *  may miss blocks that the other has cached. */
kvi_sst_block *kvi_sst_cache_get(kvi_sst_cache *c, uint64_t file_no, uint64_t offset,
                                 kvi_sst_slot *slot);

/** Like kvi_sst_cache_get(), but counts neither a hit nor a miss. */
kvi_sst_block *kvi_sst_cache_find(kvi_sst_cache *c, uint64_t file_no, uint64_t offset,
                                  kvi_sst_slot *slot);

/** Returns whether the block is cached. Does not count as an access, so it does not protect the
 *  block from eviction. */
bool kvi_sst_cache_has(kvi_sst_cache *c, uint64_t file_no, uint64_t offset);

/** Returns whether it is worth creating a block of about len bytes for kvi_sst_cache_put(). If not,
 *  this call has already counted the request for the block, and the caller must not call
 *  kvi_sst_cache_put(). */
bool kvi_sst_cache_wants(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, size_t len);

/** Offers a block that was just read, is already charged as KVI_BUDGET_CACHE, and is in no cache.
 *  The cache first evicts blocks until the budget is met, then takes its own reference. The cache
 *  declines the block if the budget cannot be met, if another thread has added the same block, or
 *  if it would have to evict others for a block without recent requests (cache_policy.h). slot is
 *  used as in kvi_sst_cache_get(). The caller holds no lock. */
void kvi_sst_cache_put(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, kvi_sst_slot *slot,
                       kvi_sst_block *block);

/** Clears the slot, whose memory may then be freed; no reader may peek at it any more. The block
 *  stays in the cache. */
void kvi_sst_cache_detach(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, kvi_sst_slot *slot);

/** Removes a block if it is cached. The caller holds no lock. */
void kvi_sst_cache_drop(kvi_sst_cache *c, uint64_t file_no, uint64_t offset);

/** Removes all blocks of a file. Searches the whole cache, because the offsets of the blocks are
 *  unknown. */
void kvi_sst_cache_drop_file(kvi_sst_cache *c, uint64_t file_no);

/** Evicts at least `want` bytes if possible, but no block that a reader holds. Returns the number
 *  of evicted bytes. This function is the budget's kvi_budget_reclaim_fn. */
size_t kvi_sst_cache_reclaim(void *cache, size_t want);

void kvi_sst_cache_counts(const kvi_sst_cache *c, uint64_t *hits, uint64_t *misses);

#endif
