/*
 * A store's time, in which it writes and judges expiry. It counts the time that has passed, in
 * milliseconds, and equals the wall clock as long as that was never set. Its *offset* is the
 * difference between the two. A wall clock before 2020 is *unset*: its machine has lost the date.
 *
 * 1. The time never goes back. Within a session it follows the time since boot, and setting the
 *    wall clock changes only the offset. Applications see expiries as dates of the wall clock.
 * 2. A session continues from the last note (manifest/time_note.h), and measures the downtime by
 *    the wall clock and the noted offset. If that clock has gone back, the downtime is unknown and
 *    counts as 0. The clock then gets a new offset, by which later downtime is measured.
 * 3. The note also has the offsets of earlier settings, because the clock may have returned to one.
 *    The shortest downtime that any of them gives counts, so an error makes values expire late.
 * 4. If the clock returns after an unknown downtime, the time *skips* that downtime. Values that
 *    were written meanwhile did not live through it. So the skip waits until they have expired,
 *    and later expiries allow for it. Only one skip can wait; another downtime does not count.
 * 5. A note is due only while it can change which values are alive. No read or write waits for it.
 *
 * Any thread, under any lock. The module does no I/O: files/time_record.c writes the notes.
 */
#ifndef KVI_LSM_STORE_TIME_H
#define KVI_LSM_STORE_TIME_H

#include <stdatomic.h>

#include "engine/manifest/time_note.h"
#include "system/os/clock.h"
#include "system/os/lock.h"

#define KVI_STORE_TIME_NEVER INT64_MAX

typedef struct kvi_store_time {
    /* Private. Times do not include the skip, except expiries and noted_ms. */
    kvi_os_clock *clock;
    int64_t boot_ms;                     /* the time at which the machine has booted */
    _Atomic int64_t offset_ms;           /* the present one */
    _Atomic int64_t date_offset_ms;      /* the newest one of a clock that was not unset, if any */
    _Atomic int64_t last_ms;             /* the latest time that was read */
    _Atomic int64_t skip_at_ms, skip_ms; /* as in the note; KVI_STORE_TIME_NEVER: there is none */
    _Atomic int64_t noted_ms;            /* the time of the last note */
    _Atomic bool found_expired;          /* a read has missed a value that was alive at noted_ms */
    _Atomic bool was_set;                /* see kvi_store_time_was_set() */
    _Atomic bool dated;                  /* the session has reported an expiry */

    kvi_os_mutex lock; /* protects the rest, and the changes of the offsets and the skip */
    kvi_time_note note;
    int64_t quiet_ms;       /* when the session began, or last wrote an expiry */
    int64_t noted_guard_ms; /* guarded_ms of the last note */
    bool unknown;           /* the downtime is unknown, and the clock may still return */
    bool new_offset;        /* the last note lacks the present offset */
    bool set_in_session;    /* the clock was set since the last note, and since the session began */
    bool wrote_expiry;      /* an expiry was written since the last note */
} kvi_store_time;

/** Starts at the wall clock. clock outlives t. */
void kvi_store_time_init(kvi_store_time *t, kvi_os_clock *clock);
void kvi_store_time_deinit(kvi_store_time *t);
/** Starts again from the note of an earlier session, if there is one. No other thread uses t. */
void kvi_store_time_resume(kvi_store_time *t, const kvi_time_note *note);

/** Returns the time, which is at least 1. */
int64_t kvi_store_time_now(kvi_store_time *t);
/** Returns true once after a reading has found that the clock was set. A note may be due then. */
static inline bool kvi_store_time_was_set(kvi_store_time *t)
{
    return atomic_load(&t->was_set) && atomic_exchange(&t->was_set, false);
}

/** Returns the wall clock. If that is unset, returns the date by an earlier setting. */
int64_t kvi_store_time_wall(kvi_store_time *t);
/** If the wall clock is unset, makes kvi_store_time_wall() continue from at least date_ms.
 *  Returns whether that has changed it. */
bool kvi_store_time_learn_date(kvi_store_time *t, int64_t date_ms);
/** Returns the milliseconds until the time reaches at_ms, or 0 if it has. */
uint64_t kvi_store_time_until(kvi_store_time *t, int64_t at_ms);

/** Returns the expiry of a value that is written at now_ms, and lives for ttl_ms. Sets *wakes if a
 *  note is due earlier because of it. */
int64_t kvi_store_time_expiry(kvi_store_time *t, int64_t now_ms, uint64_t ttl_ms, bool *wakes);
/** Notes the expiry of a value that an earlier session has written. */
void kvi_store_time_recover_expiry(kvi_store_time *t, int64_t expires_ms);
/** Notes that a read has missed an expired value. Returns true if a note is due earlier now. */
bool kvi_store_time_found_expired(kvi_store_time *t, int64_t expires_ms);

/** Returns the date of an expiry, which is not 0: the milliseconds since 1970 by the wall clock, as
 *  of the last reading of the time. If that clock is unset, an earlier setting counts. */
int64_t kvi_store_time_date(kvi_store_time *t, int64_t expires_ms);

/** Returns the time at which the next note is due, or KVI_STORE_TIME_NEVER. */
int64_t kvi_store_time_note_due(kvi_store_time *t);
/** Returns whether a close needs a note. touched: the session has changed the store. */
bool kvi_store_time_needs_last_note(kvi_store_time *t, bool touched);
/** Returns a note of the present. */
kvi_time_note kvi_store_time_note(kvi_store_time *t);
/** Returns the note that is due. If writing it fails, the caller calls
 *  kvi_store_time_note_failed(). */
kvi_time_note kvi_store_time_take_note(kvi_store_time *t);
void kvi_store_time_note_failed(kvi_store_time *t);

#endif
