/*
 * A pick names the tables of one compaction. This file builds picks that keep newer entries above
 * older ones, and divides those that are too large. policy.h decides which are worth their cost,
 * and COMPACTION.md explains both. Pure: reads a version, and changes nothing.
 *
 * 1. Tables go down only with all tables that they overlap on their way.
 * 2. The output goes to the deepest level that is free under the input.
 * 3. No compaction reads a table with missing ranges (damage.h). Such a table is only moved. A
 *    table above the damaged one is split at the damaged table's first and last key, so that only
 *    this key range is blocked.
 * 4. Each part of a divided pick moves entries down, or splits a table. So repeating the pick
 *    cannot go on for ever.
 * 5. Each part of a split table takes disk space of its own. On a small disk, the parts take half
 *    of the space at most, and are split again when their turn comes.
 */
#ifndef KVI_LSM_PICK_H
#define KVI_LSM_PICK_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

#define KVI_LSM_PICK_NONE         UINT32_MAX
#define KVI_LSM_LAST_LEVEL        (KVI_LSM_LEVELS - 1u)
/* Tables in the smallest compaction that is always possible (kvi_lsm_pick_divide()). */
#define KVI_LSM_PICK_SPLIT_TABLES 4u

/** Adjacent files of one level; in level 0, newest first. */
typedef struct kvi_lsm_run {
    kvi_version_file **files;
    uint32_t count;
} kvi_lsm_run;

/** The target size of new tables. Once a table exceeds shape.table_bytes, it is finished when it
 *  reaches either of these limits. */
typedef struct kvi_lsm_table_size {
    uint64_t bytes, entries;
} kvi_lsm_table_size;

typedef struct kvi_lsm_pick {
    uint32_t level;  /* level of the input; KVI_LSM_PICK_NONE: nothing to compact */
    uint32_t to;     /* level of the output: below `level`, or `level` itself */
    bool trivial;    /* trivial move: the tables go down unchanged, and only run[level] has any */
    bool join;       /* the input is several small tables, which become one (table_size.h) */
    bool if_garbage; /* the input is one table, which is rewritten only if that would change it */
    bool converts;   /* the input is one table, which is re-encrypted with the newest secret */
    int compression; /* not 0: the input is one table, which is rewritten with this compression */
    /* If not 0, the compaction splits a table. Each output table ends once it overlaps more than
     * this many bytes of the next level. */
    uint64_t cover;
    kvi_lsm_table_size size; /* size of the outputs; kvi_lsm_compact_choose() sets it */
    /* The input, borrowed from the version: files of the levels from `level` to `to`. */
    kvi_lsm_run run[KVI_LSM_LEVELS];
} kvi_lsm_pick;

/** The limits of the next compaction. */
typedef struct kvi_lsm_pick_limits {
    uint64_t usual_bytes; /* a larger compaction is divided, as far as that is possible */
    uint64_t max_bytes;   /* the disk space for the new tables */
    uint64_t spare_bytes; /* disk space beyond the reserve, for larger tables (table_size.h) */
    uint64_t part_bytes;  /* disk space that each additional table costs; 0: it is negligible */
    uint64_t table_bytes; /* a larger table size if the disk limits the number of files; or 0 */
    /* The most level 0 tables that a compaction opens, and also the most deeper levels. */
    uint32_t inputs;
    bool may_join;
} kvi_lsm_pick_limits;

static inline kvi_lsm_run kvi_lsm_run_of(const kvi_version *v, uint32_t level)
{
    return (kvi_lsm_run){v->level[level].files, v->level[level].count};
}

uint64_t kvi_lsm_run_bytes(const kvi_lsm_run *run);

/** Picks the tables `top` of a level, and the tables under them down to level `to`. In level 0,
 *  `top` must include the oldest table, and `to` must be at least 1. If out->to is the last level,
 *  no table lies beneath the input. */
void kvi_lsm_pick_merge(const kvi_version *v, uint32_t level, kvi_lsm_run top, uint32_t to,
                        kvi_lsm_pick *out);

/** Picks tables to be rewritten within their level. In level 0, the picked tables are merged into
 *  one table. */
void kvi_lsm_pick_rewrite(uint32_t level, kvi_lsm_run run, kvi_lsm_pick *out);

/** Picks tables below level 0 that can move down unchanged. Returns false if there are none. */
bool kvi_lsm_pick_move(const kvi_version *v, kvi_lsm_pick *out);

/** Returns whether the compaction is within the limits and reads no damaged table, so that it need
 *  not be divided. */
bool kvi_lsm_pick_fits(const kvi_lsm_pick *pick, const kvi_lsm_pick_limits *limits);

/** Replaces a compaction that exceeds the limits by the first of the smaller steps that it divides
 *  into. That step is one of these: a compaction with fewer tables or fewer levels, a split of the
 *  input table, or a compaction that clears the way for level 0. Returns false, and leaves *pick
 *  undefined, if disk space or tables with missing ranges allow none of these. */
bool kvi_lsm_pick_divide(const kvi_version *v, const kvi_lsm_pick_limits *limits,
                         kvi_lsm_pick *pick);

/** Returns the deepest level other than level 0 in which no table overlaps these keys, or
 *  KVI_LSM_PICK_NONE. Skips busy_level, to which a compaction is writing. This finds the level for
 *  an ingested table, whose keys are in no other table (ingest.h). */
uint32_t kvi_lsm_pick_free_level(const kvi_version *v, kvi_slice smallest, kvi_slice largest,
                                 uint32_t busy_level);

/** Returns whether the compaction would have to read a damaged table with missing ranges, which is
 *  not allowed. */
bool kvi_lsm_pick_has_missing_ranges(const kvi_lsm_pick *pick);

/** Returns the largest possible size of the new tables. A trivial move makes none. */
uint64_t kvi_lsm_pick_bytes(const kvi_lsm_pick *pick);

#endif
