/*
 * Finds the entry at a given fraction, the *share*, of a data block's stored bytes. The entries of
 * a block are compressed together, and some shrink far more than others. So an entry counts by the
 * bytes that it adds to the compressed size of those before it.
 */
#ifndef KVI_SSTABLE_BLOCK_SHARE_H
#define KVI_SSTABLE_BLOCK_SHARE_H

#include "engine/sstable/block_cursor.h"
#include "engine/sstable/table_env.h"

/** Moves bc to the entry at the fraction `share`, from 0 to 1, of the block's compressed bytes. The
 *  block takes stored_len bytes in its file. Sets *end to the fraction at which that entry ends.
 *  Compresses parts of the block a few times. Returns KV_ENOMEM, or KV_ECORRUPT without setting the
 *  thread's error detail. */
int kvi_sst_block_seek_share(const kvi_sst_env *ctx, kvi_sst_block_cursor *bc, uint64_t stored_len,
                             double share, double *end) KVI_NODISCARD;

#endif
