/*
 * Runs: adjacent tables of one level, from which a compaction is picked. Shared by pick.c and
 * pick_unblock.c only. Pure.
 */
#ifndef KVI_LSM_PICK_RUN_H
#define KVI_LSM_PICK_RUN_H

#include "lsm/pick.h"

/** The keys from smallest to largest. */
typedef struct kvi_lsm_extent {
    kvi_slice smallest, largest;
} kvi_lsm_extent;

/** Returns the files of a level from 1 on that overlap [smallest, largest]. */
kvi_lsm_run kvi_lsm_run_overlapping(const kvi_version *v, uint32_t level, kvi_slice smallest,
                                    kvi_slice largest);

uint64_t kvi_lsm_run_bytes(const kvi_lsm_run *run);

/** Extends the extent to the keys of the run. */
void kvi_lsm_extent_add(kvi_lsm_extent *e, const kvi_lsm_run *run);

/** Returns the index of the first table with missing ranges in a run, or the run's count. */
uint32_t kvi_lsm_run_first_incomplete(const kvi_lsm_run *run);

#endif
