/*
 * Cuts the index and the filter of a new table into pieces, and builds their directories
 * (table_format.h). Part of the table's builder; one thread.
 *
 * 1. A piece of the index has about half of a data block's size. With long keys it is larger, so
 *    that the directory, which has one key for each piece, stays a small part of the index.
 * 2. A piece of the filter has a quarter of a data block's size, because a get may read one in each
 *    level.
 */
#ifndef KVI_SSTABLE_TABLE_CUT_H
#define KVI_SSTABLE_TABLE_CUT_H

#include "engine/sstable/block.h"
#include "engine/sstable/block_builder.h"

/* If a table has fewer data blocks than this, its index and filter are not partitioned, because the
 * directories of their pieces would be as large as the index. */
#define KVI_SST_CUT_BLOCKS_MIN 4u

typedef struct kvi_sst_cut {
    const kvi_sst_env *ctx;
    uint64_t file_no;
    uint32_t block_size;
    kvi_sst_block_builder index; /* the directory that lists the pieces of the index */
    kvi_buf filter;              /* the directory that locates the filter's pieces */
} kvi_sst_cut;

/** Initializes c. `mem` allocates the directories of the index and filter pieces, and must outlive
 *  c. */
void kvi_sst_cut_init(kvi_sst_cut *c, const kvi_sst_env *ctx, const kvi_mem *mem, uint64_t file_no,
                      uint32_t block_size);
void kvi_sst_cut_deinit(kvi_sst_cut *c);

/** Builds the directory that lists the pieces of a valid Bloom filter. The filter's block begins at
 *  this offset of the file. */
int kvi_sst_cut_filter(kvi_sst_cut *c, uint64_t offset, kvi_slice payload) KVI_NODISCARD;

/** Appends the stored index block to out, and builds its directory. raw is its valid payload. The
 *  block begins at this offset of the file, and is compressed at `level` unless that is
 *  KV_COMPRESS_NONE. */
int kvi_sst_cut_index(kvi_sst_cut *c, uint64_t offset, int level, kvi_slice raw, kvi_buf *out)
    KVI_NODISCARD;

#endif
