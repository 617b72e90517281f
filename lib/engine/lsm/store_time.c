/*
 * A store's time; see the header for the contract.
 */
#include "engine/lsm/store_time.h"

#include "system/base/check.h"

/* 2020-01-01: a wall clock before this date is assumed to have lost the time. */
#define SET_FROM    (18262 * KVI_DAY_MS)
/* Wall clock readings are capped at this value, so that the saved times stay within
 * KVI_TIME_NOTE_LIMIT. */
#define WALL_LIMIT  (INT64_MAX / 32)
/* If the wall clock jumps by more than this relative to the time since boot, someone has set it. */
#define JUMP_MS     INT64_C(50)
#define READINGS    4u /* attempts to read both clocks without being preempted */
/* A new clock offset overwrites the previous one in the short history of offsets if they differ by
 * less than this. So mere drift does not evict the offsets that record a real change of the
 * clock. */
#define SETTING_MS  KVI_MINUTE_MS
/* Clocks drift, so a downtime may seem negative. When candidates for the downtime are compared, a
 * negative one counts like a positive one that is this many times as long. */
#define NEGATIVE_BY 64

/* The least pauses between saves of the store's time. URGENT_PAUSE_MS applies after an event that a
 * crash must not undo. PAUSE_MS applies while values with an expiry are written. IDLE_PAUSE_MS
 * applies while an idle store has values that have yet to expire. */
#define URGENT_PAUSE_MS KVI_SECOND_MS
#define PAUSE_MS        KVI_MINUTE_MS
#define IDLE_PAUSE_MS   (10 * KVI_MINUTE_MS)
/* In an idle store, the pause between saves of the time grows to 1 / IDLE_PART of the idle time. So
 * if the machine crashes and loses the date, a value expires late by at most 1 / IDLE_PART of its
 * time to live. */
#define IDLE_PART       8

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static bool is_within(int64_t a, int64_t b, int64_t apart_ms)
{
    return a - b <= apart_ms && b - a <= apart_ms;
}

static int64_t wall_ms(const kvi_store_time *t)
{
    return later(earlier(kvi_os_wall_ms(t->clock), WALL_LIMIT), -WALL_LIMIT);
}

static int64_t uptime_ms(const kvi_store_time *t)
{
    return (int64_t)(kvi_os_boot_ns(t->clock) / KVI_MS_NS);
}

/** Reads the wall clock and the uptime at the same moment. Returns the wall clock. */
static int64_t read_clocks(const kvi_store_time *t, int64_t *uptime)
{
    int64_t wall, before;
    unsigned readings = 0;

    do {
        before = uptime_ms(t);
        wall = wall_ms(t);
        *uptime = uptime_ms(t);
    } while (*uptime - before > 1 && ++readings < READINGS);
    return wall;
}

/* --- the skip --------------------------------------------------------------------------------- */

static int64_t with_skip(kvi_store_time *t, int64_t ms)
{
    return ms > atomic_load(&t->skip_at_ms) ? ms + atomic_load(&t->skip_ms) : ms;
}

/** The inverse of with_skip(): converts ms, a time of the store, to the same moment without the
 *  forward jump that makes up for a downtime. */
static int64_t without_skip(kvi_store_time *t, int64_t ms)
{
    int64_t at_ms = atomic_load(&t->skip_at_ms);

    return ms > at_ms ? later(ms - atomic_load(&t->skip_ms), at_ms + 1) : ms;
}

/** If the store's time has already jumped forward to make up for a downtime, folds that jump into
 *  the time and the offsets. Another jump can then be recorded. */
static void absorb_skip(kvi_time_note *n)
{
    if (n->time_ms <= n->skip_at_ms)
        return;
    n->time_ms += n->skip_ms;
    for (uint32_t i = 0; i < n->count; i++)
        n->offsets_ms[i] += n->skip_ms;
    n->skip_at_ms = n->skip_ms = 0;
}

/* --- the offsets ------------------------------------------------------------------------------ */

static bool is_unset(const kvi_time_note *n, uint32_t i)
{
    return n->time_ms - n->offsets_ms[i] < SET_FROM;
}

/** Removes the `count` newest clock offsets from the time note n. */
static void pop(kvi_time_note *n, uint32_t count)
{
    n->count -= count;
    memmove(n->offsets_ms, n->offsets_ms + count, n->count * sizeof *n->offsets_ms);
}

/** Saves the offset between the store's time and the wall clock, after the wall clock was set. The
 *  new offset replaces the newest saved one if the two are nearly equal, or if the saved one
 *  belongs to a clock that had lost the date. */
static void push(kvi_time_note *n, int64_t offset_ms)
{
    if (n->count > 0 && (is_unset(n, 0) || is_within(offset_ms, n->offsets_ms[0], SETTING_MS)))
        pop(n, 1);
    n->count = (uint32_t)kvi_min_u64(n->count + 1, KVI_TIME_NOTE_OFFSETS);
    memmove(n->offsets_ms + 1, n->offsets_ms, (n->count - 1) * sizeof *n->offsets_ms);
    n->offsets_ms[0] = offset_ms;
}

/** Returns the index, from `first` on, of the saved clock offset that implies the shortest downtime
 *  for this reading of the wall clock. Returns n->count if there is none. An offset saved with a
 *  valid clock never matches a clock that has lost the date, and vice versa. */
static uint32_t find_setting(const kvi_time_note *n, uint32_t first, int64_t wall)
{
    uint32_t best = n->count;
    int64_t least = INT64_MAX;

    for (uint32_t i = first; i < n->count; i++) {
        int64_t downtime_ms = wall + n->offsets_ms[i] - n->time_ms;
        int64_t cost = downtime_ms < 0 ? -downtime_ms : downtime_ms / NEGATIVE_BY;

        if (is_unset(n, i) == (wall < SET_FROM) && cost < least) {
            best = i;
            least = cost;
        }
    }
    return best;
}

/** Updates the saved offsets between the store's time and the wall clock, after the wall clock was
 *  set to `wall` at n->time_ms. If the clock has returned to an earlier setting, the offset of that
 *  setting is used again. */
static void follow_setting(kvi_time_note *n, int64_t wall)
{
    uint32_t known = find_setting(n, 0, wall);

    if (known < n->count && is_within(wall + n->offsets_ms[known], n->time_ms, JUMP_MS / 2))
        pop(n, known);
    else
        push(n, n->time_ms - wall);
}

/** Handles a wall clock that was corrected after an unknown downtime: schedules a forward jump of
 *  the store's time by that downtime (rule 4 in store_time.h). If the store has never known the
 *  date, its time jumps to the wall clock's date. */
static void catch_up(kvi_time_note *n, int64_t wall)
{
    uint32_t known = find_setting(n, 1, wall);
    int64_t downtime_ms = wall + (known < n->count ? n->offsets_ms[known] : 0) - n->time_ms;

    if (downtime_ms > JUMP_MS && n->skip_ms == 0 && (known < n->count || is_unset(n, 0))) {
        n->skip_at_ms = later(n->guarded_ms, n->time_ms) - 1;
        n->skip_ms = downtime_ms;
        pop(n, (uint32_t)kvi_min_u64(known + 1, n->count));
    }
    follow_setting(n, wall);
    n->guarded_ms = 0;
}

/** Advances n->time_ms by the time since the last session, as the wall clock shows it. Returns
 *  false if that downtime is unknown. */
static bool measure_downtime(kvi_time_note *n, int64_t wall)
{
    uint32_t known = find_setting(n, 0, wall);

    if (is_unset(n, 0) && wall >= SET_FROM) {
        catch_up(n, wall);
        return true;
    }
    if (known == n->count || wall + n->offsets_ms[known] < n->time_ms) {
        push(n, n->time_ms - wall);
        return false;
    }
    pop(n, known);
    n->time_ms = wall + n->offsets_ms[0];
    return wall >= SET_FROM;
}

/** Copies the clock offsets and the skipped downtime of t->note to the atomic fields that other
 *  threads read. */
static void publish(kvi_store_time *t)
{
    const kvi_time_note *n = &t->note;

    atomic_store(&t->skip_ms, n->skip_ms);
    atomic_store(&t->skip_at_ms, n->skip_ms > 0 ? n->skip_at_ms : KVI_STORE_TIME_NEVER);
    atomic_store(&t->date_offset_ms, n->offsets_ms[n->count > 1 && is_unset(n, 0)]);
    atomic_store(&t->offset_ms, n->offsets_ms[0]);
}

/* --- sessions --------------------------------------------------------------------------------- */

void kvi_store_time_init(kvi_store_time *t, kvi_os_clock *clock)
{
    *t = (kvi_store_time){.clock = clock};
    kvi_os_mutex_init(&t->lock, KVI_RANK_LEAF, NULL);
    kvi_store_time_resume(t, &(kvi_time_note){0});
}

void kvi_store_time_deinit(kvi_store_time *t)
{
    kvi_os_mutex_deinit(&t->lock);
}

void kvi_store_time_resume(kvi_store_time *t, const kvi_time_note *note)
{
    kvi_time_note *n = &t->note;
    int64_t uptime, wall = read_clocks(t, &uptime);

    *n = *note;
    if (n->count == 0) {
        *n = (kvi_time_note){.time_ms = later(wall, 1)};
        push(n, n->time_ms - wall);
    }
    absorb_skip(n);
    atomic_store(&t->noted_ms, note->count > 0 ? n->time_ms : 0);
    t->unknown = !measure_downtime(n, wall);
    t->new_offset = note->count > 0 && n->offsets_ms[0] != note->offsets_ms[0] &&
                    n->offsets_ms[0] != note->offsets_ms[0] + note->skip_ms;
    if (!t->unknown)
        n->guarded_ms = 0;
    absorb_skip(n);
    t->boot_ms = n->time_ms - uptime;
    t->quiet_ms = n->time_ms;
    t->noted_guard_ms = n->guarded_ms;
    atomic_store(&t->last_ms, n->time_ms);
    publish(t);
}

/* --- reading the time ------------------------------------------------------------------------- */

/** If someone has set the wall clock, updates the offset between it and the store's time. Returns
 *  the store's time, before any skip over downtime is added. */
KVI_COLD static int64_t notice_setting(kvi_store_time *t)
{
    kvi_time_note *n = &t->note;
    int64_t uptime, wall, ms;

    kvi_os_mutex_lock(&t->lock);
    wall = read_clocks(t, &uptime);
    n->time_ms = t->boot_ms + uptime;
    if (!is_within(wall + n->offsets_ms[0], n->time_ms, JUMP_MS)) {
        if (t->unknown && wall >= SET_FROM)
            catch_up(n, wall);
        else
            follow_setting(n, wall);
        t->unknown = t->unknown && wall < SET_FROM;
        t->new_offset = t->set_in_session = true;
        atomic_store(&t->was_set, true);
        publish(t);
    }
    ms = wall + n->offsets_ms[0];
    kvi_os_mutex_unlock(&t->lock);
    return ms;
}

/* The time is taken from the wall clock, as long as that agrees with the time since boot. So an
 * expiry is exact to its millisecond, although the two clocks do not tick together. */
static int64_t read_time(kvi_store_time *t)
{
    int64_t ms = wall_ms(t) + atomic_load(&t->offset_ms), last_ms = atomic_load(&t->last_ms);

    if (KVI_UNLIKELY(!is_within(ms, t->boot_ms + uptime_ms(t), JUMP_MS)))
        ms = notice_setting(t);
    while (ms > last_ms && !atomic_compare_exchange_weak(&t->last_ms, &last_ms, ms))
        continue;
    return later(ms, last_ms);
}

int64_t kvi_store_time_now(kvi_store_time *t)
{
    return with_skip(t, read_time(t));
}

uint64_t kvi_store_time_until(kvi_store_time *t, int64_t at_ms)
{
    int64_t now_ms = read_time(t);

    return (uint64_t)(later(without_skip(t, at_ms), now_ms) - now_ms);
}

int64_t kvi_store_time_wall(kvi_store_time *t)
{
    int64_t wall = kvi_os_wall_ms(t->clock);

    return KVI_LIKELY(wall >= SET_FROM) ? wall : kvi_store_time_date(t, kvi_store_time_now(t));
}

bool kvi_store_time_learn_date(kvi_store_time *t, int64_t date_ms)
{
    kvi_time_note *n = &t->note;
    int64_t now_ms = read_time(t), offset_ms = now_ms - earlier(date_ms, WALL_LIMIT);
    bool raises;

    kvi_os_mutex_lock(&t->lock);
    raises = date_ms >= SET_FROM && is_unset(n, 0) && offset_ms < atomic_load(&t->date_offset_ms);
    if (raises) {
        n->count += n->count == 1;
        n->offsets_ms[1] = offset_ms;
        publish(t);
    }
    kvi_os_mutex_unlock(&t->lock);
    return raises;
}

/* --- expiries --------------------------------------------------------------------------------- */

/** Returns whether the saved guarded_ms, the latest expiry that was written while the downtime was
 *  unknown, must be saved again. That is so if, after a crash, advancing the store's time by the
 *  downtime would shorten a value's life by more than PAUSE_MS. */
static bool guard_lags(const kvi_store_time *t)
{
    return t->note.guarded_ms > t->noted_guard_ms + PAUSE_MS;
}

int64_t kvi_store_time_expiry(kvi_store_time *t, int64_t now_ms, uint64_t ttl_ms, bool *wakes)
{
    kvi_time_note *n = &t->note;
    int64_t expires_ms;

    kvi_os_mutex_lock(&t->lock);
    t->quiet_ms = without_skip(t, now_ms);
    expires_ms = with_skip(t, t->quiet_ms + (int64_t)kvi_min_u64(ttl_ms, WALL_LIMIT));
    n->last_expiry_ms = later(n->last_expiry_ms, expires_ms);
    *wakes = !t->wrote_expiry;
    if (t->unknown) {
        bool lagged = guard_lags(t);

        n->guarded_ms = later(n->guarded_ms, expires_ms);
        *wakes |= guard_lags(t) && !lagged;
    }
    t->wrote_expiry = true;
    kvi_os_mutex_unlock(&t->lock);
    return expires_ms;
}

void kvi_store_time_recover_expiry(kvi_store_time *t, int64_t expires_ms)
{
    kvi_os_mutex_lock(&t->lock);
    t->note.last_expiry_ms =
        later(t->note.last_expiry_ms, earlier(expires_ms, KVI_TIME_NOTE_LIMIT));
    kvi_os_mutex_unlock(&t->lock);
}

bool kvi_store_time_found_expired(kvi_store_time *t, int64_t expires_ms)
{
    return expires_ms > atomic_load(&t->noted_ms) && !atomic_load(&t->found_expired) &&
           !atomic_exchange(&t->found_expired, true);
}

int64_t kvi_store_time_date(kvi_store_time *t, int64_t expires_ms)
{
    if (!atomic_load(&t->dated))
        atomic_store(&t->dated, true);
    return later(
        without_skip(t, earlier(expires_ms, INT64_MAX / 2)) - atomic_load(&t->date_offset_ms), 1);
}

/* --- notes ------------------------------------------------------------------------------------ */

int64_t kvi_store_time_note_due(kvi_store_time *t)
{
    int64_t noted_ms = atomic_load(&t->noted_ms), due_ms = KVI_STORE_TIME_NEVER;
    bool alive;

    (void)read_time(t); /* detects whether someone has changed the wall clock */
    kvi_os_mutex_lock(&t->lock);
    alive = noted_ms < t->note.last_expiry_ms;
    if (atomic_load(&t->found_expired) || (t->new_offset && t->wrote_expiry) ||
        (t->set_in_session && alive) || guard_lags(t)) {
        due_ms = noted_ms + URGENT_PAUSE_MS;
    } else if (t->wrote_expiry) {
        due_ms = noted_ms + PAUSE_MS;
    } else if (alive) {
        int64_t quiet_ms = with_skip(t, t->quiet_ms), from_ms = later(noted_ms, quiet_ms);
        int64_t pause_ms = later(IDLE_PAUSE_MS, (from_ms - quiet_ms) / IDLE_PART);

        due_ms = later(earlier(from_ms + pause_ms, t->note.last_expiry_ms), from_ms + PAUSE_MS);
    }
    kvi_os_mutex_unlock(&t->lock);
    return due_ms;
}

bool kvi_store_time_needs_last_note(kvi_store_time *t, bool touched)
{
    bool needs;

    (void)read_time(t);
    kvi_os_mutex_lock(&t->lock);
    needs = touched || t->set_in_session || (t->new_offset && atomic_load(&t->dated));
    needs = (needs && atomic_load(&t->noted_ms) < t->note.last_expiry_ms) || t->wrote_expiry ||
            atomic_load(&t->found_expired);
    kvi_os_mutex_unlock(&t->lock);
    return needs;
}

static kvi_time_note make_note(kvi_store_time *t, bool takes)
{
    kvi_time_note note;

    (void)read_time(t);
    kvi_os_mutex_lock(&t->lock);
    /* Clear the flag before reading the time, so that the saved time covers all reads so far. */
    if (takes)
        atomic_store(&t->found_expired, false);
    note = t->note;
    note.time_ms = atomic_load(&t->last_ms);
    if (takes) {
        t->new_offset = t->set_in_session = t->wrote_expiry = false;
        t->noted_guard_ms = note.guarded_ms;
        atomic_store(&t->noted_ms, with_skip(t, note.time_ms));
    }
    kvi_os_mutex_unlock(&t->lock);
    return note;
}

kvi_time_note kvi_store_time_note(kvi_store_time *t)
{
    return make_note(t, false);
}

kvi_time_note kvi_store_time_take_note(kvi_store_time *t)
{
    return make_note(t, true);
}

void kvi_store_time_note_failed(kvi_store_time *t)
{
    kvi_os_mutex_lock(&t->lock);
    t->wrote_expiry = true; /* so the time is saved again after a pause, and at the close */
    /* After the failed write, the value of guarded_ms in the manifest is unknown, so assume 0. If
     * values were written while the length of the downtime was unknown, that makes saving the time
     * urgent again. */
    t->noted_guard_ms = 0;
    kvi_os_mutex_unlock(&t->lock);
}
