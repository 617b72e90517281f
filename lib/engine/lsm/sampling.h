/*
 * A sampling estimates which part of the tables' bytes is garbage: entries that a compaction to the
 * last level would drop now (retention.h). It looks at the entries at evenly spaced byte offsets,
 * the *points*, so each value counts by its compressed size. It needs no statistics stored in the
 * tables, and does not depend on how an entry became garbage.
 *
 * 1. An entry is garbage if it is a tombstone that no snapshot needs, if it has expired, or if the
 *    oldest reader that could see it sees a newer entry or a range tombstone instead. Newer entries
 *    in memtables count too. So data that a snapshot pins is not garbage.
 * 2. A sampling runs in steps, and holds nothing in between. Each step looks at the current
 *    version.
 * 3. Each point reads one block, bypassing the cache, and asks the filters of the newer tables.
 * 4. Damaged data counts as live, because no compaction can drop it.
 * 5. No result of a read depends on the estimate.
 *
 * One thread, that of the compaction task.
 */
#ifndef KVI_LSM_SAMPLING_H
#define KVI_LSM_SAMPLING_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

#define KVI_LSM_SAMPLING_EXPIRIES 128u

struct kvi_lsm_retention;

typedef struct kvi_lsm_sampling {
    uint32_t points;  /* number of points to sample */
    uint32_t seen;    /* number of points sampled so far */
    uint32_t garbage; /* number of sampled points that fell on garbage */
    uint32_t expired; /* sampled points that are garbage because they have expired */
    /* The earliest expiry times among the sampled live entries, ascending. */
    uint32_t expiry_count;
    int64_t expiries_ms[KVI_LSM_SAMPLING_EXPIRIES];
    /* Number of points drawn in all samplings so far; seeds the position of the next point. */
    uint64_t draws;
} kvi_lsm_sampling;

/** Begins to sample the tables for garbage. s must be zeroed, or left from an earlier sampling. */
void kvi_lsm_sampling_begin(kvi_lsm_sampling *s, uint32_t points);

/** Samples some more points of the table `only`, or of all tables of v if that is NULL. v must have
 *  at least one table. `readers` has the snapshots and the time. Fails with KV_ENOMEM or
 *  KV_EMFILE. */
int kvi_lsm_sampling_step(kvi_lsm_sampling *s, kvi_lsm *l, const kvi_version *v,
                          kvi_version_file *only, const struct kvi_lsm_retention *readers)
    KVI_NODISCARD;

static inline bool kvi_lsm_sampling_is_done(const kvi_lsm_sampling *s)
{
    return s->seen == s->points;
}

#endif
