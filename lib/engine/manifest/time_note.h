/*
 * The time note of a manifest: what a later session needs to continue the store's time
 * (lsm/store_time.h). It is stored in the "long note" field of the journal's header
 * (journal/journal_format.h). All numbers are i64, little-endian, in milliseconds.
 *
 *   time note = time, last expiry, guarded expiry, skip at, skip, number of offsets (1 to 5),
 *               5 offsets, of which the unused ones are 0
 *
 * Releases before 0.6.0 neither write nor read it. Without it, a store's time is the wall clock.
 * Any thread.
 */
#ifndef KVI_MANIFEST_TIME_NOTE_H
#define KVI_MANIFEST_TIME_NOTE_H

#include "engine/journal/journal.h"

#define KVI_TIME_NOTE_OFFSETS 5u
/* Limit of the absolute value of each number in a note, so that sums of a few cannot overflow. */
#define KVI_TIME_NOTE_LIMIT   (INT64_MAX / 8)

typedef struct kvi_time_note {
    int64_t time_ms;        /* the store's time, before skip_ms is added */
    int64_t last_expiry_ms; /* the latest expiry that was written */
    /* Latest expiry that was written while it was unknown how long the store had been closed. */
    int64_t guarded_ms;
    int64_t skip_at_ms, skip_ms; /* from skip_at_ms on, the store's time is skip_ms later */
    uint32_t count;              /* number of offsets in use; 0: no time was saved */
    /* Offsets of the store's time from the wall clock (time_ms minus the wall clock), one for each
     * of the last few times that the wall clock was set. The newest is first. */
    int64_t offsets_ms[KVI_TIME_NOTE_OFFSETS];
} kvi_time_note;

/** Writes n, the note of the store's time, to the manifest, unless n->count is 0. Does not sync. */
int kvi_time_note_write(const kvi_journal *j, const kvi_time_note *n) KVI_NODISCARD;

/** Reads the store's saved time from a manifest. If there is no valid note of it, *out is
 *  zeroed. */
int kvi_time_note_read(kvi_journal_reader *r, kvi_time_note *out) KVI_NODISCARD;

#endif
