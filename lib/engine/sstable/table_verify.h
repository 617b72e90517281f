/*
 * Verifies a table file. It reads every byte from disk, bypassing the cache and any open instance
 * of the table, and checks everything that readers and compactions rely on:
 *
 * 1. The footer; the checksum, kind and form of each block; that the blocks fill the file without
 *    gaps.
 * 2. In data blocks: the slots; that entries are strictly ascending, within and across blocks, have
 *    a valid kind, and are in the block that the index gives for them; that the filter contains
 *    every key.
 * 3. That the entries match the meta block, and the meta block matches what was recorded when the
 *    table was written.
 * 4. That the pieces of the index and the filter equal the whole.
 *
 * It continues after damage as far as the rest can be found. Each damaged block counts as one
 * problem, and so does each damaged part (footer, meta block, filter, index). One thread for each
 * call; any number of concurrent calls.
 */
#ifndef KVI_SSTABLE_TABLE_VERIFY_H
#define KVI_SSTABLE_TABLE_VERIFY_H

#include "engine/sstable/table_builder.h"
#include "system/base/error.h"

/** The totals of a verification. The functions below add to them. */
typedef struct kvi_sst_verify_result {
    uint64_t blocks, bytes, entries; /* totals of what was read and is intact */
    uint64_t problems;
    char first[KVI_ERROR_DETAIL_MAX]; /* the error detail of the first problem */
} kvi_sst_verify_result;

/** Records err, with the thread's error detail, as a problem and returns KV_OK. If err is KV_OK,
 *  KV_ENOMEM or KV_EMFILE, records nothing and returns err, because these codes say nothing about
 *  the disk. */
int kvi_sst_verify_result_add(kvi_sst_verify_result *f, int err) KVI_NODISCARD;

/** Verifies a table file, and adds the totals and the problems to *out. file is borrowed.
 *  `recorded` has the properties that the table should have; its raw_bytes is ignored. Returns
 *  KV_OK even if there are problems. Returns KV_ENOMEM or KV_EMFILE if the verification was
 *  aborted. A verification needs about as much memory as an open table and a KVI_SST_BYPASS_CACHE
 *  cursor. That memory is charged as KVI_BUDGET_TABLE and KVI_BUDGET_WORK. */
int kvi_sst_table_verify(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                         const kvi_sst_built *recorded, kvi_sst_verify_result *out) KVI_NODISCARD;

#endif
