/*
 * The size of tables. The engine limits the number of open tables, so compactions write larger ones
 * as the store grows. Pure: reads a version and decides, but changes nothing.
 *
 * 1. The deepest level aims at shape.level_tables tables. Each level above it has tables of half
 *    the size. With a larger step, a compaction would rewrite more data beside its key range.
 * 2. No level aims below shape.table_bytes, and level 1 aims at just that, except for 5.
 * 3. Tables grow only while the disk has space for many of them. The reserve grows with the
 *    largest table (disk_space.h). `room` is the space beyond the reserve; 0: tables do not grow.
 * 4. Keys that arrive in order are never rewritten, so their tables keep the size of a memtable.
 *    In a store with many tables, neighbours are joined. Each of them has less than half the size
 *    that their level aims at, and together they have more. So data is joined again only after the
 *    aim has grown.
 * 5. The description of a table has two keys and is always in memory. With long keys, or in a very
 *    large store, every level aims so high that descriptions take half of shape.description_bytes.
 *    If they take more than all of it, the smallest neighbours are joined before level 0 goes down.
 * 6. All tables of level 0 are read at once, and each needs buffers for several keys. So level 0 is
 *    full when its descriptions take a quarter of shape.description_bytes.
 */
#ifndef KVI_LSM_TABLE_SIZE_H
#define KVI_LSM_TABLE_SIZE_H

#include "engine/lsm/pick.h"

/** Returns the size of new tables of a level. */
kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         uint64_t room, uint32_t level);

/** Returns the size of tables that their descriptions ask for (5). */
uint64_t kvi_lsm_table_size_for_descriptions(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Returns whether level 0 is full by its descriptions (6). */
bool kvi_lsm_descriptions_fill_level0(const kvi_version *v, const kvi_lsm_sizes *shape);

/** Replaces *out by a join if descriptions take too much memory (5), and the store has more than
 *  `after` tables. */
void kvi_lsm_pick_join_for_memory(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t room,
                                  uint32_t after, kvi_lsm_pick *out);

/** Picks small neighbours to be rewritten as one table. Picks nothing unless the store has more
 *  than `after` tables. The search of each level begins at a table that depends on `after`. */
void kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t room,
                       uint32_t after, kvi_lsm_pick *out);

/** Returns `after` for the picks that follow a join in v that has not lowered the number of tables.
 *  The size of their indexes may have kept them apart, which no version records. */
uint32_t kvi_lsm_join_postponed(const kvi_version *v);

#endif
