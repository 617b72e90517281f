/*
 * The compaction policy: judges each candidate by what it gains for the bytes that it writes, and
 * picks the best one. COMPACTION.md has the gains, and the bounds that follow from them.
 *
 * Pure: reads a version and a few facts, changes nothing, and remembers nothing.
 */
#ifndef KVI_LSM_POLICY_H
#define KVI_LSM_POLICY_H

#include "engine/lsm/policy/pick.h"

struct kvi_lsm_retention;

/** The state of the engine beside its tables. */
typedef struct kvi_lsm_policy {
    const kvi_lsm_sizes *shape;
    const struct kvi_lsm_retention *readers; /* the snapshots and the time */
    kvi_lsm_pick_limits limits;
    uint64_t free_bytes;      /* disk space beyond the reserve */
    uint64_t available_bytes; /* if low_space: all disk space that new tables can get */
    uint64_t read_cost; /* what one run has cost this session's readers, in bytes; 0: ignore it */
    uint64_t convert_below; /* one table with a lower number is due for a rewrite; 0: none is */
    uint64_t loosen_bytes;  /* a table of this size has space to become loose; 0: none has */
    uint32_t level0_full;   /* number of tables that fill level 0, at least 1 */
    int compression;        /* that of the store, which a table may lack */
    bool must_tighten;      /* the space of loose tables is needed */
    bool quiet;             /* there are hardly any writes, so level 0 may not fill soon */
    bool few_replaced;      /* the last sampling has found few overwritten or deleted values */
    bool low_space;
    bool puts_free; /* puts stand for deletes, or wait for the space of replaced values */
} kvi_lsm_policy;

/** Sets *out to the next compaction, or to no pick. In that case it returns the read cost at which
 *  one becomes due, or UINT64_MAX. */
uint64_t kvi_lsm_policy_pick(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out);

/** For a store with too many range tombstones: picks the table that keeps the most of them for its
 *  size. Returns false, and *out without a pick, if no rewrite can release one. */
bool kvi_lsm_policy_pick_for_ranges(const kvi_lsm_policy *p, const kvi_version *v,
                                    kvi_lsm_pick *out);

#endif
