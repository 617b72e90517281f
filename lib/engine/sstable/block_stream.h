/*
 * Writes a data block whose last value is too large to be copied: the value is compressed, hashed
 * and written in pieces, from the caller's memory. The stored block has the usual form.
 *
 * 1. As with other blocks, the block is compressed only if that saves an eighth. A trial run, which
 *    writes nothing, compresses just enough of the block to find that out. So no byte of the file
 *    is written twice.
 * 2. Writing the block needs only a small part of the budget, whatever the size of the value.
 *
 * Any thread.
 */
#ifndef KVI_SSTABLE_BLOCK_STREAM_H
#define KVI_SSTABLE_BLOCK_STREAM_H

#include "engine/sstable/codec.h"
#include "engine/sstable/table_format.h"

#define KVI_SST_STREAM_MIN     ((size_t)32 << 10)
/* A value of 1 / this of the memory budget is too large to copy. */
#define KVI_SST_STREAM_DIVISOR 32u

/** Returns whether a second copy of len bytes would take too much of the budget. */
static inline bool kvi_sst_is_huge(const kvi_sst_env *ctx, size_t len)
{
    return len >= KVI_SST_STREAM_MIN && len >= ctx->budget->limit / KVI_SST_STREAM_DIVISOR;
}

/** Encodes a block for this file offset, and passes its bytes to `out`. The block's payload is
 *  `head` followed by `value`. level may be KV_COMPRESS_NONE. KV_ETOOBIG, KV_ENOMEM, or the error
 *  of `out`. */
int kvi_sst_block_stream(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset, int level,
                         kvi_slice head, kvi_slice value, kvi_sst_sink out) KVI_NODISCARD;

#endif
