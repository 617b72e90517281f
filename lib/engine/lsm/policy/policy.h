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
    const struct kvi_lsm_retention *readers; /* the snapshots and the present time */
    kvi_lsm_pick_limits limits;
    uint64_t free_bytes;      /* disk space beyond the reserve */
    uint64_t available_bytes; /* if low_space: all disk space that new tables can get */
    uint64_t read_cost; /* bytes that one extra run has cost this session's readers; 0: ignored */
    uint64_t convert_below; /* a table with a lower number is due for the newest secret; 0: none */
    /* Tables up to this size may be rewritten with faster compression; 0: none may. */
    uint64_t loosen_bytes;
    uint32_t level0_full; /* number of tables that fill level 0, at least 1 */
    int compression;      /* the store's setting; a table may have been written with another */
    bool must_tighten;    /* tables stored larger for faster reads must be compressed again */
    bool quiet;           /* there are hardly any writes, so level 0 may not fill soon */
    bool few_replaced;    /* the last sampling has found few overwritten or deleted values */
    bool low_space;
    /* Puts may free space: the caller deletes by puts, or the store is in memory, where puts wait
     * for the space of replaced values. */
    bool puts_free;
} kvi_lsm_policy;

/** Sets *out to the next compaction. If none is due, sets its level to KVI_LSM_PICK_NONE, and
 *  returns the read cost at which one becomes due, or UINT64_MAX. */
uint64_t kvi_lsm_policy_pick(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out);

/** Picks the rewrite of the table that keeps the most range tombstones alive for its size, for a
 *  store that has too many. Returns false, and no compaction in *out, if no rewrite can release
 *  one. */
bool kvi_lsm_policy_pick_for_ranges(const kvi_lsm_policy *p, const kvi_version *v,
                                    kvi_lsm_pick *out);

#endif
