/*
 * Picks the next compaction. This is leveled compaction (O'Neil et al., "The log-structured
 * merge-tree", 1996) in the form of LevelDB and RocksDB: level 0 is compacted by its number of
 * tables, deeper levels by their size. The target size grows by level_ratio per level. Within a
 * level, the table with the best ratio of cost to benefit goes first: the one with the fewest bytes
 * of the next level under it, where deletes count in its favour. Pure: reads a version and decides,
 * but changes nothing.
 *
 * All of level 0 is compacted at once, through as many levels as have little data under it. So
 * while writers are ahead of compaction, level 0 grows, and each of its bytes is rewritten fewer
 * times. If file descriptors or disk space do not suffice for all of it, compact_choice.c leaves
 * the newer tables for later. Tables that overlap nothing are moved, not rewritten.
 */
#ifndef KVI_LSM_PICK_H
#define KVI_LSM_PICK_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

struct kvi_lsm_retention;

#define KVI_LSM_PICK_NONE         UINT32_MAX
/* Tables in the smallest compaction that is always possible (kvi_lsm_pick_limit()). */
#define KVI_LSM_PICK_SPLIT_TABLES 4u

/** Adjacent files of one level; of level 0, all of them, newest first. */
typedef struct kvi_lsm_run {
    kvi_version_file **files;
    uint32_t count;
} kvi_lsm_run;

/** A table above shape.table_bytes ends when it has reached either of these. */
typedef struct kvi_lsm_table_size {
    uint64_t bytes, entries;
} kvi_lsm_table_size;

typedef struct kvi_lsm_pick {
    uint32_t level; /* level of the input; KVI_LSM_PICK_NONE: nothing to compact */
    uint32_t to;    /* level of the output: below `level`, or `level` itself */
    bool trivial;   /* trivial move: the tables go down unchanged, and only run[level] has any */
    bool join;      /* the input is to become one table (table_size.h) */
    /* If to == level: limit of the next level's bytes under each output, plus one table; 0:
     * level_ratio times the size of the level's tables. */
    uint64_t cover;
    kvi_lsm_table_size size; /* of the outputs; kvi_lsm_compact_choose() sets it */
    /* The input, borrowed from the version: files of the levels from `level` to `to`. */
    kvi_lsm_run run[KVI_LSM_LEVELS];
} kvi_lsm_pick;

/** Returns how many bytes of the next level may be under one table. They are rewritten with it, and
 *  need disk space. If there is too little, the table is first split within its level: each part
 *  then has at most this much under it, plus one table. */
static inline uint64_t kvi_lsm_pick_overlap_max(const kvi_lsm_sizes *shape)
{
    return shape->level_ratio * shape->table_bytes;
}

/** Picks a compaction. rewrite: tables of level 0 are not moved unchanged, because they are to be
 *  compressed. spare_bytes: bytes on disk beyond the reserve; with too few, level 0 goes down only
 *  one level. */
void kvi_lsm_pick_compaction(const kvi_version *v, const kvi_lsm_sizes *shape, bool rewrite,
                             uint64_t spare_bytes, kvi_lsm_pick *out);

/** Picks the rewrite of one table: one of level 0 with all others there, into level 1; a deeper one
 *  alone, within its level. Sets KVI_LSM_PICK_NONE if a table with missing ranges prevents it. */
void kvi_lsm_pick_rewrite(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out);

/** Picks work that frees disk space, while that is low: compacts deletes with the entries that they
 *  hide, and drops deletes that have nothing under them. Deletes stay where they are while one of
 *  `readers` sees all that they hide. readers NULL: any table may hide older entries, because
 *  deletes look like puts (in a placed store, the objects record them), or because replaced values
 *  are to be reclaimed too. left: the new tables should take no more bytes. all: the limit if no
 *  such work fits into left, and level 0 needs more than left. If level 0 needs more, the tables
 *  under it go down first. It comes last, even if it still needs more. Repeated picks end, because
 *  each one moves a table down a level or splits it. */
void kvi_lsm_pick_reclaim(const kvi_version *v, const kvi_lsm_sizes *shape,
                          const struct kvi_lsm_retention *readers, uint64_t left, uint64_t all,
                          kvi_lsm_pick *out);

/** Picks a table of level 1 that `top`, a pick of level 0, would rewrite, to go down first. Level 1
 *  may be larger than left, and only the compactions below it can be split. That is of no use if
 *  not even one table of each level fits. Then only deletes that meet their entries at once can
 *  make the output small enough. Does nothing if *out is a pick already. */
void kvi_lsm_pick_way_clear(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                            const kvi_lsm_pick *top, kvi_lsm_pick *out);

/** Picks a table below level 0 that may hide older entries, as kvi_lsm_pick_reclaim() does. */
void kvi_lsm_pick_hiding(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                         kvi_lsm_pick *out);

/** Limits a pick of a level below 0 to left bytes of new tables. If it needs more, its table is
 *  first split within its level. If that does not help, nothing is picked. */
void kvi_lsm_pick_limit(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                        kvi_lsm_pick *pick);

/** Picks tables with many deletes in relation to the entries that have to be rewritten, when there
 *  is nothing else to do. So the space of deleted entries is reclaimed even if writes have stopped.
 *  quiet: there are hardly any writes now; otherwise level 0 waits until it is full. left: as
 *  above. Tables with deletes above oldest_seq, the oldest snapshot, wait for its end: their
 *  compaction could drop no delete. Repeated picks end, as above. */
void kvi_lsm_pick_deleted(const kvi_version *v, bool quiet, uint64_t left, uint64_t oldest_seq,
                          kvi_lsm_pick *out);

/** Picks count adjacent tables of a level to go down one level, with the tables under them. */
void kvi_lsm_pick_down(const kvi_version *v, uint32_t level, kvi_version_file **files,
                       uint32_t count, kvi_lsm_pick *out);

/** A new table whose keys are in no other table, so that it may lie in any level (ingest.h). */
typedef struct kvi_lsm_free_place {
    kvi_slice smallest, largest;
    uint64_t bytes;
    uint32_t busy_level; /* a compaction is writing tables of this level; 0: none */
} kvi_lsm_free_place;

/** Returns the highest level from 2 on in which the table overlaps no other and causes no
 *  compaction, or KVI_LSM_PICK_NONE. Level 1 is left out because every compaction of level 0
 *  rewrites it. added: for each level, the bytes of further new tables, which overlap nothing. */
uint32_t kvi_lsm_pick_free_level(const kvi_version *v, const kvi_lsm_sizes *shape,
                                 const uint64_t added[KVI_LSM_LEVELS], const kvi_lsm_free_place *p);

/** Returns whether a table of the input has missing ranges (damage.h), so that the compaction is
 *  impossible. */
bool kvi_lsm_pick_has_missing_ranges(const kvi_lsm_pick *pick);

/** Returns the largest possible size of the new tables. A trivial move makes none. */
uint64_t kvi_lsm_pick_bytes(const kvi_lsm_pick *pick);

/** Returns how full a level is, in percent of its target. 100 or more calls for a compaction. */
uint64_t kvi_lsm_level_score(const kvi_version *v, const kvi_lsm_sizes *shape, uint32_t level);

#endif
