/*
 * Records the store's time (store_time.h) in the manifest: in the background when a note is due,
 * and at the close. Each new manifest has a note, too.
 *
 * A failure does not break the engine, and is only logged: all edits of the manifest were synced
 * before, and the store also opens with an older note. The caller holds no lock.
 */
#ifndef KVI_LSM_TIME_RECORD_H
#define KVI_LSM_TIME_RECORD_H

#include "engine/lsm/lsm.h"

/** Returns the nanoseconds until a note is due, or KVI_OS_STEP_NONE. */
uint64_t kvi_lsm_time_record_delay(kvi_lsm *l);

/** Writes and syncs a note if one is due, and returns whether it was. For the compaction task. */
bool kvi_lsm_time_record_if_due(kvi_lsm *l);

/** Writes and syncs a note if the next session needs one. touched: the store was changed. */
void kvi_lsm_time_record_last(kvi_lsm *l, bool touched);

#endif
