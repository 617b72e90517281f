/*
 * The index of an open table, in a form that is fast to search. It maps an entry to the data block
 * that may contain it, and gives the block's location and its cached copy. It is built, and
 * completely verified, from the index block (table_format.h) when the table is opened.
 *
 * 1. An index entry sorts at or after every entry of its data block, and before every entry of the
 *    next block. Either it has the key and tag of the block's last entry, or its key lies between
 *    two user keys and its tag is 0, which sorts after every other tag. So the first index entry at
 *    or after (key, tag) belongs to the only block that may contain the result, even if the
 *    versions of one key fill several blocks.
 * 2. Heads: for each key, the eight bytes after the common prefix of the keys are stored as a
 *    number in an array. So a search touches few cache lines, and compares keys only if their heads
 *    are equal.
 * 3. The first key need not have that prefix. The first block may hold the store's own records,
 *    whose key would shorten the prefix until users' keys all had the same head.
 *
 * Immutable, except for the slots, which belong to the cache (block_cache.h).
 */
#ifndef KVI_SSTABLE_TABLE_INDEX_H
#define KVI_SSTABLE_TABLE_INDEX_H

#include "engine/sstable/block.h"
#include "engine/sstable/block_entry.h"

/** A data block. It ends where the next one begins. */
typedef struct kvi_sst_block_location {
    uint64_t offset;
    kvi_sst_slot slot;
} kvi_sst_block_location;

typedef struct kvi_sst_index {
    uint32_t count;  /* number of data blocks */
    bool incomplete; /* the table has missing ranges: keys that were lost to damage */
    uint32_t skip;   /* length of the prefix that all keys after the first share */
    const uint8_t *prefix;
    /* The location of each data block. One extra entry marks the end of the last block. */
    kvi_sst_block_location *places;
    uint64_t *heads; /* stored after the places, in the same allocation */
    kvi_sst_layout layout;
    size_t bytes; /* size of that allocation, charged as KVI_BUDGET_TABLE */
} kvi_sst_index;

/** Builds the index from the uncompressed payload of an index block, which is borrowed until
 *  deinit. data_end is the file offset at which the data blocks end. KV_ECORRUPT (the caller sets
 *  the thread's error detail): entries are malformed or out of order, or the blocks do not fill the
 *  file from 0 to data_end. KV_ENOMEM. */
int kvi_sst_index_init(kvi_sst_index *x, const kvi_sst_env *ctx, kvi_slice raw, uint64_t data_end)
    KVI_NODISCARD;
/** Frees the index. Its slots must have been detached from the cache. A zeroed index is allowed. */
void kvi_sst_index_deinit(kvi_sst_index *x, const kvi_sst_env *ctx);

/** Returns the index of the only data block that may contain (key, tag), or x->count if there is
 *  none. */
uint32_t kvi_sst_index_search(const kvi_sst_index *x, kvi_slice key, uint64_t tag);

static inline kvi_sst_handle kvi_sst_index_handle(const kvi_sst_index *x, uint32_t block)
{
    const kvi_sst_block_location *p = &x->places[block];

    return (kvi_sst_handle){p->offset, p[1].offset - p->offset};
}

/** Parses the value of an index entry. Returns false if it is malformed or the block does not end
 *  by data_end. */
bool kvi_sst_index_value(kvi_slice value, uint64_t data_end, kvi_sst_handle *out);

#endif
