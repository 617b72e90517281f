/*
 * Shrinks the log of an idle store. Segments are sized for fast writers, several for each memtable.
 * While all writes are in tables, they hold nothing that is needed. So a flush of everything
 * (kv_flush()) leaves one small segment and no spare ones.
 *
 * 1. The small segment becomes the newest before the flush takes effect, so that the minimum log
 *    number in the manifest frees all others at once.
 * 2. The next segment is prepared when half of the small one is used, and is larger again
 *    (log_segment.c).
 * 3. If preparing it fails, the log stays as it is.
 * 4. A flush cannot shrink the log while another thread prepares a segment, and writes may stop
 *    without a flush. So the log is checked once more after REST_NS without a write. Writers with
 *    shorter pauses keep their spare segments, whose syncs are faster than those of new files.
 */
#ifndef KVI_LSM_LOG_SHRINK_H
#define KVI_LSM_LOG_SHRINK_H

#include "engine/lsm/lsm.h"

/** Switches a large log to a small segment if nothing was written after last_seq, so that a flush
 *  up to last_seq frees all other segments. Called before that flush is installed. */
void kvi_lsm_log_shrink(kvi_lsm *l, uint64_t last_seq);
/** Frees the segments that a store does not need after idle_ns without a write. Returns the delay
 *  until the next call, or KVI_OS_STEP_NONE. For the compaction task. */
uint64_t kvi_lsm_log_rest(kvi_lsm *l, uint64_t idle_ns);
/** Returns whether the log is empty and small, and needs no other segment before half of it is
 *  used. Then makes the prepared segment spare. Requires `write_lock`. */
bool kvi_lsm_log_is_idle(kvi_lsm *l);

#endif
