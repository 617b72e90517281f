/*
 * Saves the store's time (store_time.h) in the manifest, in a record called a *note*. A note is
 * written in the background when one is due, at the close, and into each new manifest.
 *
 * A failure does not break the engine, and is only logged: all edits of the manifest were synced
 * before, and the store also opens with an older note. The caller holds no lock.
 */
#ifndef KVI_LSM_TIME_RECORD_H
#define KVI_LSM_TIME_RECORD_H

#include "engine/lsm/lsm.h"

/** Returns the nanoseconds until the store's time has to be saved, or KVI_OS_STEP_NONE. */
uint64_t kvi_lsm_time_record_delay(kvi_lsm *l);

/** Saves the store's time in the manifest, with a sync, if that is due. Returns whether it was due.
 *  For the compaction task. */
bool kvi_lsm_time_record_if_due(kvi_lsm *l);

/** Saves the store's time at the close, with a sync, if the next session needs it. touched: this
 *  session has changed the store. */
void kvi_lsm_time_record_last(kvi_lsm *l, bool touched);

#endif
