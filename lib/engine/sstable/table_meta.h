/*
 * Encodes the meta block and the footer of a table (table_format.h), for its builder. One thread.
 */
#ifndef KVI_SSTABLE_TABLE_META_H
#define KVI_SSTABLE_TABLE_META_H

#include "engine/sstable/table_cut.h"

struct kvi_sst_built; /* table_builder.h */

/** Sets out to the payload of the meta block. `cut` has the directories of the index and filter
 *  pieces, or is NULL. */
int kvi_sst_encode_meta(const struct kvi_sst_built *built, kvi_sst_cut *cut, kvi_buf *out)
    KVI_NODISCARD;

/** Appends the footer to out. `offset` is the position in the file where the footer will be
 *  written. */
int kvi_sst_encode_footer(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                          kvi_sst_handle index, kvi_sst_handle filter, kvi_sst_handle meta,
                          kvi_buf *out) KVI_NODISCARD;

#endif
