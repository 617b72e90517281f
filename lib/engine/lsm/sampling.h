/*
 * A sampling estimates which part of the tables' bytes is garbage: entries that a compaction to the
 * last level would drop now (retention.h). It looks at the entries at evenly spread points of the
 * bytes, so each value counts by its compressed size. It needs no record in a table, and knows
 * nothing of how an entry became garbage.
 *
 * 1. An entry is garbage if it is a tombstone that no snapshot needs, if it has expired, or if the
 *    oldest reader that could see it sees a newer entry or a range tombstone instead. Those of the
 *    memtables count too. So data that a snapshot pins is not garbage.
 * 2. A sampling runs in steps, and holds nothing in between. Each step looks at the current
 *    version.
 * 3. Each point reads one block, past the cache, and asks the filters of the newer tables.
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
    uint32_t points;  /* to look at */
    uint32_t seen;    /* points so far */
    uint32_t garbage; /* of the points seen */
    uint32_t expired; /* of the garbage */
    /* The earliest times at which live entries of the points expire, ascending. */
    uint32_t expiry_count;
    int64_t expiries_ms[KVI_LSM_SAMPLING_EXPIRIES];
    uint64_t draws; /* points of all samplings so far: each sampling has other points */
} kvi_lsm_sampling;

/** Begins another sampling. s is zeroed, or was used for an earlier one. */
void kvi_lsm_sampling_begin(kvi_lsm_sampling *s, uint32_t points);

/** Looks at some more points of the table `only`, or of all tables of v if that is NULL. v has a
 *  table. readers: knows the snapshots and the time. KV_ENOMEM, KV_EMFILE. */
int kvi_lsm_sampling_step(kvi_lsm_sampling *s, kvi_lsm *l, const kvi_version *v,
                          kvi_version_file *only, const struct kvi_lsm_retention *readers)
    KVI_NODISCARD;

static inline bool kvi_lsm_sampling_is_done(const kvi_lsm_sampling *s)
{
    return s->seen == s->points;
}

#endif
