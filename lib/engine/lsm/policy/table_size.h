/*
 * The size of tables. The engine limits the number of open tables, so compactions write larger ones
 * as the store grows. Pure: reads a version and decides, but changes nothing.
 *
 * 1. The last level aims at the size that divides the store into shape.level_tables tables. The
 *    other levels have tables of half that size, because each covers more keys.
 * 2. No level aims below shape.table_bytes.
 * 3. Tables grow only while the disk has space for many of them. The reserve grows with the
 *    largest table (disk_space.h). `spare` is the space beyond the reserve; 0: tables do not grow.
 * 4. Keys that arrive in order are never merged, so their tables stay small. A join makes one table
 *    of neighbours, if none has more than two thirds of their bytes. So a table grows by half each
 *    time that it is rewritten.
 * 5. The description of a table has two keys and is always in memory. With long keys, or in a very
 *    large store, every level aims so high that descriptions take half of shape.description_bytes.
 * 6. All tables of level 0 are read at once, and each needs buffers for several keys. So level 0 is
 *    full when its descriptions take a quarter of shape.description_bytes.
 * 7. If key lengths differ widely, a split can raise the aim (5), and a join lower it again.
 *    So data that was split twice is not joined before it is merged, or the two would never end.
 *    The last level is exempt, because no data is under it that would cause a split.
 * 8. Each table takes whole blocks of the disk. So tiny ones are joined, however few they are, such
 *    as those of keys in order of which most have expired.
 */
#ifndef KVI_LSM_TABLE_SIZE_H
#define KVI_LSM_TABLE_SIZE_H

#include "engine/lsm/policy/pick.h"

#define KVI_LSM_DISK_BLOCK 4096u /* files occupy whole blocks of this size */

uint32_t kvi_lsm_table_count(const kvi_version *v);

/** Returns the size of new tables of a level. */
kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         uint64_t spare, uint32_t level);

/** Like kvi_lsm_table_size_of(). If files are scarce, the size may be larger. */
kvi_lsm_table_size kvi_lsm_table_size_within(const kvi_version *v, const kvi_lsm_sizes *shape,
                                             const kvi_lsm_pick_limits *limits, uint32_t level);

/** Returns the size of shape.merge_tables tables. A smaller compaction is divided only for lack of
 *  disk space. */
uint64_t kvi_lsm_step_bytes(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t spare);

/** Returns whether level 0 is full by its descriptions (6). */
bool kvi_lsm_descriptions_fill_level0(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Returns whether the store has twice the tables that it aims at (1, 5), or tiny ones (8). Level 0
 *  does not count, or a few small flushes would cause joins of old data. */
bool kvi_lsm_tables_are_many(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Picks the join (4) that writes the fewest bytes for each table that it saves, among adjacent
 *  tables of a level from 1 on. Returns false if there is none. */
bool kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape,
                       const kvi_lsm_pick_limits *limits, uint32_t level, kvi_lsm_run among,
                       kvi_lsm_pick *out);

/** Returns kvi_version_file.splits for the outputs of a pick (7). */
uint8_t kvi_lsm_splits_after(const kvi_lsm_pick *pick);

/** Returns the number of tables up to which joins pause, after one in v has left several. The
 *  size of their indexes has kept them apart, which no version records. */
uint32_t kvi_lsm_join_postponed(const kvi_version *v);

#endif
