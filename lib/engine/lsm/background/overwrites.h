/*
 * Estimates how many entries of a new table replace older ones in the tables under it. About as
 * many older entries are garbage, which a compaction would free. For the estimate, a sample of the
 * new table's keys is looked up in the Bloom filters of the older tables. The estimate avoids
 * merges that would free nothing, in a small store or one whose keys arrive in order. In two cases
 * all entries count as replacements, without a lookup. One is a table that overlaps many others,
 * and so is negligible in size compared with them. The other is a table with very long keys that
 * overlaps any table.
 *
 * 1. The sample is chosen by hash: at most KVI_LSM_OVERWRITES_SAMPLE keys, independent of their
 *    order.
 * 2. The sampling error is some percent, and each filter passes one absent key in a hundred. No
 *    result of a read depends on the estimate.
 *
 * Used only by the flush's thread.
 */
#ifndef KVI_LSM_OVERWRITES_H
#define KVI_LSM_OVERWRITES_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

#define KVI_LSM_OVERWRITES_SAMPLE 256u
#define KVI_LSM_OVERWRITES_TABLES 24u /* the most tables searched for the sampled keys */

/** A sample of a new table's keys, for estimating overwrites. A zeroed sample is empty. */
typedef struct kvi_lsm_overwrites {
    uint64_t hashes[KVI_LSM_OVERWRITES_SAMPLE];
    uint32_t count;
    uint64_t mask; /* a key is in the sample if its mixed hash has none of these bits */
} kvi_lsm_overwrites;

/** Considers a key of the new table for the sample from which overwrites are estimated. hash is
 *  computed with the store's filter seed. */
void kvi_lsm_overwrites_sample(kvi_lsm_overwrites *g, uint64_t hash);

/** Estimates how many entries of f have no older entry in `beneath`. g is a sample of the keys of
 *  f, and is emptied. Tables that cannot be opened now count as empty. */
uint64_t kvi_lsm_overwrites_new_keys(kvi_lsm_overwrites *g, kvi_lsm *l, const kvi_version *beneath,
                                     const kvi_version_file *f);

#endif
