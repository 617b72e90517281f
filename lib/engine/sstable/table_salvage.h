/*
 * Reads a damaged table file block by block, bypassing the cache and any open instance of the
 * table. It returns the intact blocks and the key ranges of the others.
 *
 * 1. Any part of the file may be damaged (table_read.h, kvi_sst_table_rebuild_index()).
 * 2. A block is intact if all its entries are valid, sorted, and within the range that the index
 *    gives for the block. So these entries can be passed to a builder.
 * 3. A fence is the upper bound of a block. Block i contains the entries after fence i - 1, up to
 *    and including fence i.
 *
 * One thread.
 */
#ifndef KVI_SSTABLE_TABLE_SALVAGE_H
#define KVI_SSTABLE_TABLE_SALVAGE_H

#include "engine/sstable/block_cursor.h"
#include "engine/sstable/table_read.h"

typedef struct kvi_sst_table_salvage {
    kvi_sst_table t; /* the parts that were found; borrows the file */
    kvi_sst_block *block;
    kvi_sst_block_cursor entries; /* the entries of `block` */
} kvi_sst_table_salvage;

typedef struct kvi_sst_fence {
    kvi_slice key; /* points into memory that the kvi_sst_table_salvage owns */
    uint64_t tag;
} kvi_sst_fence;

/** Opens a damaged table for salvage. file is borrowed until close. `recorded` has the table's
 *  known number of entries, and its smallest and largest key. If the call fails (KV_ECORRUPT,
 *  KV_EFORMAT and others), nothing can be read, and s must not be closed. */
int kvi_sst_table_salvage_open(kvi_sst_table_salvage *s, const kvi_sst_env *ctx, kvi_os_file *file,
                               uint64_t file_no, const kvi_sst_built *recorded) KVI_NODISCARD;
void kvi_sst_table_salvage_close(kvi_sst_table_salvage *s);

static inline uint32_t kvi_sst_table_salvage_blocks(const kvi_sst_table_salvage *s)
{
    return s->t.index.count;
}

kvi_sst_fence kvi_sst_table_salvage_fence(const kvi_sst_table_salvage *s, uint32_t block);

/** Reads a block and moves s->entries to its first entry. KV_ECORRUPT: the block is damaged for
 *  good. Other errors, such as KV_EIO: a later attempt may succeed. After an error s->entries is
 *  empty. */
int kvi_sst_table_salvage_read(kvi_sst_table_salvage *s, uint32_t block) KVI_NODISCARD;

/** Returns whether the block is a placeholder for entries that were already lost when the table was
 *  written. */
bool kvi_sst_table_salvage_is_lost(const kvi_sst_table_salvage *s, uint32_t block);

/** Returns the payload of the filter, valid until close. It is empty if the table has no filter or
 *  the filter is damaged. */
kvi_slice kvi_sst_table_salvage_filter(const kvi_sst_table_salvage *s);

#endif
