/*
 * Converts the payload of a data block to columns and back (table_format.h). Columns omit the slots
 * and the repeated parts of keys and tags, so zstd has less to compress and to decompress. The
 * functions have no side effects.
 */
#ifndef KVI_SSTABLE_BLOCK_COLUMNS_H
#define KVI_SSTABLE_BLOCK_COLUMNS_H

#include "engine/sstable/table_format.h"
#include "system/base/slice.h"

/* A block is stored in columns only if it has at least this many entries. With fewer, columns gain
 * nothing, and may even be longer than the plain payload. */
#define KVI_SST_COLUMNS_ENTRIES 4u

/* The decoder copies short keys and values in steps of this many bytes. */
#define KVI_SST_COLUMNS_SLACK 16u

/** Writes the columns of raw to out, which has space for raw.len bytes, and returns their length.
 *  raw is from a block builder. It has no padding, at least KVI_SST_COLUMNS_ENTRIES entries, and at
 *  most KVI_SST_COLUMNS_MAX bytes. */
size_t kvi_sst_columns_encode(kvi_slice raw, uint8_t *out);

/** Restores a payload of exactly raw_len bytes. Returns false if the columns are malformed. May
 *  read up to KVI_SST_COLUMNS_SLACK bytes past the end of the columns. The order of the entries is
 *  not checked. */
bool kvi_sst_columns_decode(kvi_slice columns, uint8_t *raw, size_t raw_len) KVI_NODISCARD;

#endif
