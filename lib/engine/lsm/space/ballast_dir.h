/*
 * The directory of a writable store, as the engine sees it: a call that finds no disk space deletes
 * ballast files, which only reserve space, and is repeated (rule 1 in ballast.h). A failed sync is
 * never repeated, because the second one could succeed without the data. Files that are opened for
 * reading come from the real directory, without a wrapper.
 */
#ifndef KVI_LSM_BALLAST_DIR_H
#define KVI_LSM_BALLAST_DIR_H

#include "engine/lsm/space/ballast.h"

/** Wraps l->dir in a directory whose calls free space from the ballast (filler files) when the disk
 *  is full. The wrapper owns the real directory and the state of the ballast. Does nothing if the
 *  store has no ballast. Returns KV_OK or KV_ENOMEM. */
int kvi_lsm_ballast_dir_open(kvi_lsm *l) KVI_NODISCARD;

#endif
