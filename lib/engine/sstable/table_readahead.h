/*
 * Reads consecutive data blocks. It reads the file in large pieces and returns the blocks in them,
 * either verified and decompressed in its own buffers, or as stored. Part of a cursor; one thread.
 *
 * 1. The buffers are charged as KVI_BUDGET_WORK while they exist.
 * 2. Returned bytes are valid until the next call.
 * 3. After the first few blocks, the reader allocates only for a block that is larger than all
 *    earlier ones, or to shrink a buffer after an unusually large block.
 */
#ifndef KVI_SSTABLE_TABLE_READAHEAD_H
#define KVI_SSTABLE_TABLE_READAHEAD_H

#include "engine/sstable/table_read.h"

struct kvi_sst_readahead {
    const kvi_sst_table *t;
    uint32_t ahead;    /* size of one read ahead, in bytes, unless a block is larger */
    uint64_t until;    /* file offset beyond which it does not read ahead */
    uint64_t chunk_at; /* file offset of the chunk */
    kvi_buf chunk;     /* the bytes that were read ahead, as stored in the file */
    kvi_buf unpacked;
    kvi_slice packed; /* the zstd frames of `unpacked`, if the chunk still has them */
    size_t charged;
    bool background;
    /* File offsets of a backward scan: its start, its latest block, and the lowest prefetched byte.
     * All three are equal unless the last step went backwards. */
    uint64_t first_at, latest_at, prefetched_at;
};

/** Initializes the reader. `most` limits the bytes that are read at once; the store's memory budget
 *  limits them too. Background work passes UINT32_MAX as `most`. Such work allocates many large
 *  buffers on different worker threads, so kvi_sst_readahead_deinit() then returns the buffers'
 *  pages to the operating system. */
void kvi_sst_readahead_init(kvi_sst_readahead *b, const kvi_sst_table *t, uint32_t most);
void kvi_sst_readahead_deinit(kvi_sst_readahead *b);

/** Switches to another table of the same store and keeps the buffers. */
void kvi_sst_readahead_set_table(kvi_sst_readahead *b, const kvi_sst_table *t);

/** Notes that the block is about to be read, through this buffer or not. If the cursor is moving
 *  backwards, prefetches the blocks before this one, because the system reads ahead only
 *  forwards. */
void kvi_sst_readahead_note(kvi_sst_readahead *b, kvi_sst_handle at, bool backwards);

/** Returns whether the block at `at` was read already, together with an earlier one. */
bool kvi_sst_readahead_has(const kvi_sst_readahead *b, kvi_sst_handle at);

/** Returns the stored bytes of the data block at `at`, a handle from the index. They are not
 *  verified. */
int kvi_sst_readahead_stored_block(kvi_sst_readahead *b, kvi_sst_handle at, kvi_slice *bytes)
    KVI_NODISCARD;

/** Returns the block's verified and decompressed payload. */
int kvi_sst_readahead_block(kvi_sst_readahead *b, kvi_sst_handle at, kvi_slice *raw) KVI_NODISCARD;

#endif
