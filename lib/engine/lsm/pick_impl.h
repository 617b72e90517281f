/*
 * The parts of pick.c that pick_reclaim.c uses too. pick.h has the contract.
 */
#ifndef KVI_LSM_PICK_IMPL_H
#define KVI_LSM_PICK_IMPL_H

#include "engine/lsm/pick.h"

/** The keys from smallest to largest. */
typedef struct kvi_lsm_extent {
    kvi_slice smallest, largest;
} kvi_lsm_extent;

/** Returns the files of a level from 1 on that overlap [smallest, largest]. */
kvi_lsm_run kvi_lsm_run_overlapping(const kvi_version *v, uint32_t level, kvi_slice smallest,
                                    kvi_slice largest);

/** Returns the size of the tables of a run. */
uint64_t kvi_lsm_run_bytes(const kvi_lsm_run *run);

/** Picks all of level 0, with the files under it in level 1. Returns their extent. */
kvi_lsm_extent kvi_lsm_pick_level0(const kvi_version *v, kvi_lsm_pick *out);

/** Replaces *out, a pick of level 0 with a table that has missing ranges, by a step that moves this
 *  table out of the way. Returns false if there is none. */
bool kvi_lsm_pick_unblock(const kvi_version *v, kvi_lsm_pick *out);

/** Returns the files of the next level that overlap f. */
kvi_lsm_run kvi_lsm_run_under(const kvi_version *v, uint32_t level, const kvi_version_file *f);

/** Picks a table of the fullest level below 0, if that is over its target. New deletes must wait
 *  for this. Otherwise they would pile up, and never meet the entries that they hide. */
void kvi_lsm_pick_overfull(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                           kvi_lsm_pick *out);

#endif
