/*
 * Shrinks the log. Segments are sized for fast writers, several for each memtable. While all writes
 * are in tables, they hold nothing that is needed. So a flush of everything (kv_flush()) leaves one
 * small segment and no spare ones.
 *
 * 1. The small segment becomes the newest before the flush takes effect, so that the minimum log
 *    number in the manifest frees all others at once.
 * 2. The next segment is prepared when half of the small one is used, and is larger again
 *    (log_segment.c).
 * 3. If preparing it fails, the log stays as it is.
 * 4. A flush cannot shrink the log while another thread prepares a segment, and writes may stop
 *    without a flush. So the log is checked once more after REST_NS without a write. Writers with
 *    shorter pauses keep their spare segments, whose syncs are faster than those of new files.
 * 5. The *contents* of a store are its tables, and the newest entry of each key in its memtables.
 *    A store that comes to rest or is closed flushes if its log is several times that large. So
 *    such a flush writes little beside what the log has taken, and a large store never needs one.
 * 6. After a rest, the small segment and the next one are in proportion to the contents. So the
 *    log of a slow writer grows slowly.
 * 7. A put that waits for disk space in a tight room (sizes.h) *presses* the log. That deletes
 *    spare segments, and replaces those that were made for a larger room or for a large write.
 */
#ifndef KVI_LSM_LOG_SHRINK_H
#define KVI_LSM_LOG_SHRINK_H

#include "engine/lsm/lsm.h"

/** `write_lock` protects all fields but the last. */
typedef struct kvi_lsm_log_rest_state {
    bool due;          /* a segment was made for writers since the store was last at rest */
    bool resting;      /* the store has come to rest, and no segment was made since */
    uint64_t contents; /* bytes of the store's contents when it last came to rest */
    bool closing;      /* the log may shrink although the tasks have stopped */
    bool pressed;      /* the clean task has to call kvi_lsm_log_yield() */
    uint64_t flushes;  /* stats.flushes when kvi_lsm_log_rest() last acted; the compaction task's */
} kvi_lsm_log_rest_state;

/** Returns the limit of the next segment's size (6). Requires `write_lock`. */
uint64_t kvi_lsm_log_next_max(const kvi_lsm *l);
/** Ends the rest, because a segment was made for writers. Requires `write_lock`. */
void kvi_lsm_log_has_grown(kvi_lsm *l);

/** Switches a large log to a small segment if nothing was written after last_seq, so that a flush
 *  up to last_seq frees all other segments. Called before that flush is installed. */
void kvi_lsm_log_shrink(kvi_lsm *l, uint64_t last_seq);
/** Frees the segments that a store does not need after idle_ns without a write. Returns the delay
 *  until the next call, or KVI_OS_STEP_NONE. For the compaction task. */
uint64_t kvi_lsm_log_rest(kvi_lsm *l, uint64_t idle_ns);
/** Returns whether the log is empty and small, and needs no other segment before half of it is
 *  used. Then makes the prepared segment spare. Requires `write_lock`. */
bool kvi_lsm_log_is_idle(kvi_lsm *l);

/** Returns whether a closing store has to flush everything (5). Frees the segments that need no
 *  flush. No task runs. */
bool kvi_lsm_log_rest_for_close(kvi_lsm *l);

/** Presses the log (7), and requests the clean task for that. Requires `write_lock`. */
void kvi_lsm_log_press(kvi_lsm *l);
/** Frees what it can of a log that was pressed. For the clean task. */
void kvi_lsm_log_yield(kvi_lsm *l);

#endif
