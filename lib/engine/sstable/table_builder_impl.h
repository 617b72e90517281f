/*
 * The state of a table's builder, which table_builder.c and table_builder_blocks.c share.
 */
#ifndef KVI_SST_TABLE_BUILDER_IMPL_H
#define KVI_SST_TABLE_BUILDER_IMPL_H

#include "engine/sstable/block_builder.h"
#include "engine/sstable/table_builder.h"
#include "engine/sstable/table_cut.h"
#include "system/base/budget_mem.h"

#define KVI_SST_PAGE_LEN 4096u

struct kvi_sst_builder {
    const kvi_sst_env *ctx;
    kvi_sst_builder_options options;
    kvi_os_file *file;
    kvi_budget_mem buffers; /* the allocator of all buffers below; charges the budget */
    kvi_sst_block_builder data, index;
    kvi_sst_cut cut;
    kvi_buf out;     /* finished blocks that are not written yet */
    kvi_buf scratch; /* a compressed block, the filter or the meta block */
    kvi_buf hashes;  /* one u64 for each distinct key */
    kvi_buf smallest;
    kvi_buf last_key;
    uint64_t last_tag;
    uint64_t written; /* bytes written to the file so far; those in `out` come next */
    /* A finished data block whose index entry is not written yet; len is 0 if there is none. */
    kvi_sst_handle closed;
    kvi_sst_built built;
    kvi_sst_expiry_count expiry;
    /* The table has missing ranges; the lost keys are known only through `filter`. */
    bool incomplete;
    kvi_slice filter; /* borrowed; see kvi_sst_missing_range */
    /* Compressed block for kvi_sst_builder_reuse_next(); unset if it has no frames. */
    kvi_sst_packed reusable;
    bool keep;   /* add the current data block to the cache */
    bool kept;   /* some block was added to the cache */
    bool aligns; /* see kvi_sst_builder_align_blocks() */
    /* The group numbers of the last added entry and of the next entry; 0: no group. */
    uint8_t group, next_group;
    uint32_t incompressible; /* data blocks in a row that zstd has not made smaller */
    uint32_t untried;        /* number of further data blocks for which compression is not tried */
    uint32_t *series;        /* passes `incompressible` on to the next table; NULL: there is none */
    bool ended;              /* finished or failed; only free may follow */
};

/** Returns the bytes that are left in the last page of the data block, if it is written now without
 *  compression. */
static inline size_t kvi_sst_builder_left_in_page(const kvi_sst_builder *b)
{
    uint64_t last =
        b->written + b->out.len + kvi_sst_block_builder_len(&b->data) + KVI_SST_TRAILER_LEN - 1;

    return (size_t)(b->ctx->crypt ? KVI_CRYPT_PART_LEN - 1 - last % KVI_CRYPT_PART_LEN
                                  : KVI_SST_PAGE_LEN - 1 - last % KVI_SST_PAGE_LEN);
}

/** Writes the buffered blocks to the file. */
int kvi_sst_builder_write_out(kvi_sst_builder *b) KVI_NODISCARD;
/** Appends a block to the file and sets *at to its location. If `level` selects a compression, raw
 *  must not be in b->scratch. */
int kvi_sst_builder_put_block(kvi_sst_builder *b, enum kvi_sst_block_kind kind, int level,
                              kvi_slice raw, kvi_sst_handle *at) KVI_NODISCARD;
/** Ends the data block. If `aligned` is set, pads the block so that it ends at a page boundary. */
int kvi_sst_builder_close_block(kvi_sst_builder *b, bool aligned) KVI_NODISCARD;
/** Ends a data block whose last entry has a huge value, which was left out when the entry was
 *  added. Writes that value from the caller's memory, without a copy. */
int kvi_sst_builder_close_with(kvi_sst_builder *b, kvi_slice value) KVI_NODISCARD;

#endif
