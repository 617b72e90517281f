/*
 * Shrinks the log. Segments are sized for fast writers, several for each memtable. While all writes
 * are in tables, the segments hold nothing that is needed. So a flush of everything (kv_flush())
 * leaves one small segment and no spare ones.
 *
 * 1. The small segment becomes the newest before the flush takes effect, so that the minimum log
 *    number in the manifest frees all other segments at once.
 * 2. The next segment is prepared when half of the small one is used, and is larger again
 *    (log_segment.c).
 * 3. If preparing the small segment fails, the log stays as it is.
 * 4. A flush cannot shrink the log while another thread prepares a segment, and writes may stop
 *    without a flush. So the log is checked once more after REST_NS without a write. Writers with
 *    shorter pauses keep their spare segments, whose syncs are faster than those of new files.
 * 5. The *contents* of a store are its tables, and the newest entry of each key in its memtables.
 *    When a store becomes idle (comes to *rest*) or is closed, it flushes if its log is several
 *    times as large as its contents. Such a flush writes little compared with the log, and a large
 *    store never needs one.
 * 6. After a rest, the small segment and the next one are in proportion to the contents. So the
 *    log of a slow writer grows slowly.
 * 7. When a put waits for disk space on a small disk (sizes.h), the log is shrunk at once
 *    (*pressed*). That deletes the spare segments, and replaces oversized ones, which were made
 *    when the disk had more space or for a large write.
 */
#ifndef KVI_LSM_LOG_SHRINK_H
#define KVI_LSM_LOG_SHRINK_H

#include "engine/lsm/lsm.h"

/** The state for shrinking an idle log. `write_lock` protects all fields but the last. */
typedef struct kvi_lsm_log_rest_state {
    /* Since the store was last idle, a segment was made for writers, or the tables have become too
     * small for the log. */
    bool due;
    bool resting;      /* the store has become idle, and no log segment was created since */
    uint64_t contents; /* bytes in tables and memtables when the store last became idle */
    bool closing;      /* the log may shrink although the tasks have stopped */
    /* The clean task has to delete spare and oversized log segments (kvi_lsm_log_yield()). */
    bool pressed;
    uint64_t table_bytes; /* the size of all tables at the last call of kvi_lsm_log_rest() */
    /* The value of stats.flushes when kvi_lsm_log_rest() last acted. Only the compaction task uses
     * it. */
    uint64_t flushes;
} kvi_lsm_log_rest_state;

/** Returns the limit of the next segment's size. After an idle period, the limit is proportional to
 *  the amount of data in the store. Requires `write_lock`. */
uint64_t kvi_lsm_log_next_max(const kvi_lsm *l);
/** Notes that a log segment was created for writers, so that the log is checked again when the
 *  store becomes idle. Requires `write_lock`. */
void kvi_lsm_log_has_grown(kvi_lsm *l);

/** Switches a large log to a small segment if nothing was written after last_seq, so that a flush
 *  up to last_seq frees all other segments. Called before that flush is installed. */
void kvi_lsm_log_shrink(kvi_lsm *l, uint64_t last_seq);
/** Frees the segments that are no longer needed once the store has had no write for idle_ns.
 *  Returns the delay until the next call, or KVI_OS_STEP_NONE. For the compaction task. */
uint64_t kvi_lsm_log_rest(kvi_lsm *l, uint64_t idle_ns);
/** Returns whether the log is small and has no unflushed write. If so, also moves the prepared next
 *  segment to the spare segments, because no new segment is needed before the present segment is
 *  half used. Requires `write_lock`. */
bool kvi_lsm_log_is_idle(kvi_lsm *l);

/** Returns whether a closing store has to flush everything, because its log is several times as
 *  large as its data. Frees the log segments that can go without a flush. No background task may be
 *  running. */
bool kvi_lsm_log_rest_for_close(kvi_lsm *l);

/** Asks the background cleanup task to delete spare and oversized log segments, for a put that
 *  waits for disk space. Requires `write_lock`. */
void kvi_lsm_log_press(kvi_lsm *l);
/** Deletes spare and oversized log segments, if kvi_lsm_log_press() has asked for that. For the
 *  clean task. */
void kvi_lsm_log_yield(kvi_lsm *l);

#endif
