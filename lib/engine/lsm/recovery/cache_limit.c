/*
 * The limit of the block cache; see the header for the contract.
 */
#include "engine/lsm/recovery/cache_limit.h"

#include "engine/sstable/block_cache.h"
#include "engine/sstable/codec.h"

/* Free memory in the heap of a node: 1 / HEAP_PART of the budget, and at most HEAP_MOST. */
#define HEAP_PART     10u
#define HEAP_MOST     ((size_t)32 << 20)
/* Of the memory for whole indexes, a node leaves this much to its cache. */
#define PIECES_BYTES  ((size_t)768 << 10)
/* The headroom of an ordered store's budget, in the same way. */
#define HEADROOM_PART 16u
#define HEADROOM_MOST ((size_t)1 << 20)

/** Keeps the cache of a node from memory that its process needs, beside that of zstd's contexts.
 *  Other nodes write to it at any time, and then it needs a second memtable. The blocks that the
 *  cache would evict for that are scattered, so their pages would stay. And the C library keeps
 *  much of what the node's many requests have freed. An ordered store needs only headroom. */
void kvi_lsm_cache_limit_set(kvi_lsm *l)
{
    if (l->ephemeral || l->read_only)
        return;
    kvi_sst_codec_charge(l->codec, l->budget);
    if (!l->traits.needs_free_memory) {
        l->budget->headroom = kvi_min_size(l->budget->limit / HEADROOM_PART, HEADROOM_MOST);
        kvi_sst_cache_leave(l->cache, 0, l->budget->headroom);
        return;
    }
    kvi_sst_cache_leave(l->cache, 2 * l->shape.memtable_bytes,
                        kvi_min_size(l->budget->limit / HEAP_PART, HEAP_MOST));
    /* With that and its own state, a small node would have no cache beside its whole indexes. Each
     * lookup in any other table would then read a piece of its index or filter. */
    if (!l->shape.whole_bytes)
        l->tables.whole_max -= kvi_min_size(l->tables.whole_max / 2, PIECES_BYTES);
}
