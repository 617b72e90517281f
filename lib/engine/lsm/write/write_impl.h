/*
 * The functions that the files of the write path share. Recovery calls a few of them, too.
 */
#ifndef KVI_LSM_WRITE_IMPL_H
#define KVI_LSM_WRITE_IMPL_H

#include "engine/lsm/engine.h"

/** Progress of a write. */
enum kvi_lsm_write_state {
    KVI_LSM_WRITE_NEW,         /* has no sequence numbers or space reserved yet */
    KVI_LSM_WRITE_QUEUED,      /* waits for the leader to log it */
    KVI_LSM_WRITE_NEXT_LEADER, /* the writer's thread was told to lead the next group commit */
    KVI_LSM_WRITE_IN_GROUP,    /* a thread is logging or inserting the write */
    KVI_LSM_WRITE_DONE         /* complete; readable once all earlier writes are */
};

/* --- writing the log (group_commit.c, log_sync.c, log_map.c) ---------------------------------- */

/** Logs, inserts and publishes the caller's write `own`, and writes that were reserved after it.
 *  The caller's thread must be the leader of the group commit. Returns the result of `own`, as
 *  kvi_lsm_write_ops() does. */
int kvi_lsm_group_commit(kvi_lsm *l, kvi_lsm_write *own) KVI_NODISCARD;
/** Inserts the writes from first to last, which are adjacent in the queue, and publishes everything
 *  that is complete. Returns KV_OK if the caller's write `own` is readable now. Returns KVI_PENDING
 *  if `own` becomes readable later, or is not one of these writes. */
int kvi_lsm_write_finish(kvi_lsm *l, kvi_lsm_write *first, kvi_lsm_write *last, kvi_lsm_write *own);
/** Writes the records of the write `first` and of the following writes, up to last_seq, and makes
 *  the log durable up to there. Sets *done and returns errors like `append` in os/fs.h. After a
 *  failed sync, one of two things holds: with KV_ENOSPC the log is unusable until it is replaced
 *  (doubt.h), and otherwise the engine is broken. */
int kvi_lsm_sync_records(kvi_lsm *l, const kvi_lsm_write *first, uint64_t last_seq,
                         const uint8_t *bytes, size_t len, size_t *done) KVI_NODISCARD;
/** Writes the records of the write `first` and of the following writes, without a sync. Uses the
 *  memory mapping of their segment if that is faster. Returns the errors of append in os/fs.h. */
int kvi_lsm_map_records(kvi_lsm *l, const kvi_lsm_write *first, const uint8_t *bytes, size_t len,
                        size_t *done) KVI_NODISCARD;
/** Makes sure that recovery never finds the record of w, of which only `written` bytes are in the
 *  log. Returns false if recovery may still find it. */
bool kvi_lsm_sync_refusal(kvi_lsm *l, const kvi_lsm_write *w, const uint8_t *record,
                          size_t written);
/** Syncs all published writes. Returns KV_ENOSPC if a full disk has left the log's contents unknown
 *  (doubt.h). */
int kvi_lsm_sync_published(kvi_lsm *l) KVI_NODISCARD;

/** Runs the task that prepares the next log segment. A writer that waits for a segment may also
 *  call it, on any thread that holds no lock. */
void kvi_lsm_segment_run(void *lsm);

/** Records that the write w will be synced only after it becomes readable (unsynced.c). w must
 *  already have its sequence numbers. Requires `write_lock`. */
void kvi_lsm_unsynced_note(kvi_lsm *l, const kvi_lsm_write *w);

/* --- preconditions (precondition.c) ----------------------------------------------------------- */

/** Returns whether the precondition of the conditional write w still holds. Requires
 *  `write_lock`. */
bool kvi_lsm_precondition_holds(kvi_lsm *l, const kvi_lsm_write *w);
/** Records the keys of w, which was just reserved, so that conditional writes detect the conflict.
 *  Requires `write_lock`. */
void kvi_lsm_precondition_note(kvi_lsm *l, const kvi_lsm_write *w);
/** Each precondition slot holds the sequence of the last write to its keys. Lowers all slots to at
 *  most `last`, after a failed log write has released the higher sequences. Requires
 *  `write_lock`. */
void kvi_lsm_preconditions_lower(kvi_lsm *l, uint64_t last);
void kvi_lsm_preconditions_free(kvi_lsm *l);

/* --- range tombstones (range_write.c) --------------------------------------------------------- */

/** Returns whether the active memtable can take `more` further range tombstones. Requires
 *  `write_lock`. */
bool kvi_lsm_ranges_have_space(kvi_lsm *l, uint32_t more);
/** Adds the range tombstones of w, which is about to get its sequence numbers, to the active
 *  memtable. A reader sees a tombstone only if the reader's sequence number is at least the
 *  tombstone's. On failure adds nothing. Requires `write_lock`. */
int kvi_lsm_ranges_write(kvi_lsm *l, kvi_lsm_write *w) KVI_NODISCARD;
/** Makes the range tombstones of w final, once w is in the log: afterwards
 *  kvi_lsm_ranges_undo() cannot undo them. */
void kvi_lsm_ranges_commit(kvi_lsm *l, kvi_lsm_write *w);
/** Undoes kvi_lsm_ranges_write(). Several writes must be undone newest first. Requires
 *  `write_lock`. */
void kvi_lsm_ranges_undo(kvi_lsm *l, kvi_lsm_write *w);
/** Adds the range tombstones of e to a memtable. One thread at a time. */
int kvi_lsm_ranges_insert(kvi_lsm *l, kvi_memtable *m, const kvi_range_tombstone_edit *e)
    KVI_NODISCARD;

/** Writes to `out` the end marker that belongs at offset `at` of segment s
 *  (journal/journal_format.h). */
static inline void kvi_lsm_log_put_end(kvi_lsm *l, kvi_lsm_segment *s, uint8_t *out, uint64_t at)
{
    uint64_t synced = atomic_load_explicit(&s->synced, memory_order_relaxed);

    if (synced == KVI_JOURNAL_HEADER_LEN && atomic_load(&l->synced_seq) < s->seq_before)
        synced = 0;
    kvi_journal_put_end(&s->journal, out, at, synced);
}

#endif
