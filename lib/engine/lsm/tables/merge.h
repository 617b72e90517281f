/*
 * Cursors over several cursors: a level (adjacent tables) and a merge (overlapping sources).
 */
#ifndef KVI_LSM_MERGE_H
#define KVI_LSM_MERGE_H

#include "engine/lsm/tables/tables.h"

#define KVI_LSM_MERGE_MAX 1024u /* most sources in one merge */

/** Opens a cursor over disjoint files in ascending key order, such as those of any level but 0. The
 *  caller owns the array `files`, which must outlive the cursor. The caller also keeps each file
 *  referenced (through a version). Tables are opened one at a time when the cursor reaches them. If
 *  there is only one table, this call opens it. */
int kvi_lsm_level_cursor(kvi_lsm_tables *t, kvi_version_file *const *files, uint32_t count,
                         enum kvi_sst_scan how, kvi_cursor **out) KVI_NODISCARD;

/** Opens a cursor over count sources without common entries. Takes over the sources and closes
 *  them, even on failure. Moves in both directions. With no source the cursor is empty, and with
 *  one source the cursor is that source itself. */
int kvi_lsm_merge_cursor(const kvi_mem *mem, kvi_cursor **sources, uint32_t count, kvi_cursor **out)
    KVI_NODISCARD;

/** Moves c to its last entry before (key, tag), even if writers insert into a memtable
 *  concurrently. A plain seek followed by one step back could land on a newly inserted entry that
 *  is not before (key, tag). */
int kvi_lsm_seek_below(kvi_cursor *c, kvi_slice key, uint64_t tag) KVI_NODISCARD;

#endif
