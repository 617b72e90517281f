/*
 * Events in the threads of writers and readers that give the compaction task work: a write to an
 * idle store, the end of a snapshot, the expiry of a table, and uses of the store's time that must
 * be recorded. See garbage.h, expiry.h and store_time.h. If kvi_lsm_give_time() has set a time, the
 * functions here use that time instead of the store's clock, which stays unchanged.
 */
#include "engine/lsm/engine.h"

/* The shortest and the longest pause between checks of the time, while the time set by
 * kvi_lsm_give_time() lags behind what the wall clock predicts. */
#define LATE_MIN_MS 5
#define LATE_MAX_MS (5 * KVI_SECOND_MS)

void kvi_lsm_garbage_wake(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    l->garbage.asleep = false;
    kvi_lsm_task_request_after(&l->compact_task, KVI_LSM_IDLE_NS);
}

void kvi_lsm_garbage_snapshot_ended(kvi_lsm *l, const kvi_lsm_snapshot *s)
{
    bool pinned = s->seq < atomic_load(&l->garbage.pinned_below) ||
                  s->now_ms < atomic_load(&l->garbage.pinned_before_ms);

    if (!pinned || atomic_exchange(&l->garbage.pinned_below, 0) == 0)
        return;
    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_garbage_wake(l);
    kvi_os_mutex_unlock(&l->write_lock);
    /* Start the compaction at once: a stalled delete waits only for compactions that are requested
     * already, not for one that a timer will start (rule 10 in disk_space.h). */
    if (atomic_load(&l->room.tight) && kvi_lsm_disk_space_is_low(l))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_expiry_check(kvi_lsm *l, int64_t now_ms)
{
    int64_t next_ms = atomic_load_explicit(&l->expiry_next_ms, memory_order_relaxed);

    if (next_ms == 0 || now_ms < next_ms || l->read_only)
        return;
    atomic_store(&l->expiry_next_ms, 0); /* so that the task is requested only once */
    kvi_lsm_task_request(&l->compact_task);
}

/* --- a given time ----------------------------------------------------------------------------- */

static int64_t clamp(int64_t ms, int64_t least, int64_t most)
{
    return ms < least ? least : ms > most ? most : ms;
}

static bool is_given(kvi_lsm *l)
{
    return KVI_UNLIKELY(atomic_load(&l->given_ms) != 0);
}

void kvi_lsm_give_time(kvi_lsm *l, int64_t time_ms, int64_t offset_ms)
{
    time_ms = clamp(time_ms, 0, KVI_LSM_GIVEN_MAX);
    atomic_store(&l->given_offset_ms, clamp(offset_ms, -KVI_LSM_GIVEN_MAX, KVI_LSM_GIVEN_MAX));
    atomic_store(&l->given_ms, time_ms);
    kvi_lsm_expiry_check(l, time_ms);
}

/** Estimates, by the wall clock, the time that kvi_lsm_give_time() would set now. */
static int64_t estimate_given(kvi_lsm *l)
{
    int64_t wall_ms = clamp(kvi_lsm_wall_ms(l), 0, KVI_LSM_GIVEN_MAX);

    return clamp(wall_ms + atomic_load(&l->given_offset_ms), atomic_load(&l->given_ms),
                 KVI_LSM_GIVEN_MAX);
}

/* Estimates the milliseconds until the time from kvi_lsm_give_time() reaches at_ms. If that should
 * have happened already, returns how late it is by now, so that the pauses between retries
 * double. */
static uint64_t until_given(kvi_lsm *l, int64_t at_ms)
{
    int64_t now_ms = estimate_given(l);

    if (at_ms <= atomic_load(&l->given_ms))
        return 0;
    return (uint64_t)(at_ms > now_ms ? at_ms - now_ms
                                     : clamp(now_ms - at_ms, LATE_MIN_MS, LATE_MAX_MS));
}

static int64_t date_of_given(kvi_lsm *l, int64_t ms)
{
    if (ms < 0)
        ms = kvi_lsm_expiry_from(ms, estimate_given(l));
    return clamp(clamp(ms, 0, INT64_MAX / 2) - atomic_load(&l->given_offset_ms), 1, INT64_MAX);
}

/* --- the store's time ------------------------------------------------------------------------- */

static void request_note(kvi_lsm *l)
{
    if (atomic_load(&l->records_time))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_expiry_found(kvi_lsm *l, int64_t expires_ms, int64_t now_ms)
{
    if (!is_given(l) && kvi_store_time_found_expired(&l->time, expires_ms))
        request_note(l);
    kvi_lsm_expiry_check(l, now_ms);
}

int64_t kvi_lsm_now_ms(kvi_lsm *l)
{
    int64_t now_ms = atomic_load(&l->given_ms);

    if (KVI_UNLIKELY(now_ms != 0))
        return now_ms;
    now_ms = kvi_store_time_now(&l->time);
    if (KVI_UNLIKELY(kvi_store_time_was_set(&l->time)))
        request_note(l);
    return now_ms;
}

int64_t kvi_lsm_expiry_after(kvi_lsm *l, int64_t now_ms, uint64_t ttl_ms)
{
    bool wakes;
    int64_t expires_ms;

    if (is_given(l))
        return -(int64_t)kvi_min_u64(ttl_ms, KVI_LSM_GIVEN_MAX) - 1;
    expires_ms = kvi_store_time_expiry(&l->time, now_ms, ttl_ms, &wakes);
    if (wakes)
        request_note(l);
    return expires_ms;
}

int64_t kvi_lsm_expiry_at(kvi_lsm *l, int64_t date_ms)
{
    int64_t now_ms, today_ms;

    if (is_given(l))
        return clamp(clamp(date_ms, 0, KVI_LSM_GIVEN_MAX) + atomic_load(&l->given_offset_ms), 1,
                     INT64_MAX);
    now_ms = kvi_lsm_now_ms(l);
    today_ms = kvi_lsm_date_ms(l, now_ms);
    return date_ms <= today_ms ? 1
                               : kvi_lsm_expiry_after(l, now_ms, (uint64_t)(date_ms - today_ms));
}

uint64_t kvi_lsm_until_ms(kvi_lsm *l, int64_t at_ms)
{
    return is_given(l) ? until_given(l, at_ms) : kvi_store_time_until(&l->time, at_ms);
}

int64_t kvi_lsm_date_ms(kvi_lsm *l, int64_t ms)
{
    return is_given(l) ? date_of_given(l, ms) : kvi_store_time_date(&l->time, ms);
}

int64_t kvi_lsm_wall_ms(kvi_lsm *l)
{
    return kvi_store_time_wall(&l->time);
}

bool kvi_lsm_learn_date(kvi_lsm *l, int64_t date_ms)
{
    return kvi_store_time_learn_date(&l->time, date_ms);
}
