/*
 * The size of tables. The engine limits the number of open tables, so compactions write larger ones
 * as the store grows. Pure: reads a version and decides, but changes nothing.
 *
 * 1. The last level's target size is the size that divides the store into shape.level_tables
 *    tables. The other levels have tables of half that size, because each covers more keys.
 * 2. No level's target size is below shape.table_bytes.
 * 3. Tables grow only while the disk has space for many of them. The reserve grows with the
 *    largest table (disk_space.h). `spare` is the space beyond the reserve; 0: tables do not grow.
 * 4. Keys that arrive in order are never merged, so their tables stay small. A *join* merges
 *    neighbouring tables into one, if none of them has more than two thirds of their total bytes.
 *    So a table grows by at least half each time that it is rewritten.
 * 5. The *description* of a table, its metadata with its first and last key, is always in memory.
 *    With long keys, or in a very large store, the tables of every level are made so large that
 *    descriptions take half of shape.description_bytes.
 * 6. All tables of level 0 are read at once, and each needs buffers for several keys. So level 0 is
 *    full when its descriptions take a quarter of shape.description_bytes.
 * 7. If key lengths differ widely, splitting a table can raise the target size that keeps the
 *    descriptions within their memory (rule 5), and a join can lower that size again. So data that
 *    was split twice is not joined before it is merged. Otherwise splits and joins could alternate
 *    for ever. The last level is exempt, because no data is under it that would cause a split.
 * 8. Each table takes whole blocks of the disk. So tiny tables are joined, however few they are.
 *    Such tables arise, for example, if keys arrive in order and most of them expire.
 */
#ifndef KVI_LSM_TABLE_SIZE_H
#define KVI_LSM_TABLE_SIZE_H

#include "engine/lsm/policy/pick.h"

#define KVI_LSM_DISK_BLOCK 4096u /* files occupy whole blocks of this size */

uint32_t kvi_lsm_table_count(const kvi_version *v);

/** Returns the size of new tables of a level. */
kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         uint64_t spare, uint32_t level);

/** Like kvi_lsm_table_size_of(). If the disk limits the number of files, returns a larger size
 *  where necessary. */
kvi_lsm_table_size kvi_lsm_table_size_within(const kvi_version *v, const kvi_lsm_sizes *shape,
                                             const kvi_lsm_pick_limits *limits, uint32_t level);

/** Returns the usual size of one step of a large compaction: the size of shape.merge_tables tables.
 *  A smaller compaction is divided only for lack of disk space. */
uint64_t kvi_lsm_step_bytes(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t spare);

/** Returns whether level 0 counts as full because the metadata of its tables, with their first and
 *  last keys, takes too much memory. */
bool kvi_lsm_descriptions_fill_level0(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Returns whether small tables should be merged into larger ones. That is so if there are twice as
 *  many as the store aims at, if their metadata takes too much memory, or if tiny tables waste disk
 *  blocks. Level 0 does not count, because otherwise a few small flushes would cause merges of old
 *  data. */
bool kvi_lsm_tables_are_many(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Picks a join, which merges adjacent small tables of level 1 or deeper into one table. Chooses
 *  the join that writes the fewest bytes per table that it eliminates. Returns false if there is
 *  none. */
bool kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape,
                       const kvi_lsm_pick_limits *limits, uint32_t level, kvi_lsm_run among,
                       kvi_lsm_pick *out);

/** Returns kvi_version_file.splits for the outputs of a compaction: how often their data has been
 *  split into smaller tables within its level. */
uint8_t kvi_lsm_splits_after(const kvi_lsm_pick *pick);

/** Returns the number of tables that the store must exceed before joins (merges of small tables
 *  into one) resume. Called after a join in the version v has written several tables instead of
 *  one, because a single index would have been too large. No version records that outcome, so
 *  without a pause the same join would be picked again. */
uint32_t kvi_lsm_join_postponed(const kvi_version *v);

#endif
