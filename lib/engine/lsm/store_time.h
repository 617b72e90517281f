/*
 * A store's time: the clock by which the store sets and judges expiry. It counts elapsed
 * milliseconds, and equals the wall clock as long as nobody has set the wall clock. Its *offset* is
 * the difference between the two. A wall clock before 2020 is *unset*: its machine has lost the
 * date.
 *
 * 1. The time never goes back. Within a session it follows the time since boot, and setting the
 *    wall clock changes only the offset. Applications see expiries as dates of the wall clock.
 * 2. A session continues from the last *note*, which is the time saved in the manifest
 *    (manifest/time_note.h), and measures the downtime by the wall clock and the noted offset. If
 *    the wall clock has gone back, the downtime is unknown and counts as 0. The clock then gets a
 *    new offset, by which later downtime is measured.
 * 3. The note also has the offsets of earlier settings, because the wall clock may have returned to
 *    one of them. The shortest downtime that any of these offsets gives is used, so an error makes
 *    values expire late rather than early.
 * 4. If the wall clock is corrected after an unknown downtime, the store's time *skips* forward by
 *    that downtime. Values that were written before the correction, but after the downtime, must
 *    not lose that time. So the skip waits until these values have expired, and later expiries
 *    include the skip. Only one skip can be pending; a further downtime does not count.
 * 5. The time is saved only while saving it can change which values are alive. No read or write
 *    waits for a note.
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
    /* All fields are private. The store's time jumps forward to account for a downtime (rule 4
     * above). Of the times here, only expiries and noted_ms include that jump. */
    kvi_os_clock *clock;
    int64_t boot_ms;           /* the store's time at which the machine has booted */
    _Atomic int64_t offset_ms; /* the store's time minus the wall clock */
    /* The offset for converting expiries to dates. It equals offset_ms, unless the wall clock has
     * lost the date. In that case it is the offset from when the wall clock was last valid, if it
     * ever was. */
    _Atomic int64_t date_offset_ms;
    _Atomic int64_t last_ms; /* the highest time returned so far, so that it never goes back */
    /* At skip_at_ms, the store's time jumps forward by skip_ms, to account for a time in which the
     * store was closed. skip_at_ms is KVI_STORE_TIME_NEVER if there is no such jump. */
    _Atomic int64_t skip_at_ms, skip_ms;
    _Atomic int64_t noted_ms; /* the time that was last saved in the manifest */
    /* A read has found an expired value that was still alive at noted_ms. */
    _Atomic bool found_expired;
    _Atomic bool was_set; /* see kvi_store_time_was_set() */
    _Atomic bool dated;   /* the session has converted an expiry to a date */

    /* Protects the fields below, and writes to the offsets, skip_at_ms and skip_ms. */
    kvi_os_mutex lock;
    kvi_time_note note;
    /* When this session last wrote a value with an expiry, or else when it began. */
    int64_t quiet_ms;
    int64_t noted_guard_ms; /* kvi_time_note.guarded_ms, as last saved */
    /* It is unknown how long the store was closed, and the wall clock may still be corrected. */
    bool unknown;
    bool new_offset;     /* the current offset from the wall clock is not saved yet */
    bool set_in_session; /* the wall clock was set in this session, after the time was last saved */
    bool wrote_expiry;   /* an expiry was written since the time was last saved */
} kvi_store_time;

/** Initializes the store's time to the wall clock time. `clock` must outlive t. */
void kvi_store_time_init(kvi_store_time *t, kvi_os_clock *clock);
void kvi_store_time_deinit(kvi_store_time *t);
/** Continues from the time that an earlier session has saved in `note`, if any. No other thread may
 *  use t yet. */
void kvi_store_time_resume(kvi_store_time *t, const kvi_time_note *note);

/** Returns the time, which is at least 1. */
int64_t kvi_store_time_now(kvi_store_time *t);
/** Returns true if a change of the wall clock's setting was detected since the last call. The
 *  store's time may then have to be saved. */
static inline bool kvi_store_time_was_set(kvi_store_time *t)
{
    return atomic_load(&t->was_set) && atomic_exchange(&t->was_set, false);
}

/** Returns the wall clock time. If the machine's clock has lost the date, extrapolates the time
 *  from the clock's last valid setting. */
int64_t kvi_store_time_wall(kvi_store_time *t);
/** If the wall clock has lost the date, makes kvi_store_time_wall() continue from at least date_ms.
 *  Returns whether the result of kvi_store_time_wall() has changed. */
bool kvi_store_time_learn_date(kvi_store_time *t, int64_t date_ms);
/** Returns the milliseconds until the time reaches at_ms, or 0 if it has. */
uint64_t kvi_store_time_until(kvi_store_time *t, int64_t at_ms);

/** Returns the expiry of a value that is written at now_ms, and lives for ttl_ms. Sets *wakes if
 *  this expiry requires the store's time to be saved earlier than planned. */
int64_t kvi_store_time_expiry(kvi_store_time *t, int64_t now_ms, uint64_t ttl_ms, bool *wakes);
/** Notes the expiry of a value that an earlier session has written. */
void kvi_store_time_recover_expiry(kvi_store_time *t, int64_t expires_ms);
/** Notes that a read has found an expired value. Returns true if the time now has to be saved
 *  sooner than planned, so that the value stays expired after a crash. */
bool kvi_store_time_found_expired(kvi_store_time *t, int64_t expires_ms);

/** Converts an expiry, which is not 0, to milliseconds since 1970 by the wall clock. Uses the
 *  offset between the two clocks at their last reading. If the wall clock has lost the date, uses
 *  the offset from the last time that its date was valid. */
int64_t kvi_store_time_date(kvi_store_time *t, int64_t expires_ms);

/** Returns when the store's time must next be saved in the manifest, or KVI_STORE_TIME_NEVER. */
int64_t kvi_store_time_note_due(kvi_store_time *t);
/** Returns whether a close has to save the time. touched: the session has changed the store. */
bool kvi_store_time_needs_last_note(kvi_store_time *t, bool touched);
/** Returns the store's current time and its clock offsets, in the form in which the manifest saves
 *  them. */
kvi_time_note kvi_store_time_note(kvi_store_time *t);
/** Like kvi_store_time_note(), and counts the time as saved. If writing the note fails, the caller
 *  calls kvi_store_time_note_failed(). */
kvi_time_note kvi_store_time_take_note(kvi_store_time *t);
void kvi_store_time_note_failed(kvi_store_time *t);

#endif
