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

/** What the compaction policy needs to know about the engine, besides its tables. */
typedef struct kvi_lsm_policy {
    const kvi_lsm_sizes *shape;
    const struct kvi_lsm_retention *readers; /* the snapshots and the present time */
    kvi_lsm_pick_limits limits;
    uint64_t free_bytes;      /* disk space beyond the reserve */
    uint64_t available_bytes; /* if low_space: all disk space that new tables can get */
    /* What one extra sorted run has cost this session's readers, expressed in bytes that a
     * compaction writes; 0: ignored. */
    uint64_t read_cost;
    /* Tables with lower file numbers are to be re-encrypted with the newest key; 0: none. */
    uint64_t convert_below;
    /* Tables of up to this many bytes may be rewritten with lighter compression, so that reads are
     * faster. 0 disables that. */
    uint64_t loosen_bytes;
    uint32_t level0_full; /* number of tables that fill level 0, at least 1 */
    /* The store's compression setting; a table may have been written with another setting. */
    int compression;
    /* Tables that were compressed less, for faster reads, must be fully compressed again. */
    bool must_tighten;
    bool quiet; /* there are hardly any writes, so level 0 may not fill soon */
    /* The last sampling of the tables has found few overwritten or deleted values. */
    bool few_replaced;
    bool low_space;
    /* True if puts may free space. That is so if the caller deletes by putting small values. It is
     * also so in an in-memory store, where puts wait until overwritten values are freed. */
    bool puts_free;
} kvi_lsm_policy;

/** Sets *out to the next compaction. If none is due, sets its level to KVI_LSM_PICK_NONE, and
 *  returns the read cost at which one becomes due, or UINT64_MAX. */
uint64_t kvi_lsm_policy_pick(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out);

/** Called if a store has too many range tombstones. Picks a rewrite of the table that, relative to
 *  its size, keeps the most of them from being dropped. Returns false, and no compaction in *out,
 *  if no rewrite can release one. */
bool kvi_lsm_policy_pick_for_ranges(const kvi_lsm_policy *p, const kvi_version *v,
                                    kvi_lsm_pick *out);

#endif
