/*
 * Shrinks the log; see the header for the contract.
 */
#include "engine/lsm/log_shrink.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define REST_NS    (10 * KVI_SECOND_NS)
/* An idle store may keep a log of LOG_FACTOR times its data, or of LOG_LEAST bytes. */
#define LOG_FACTOR 4u
#define LOG_LEAST  (UINT64_C(64) << 10)

/* --- sizes; all of this requires `write_lock` --------------------------------------------- */

static uint64_t list_bytes(const kvi_list *segments)
{
    uint64_t bytes = 0;

    KVI_LIST_EACH(n, segments)
        bytes += KVI_CONTAINER_OF(n, const kvi_lsm_segment, link)->file_bytes;
    return bytes;
}

/** Returns the size of the log segments that are in use or prepared. */
static uint64_t log_bytes(const kvi_lsm *l)
{
    return list_bytes(&l->segments) + (l->ready ? l->ready->file_bytes : 0);
}

static void count_entry(void *user, uint64_t tag, size_t bytes, uint64_t weight)
{
    (void)tag;
    *(uint64_t *)user += bytes * weight;
}

static uint64_t contents_bytes(const kvi_lsm *l)
{
    const kvi_slice first = {"", 0}, end = {"\xff\xff\xff\xff\xff", 5}; /* bounds of all keys */
    const kvi_lsm_view *v = atomic_load(&l->view);
    uint64_t bytes = kvi_version_bytes(v->version);

    kvi_memtable_sample(v->mem, first, end, count_entry, &bytes);
    for (uint32_t i = 0; i < v->imm_count; i++)
        kvi_memtable_sample(v->imm[i], first, end, count_entry, &bytes);
    return bytes;
}

/** Returns the size limit of a segment. If the store has become idle, the limit is `factor` times
 *  the size of its data. Otherwise there is no limit. */
static uint64_t rested_max(const kvi_lsm *l, unsigned factor)
{
    uint64_t bytes = factor * l->log_rest.contents;

    if (!l->log_rest.resting)
        return UINT64_MAX;
    return kvi_max_u64(bytes - bytes % KVI_JOURNAL_HEADER_LEN, kvi_lsm_segment_first_bytes(l));
}

uint64_t kvi_lsm_log_next_max(const kvi_lsm *l)
{
    return rested_max(l, 2);
}

static uint64_t idle_bytes(const kvi_lsm *l)
{
    return kvi_min_u64(l->shape.idle_log_bytes, rested_max(l, 1));
}

/** Returns whether the newest log segment is no larger than an idle store needs, and is at least
 *  half free. */
static bool is_small(const kvi_lsm *l)
{
    const kvi_lsm_segment *s = kvi_lsm_segment_newest(l);

    return s && !s->full && s->file_bytes <= idle_bytes(l) &&
           s->used + idle_bytes(l) / 2 <= s->file_bytes;
}

/** Returns whether last_seq is the newest write, and no writer waits for a segment. */
static bool is_last(const kvi_lsm *l, uint64_t last_seq)
{
    return l->next_seq - 1 == last_seq && l->ready_min_bytes == 0;
}

/** Returns whether switching the log to a small segment would free disk space, once all writes up
 *  to last_seq are flushed. */
static bool can_shrink(const kvi_lsm *l, uint64_t last_seq)
{
    return l->log && is_last(l, last_seq) && !is_small(l) &&
           log_bytes(l) + list_bytes(&l->spare) > idle_bytes(l);
}

/** Moves the prepared log segment to the spare segments. Another segment is requested once half of
 *  the remaining space in the newest segment is used. */
static void postpone_next(kvi_lsm *l, kvi_lsm_segment *newest)
{
    if (newest && !newest->full && newest->journal.salt == 0)
        newest->capacity = newest->used + (kvi_lsm_segment_bytes(newest) - newest->used) / 2;
    kvi_lsm_segment_spare_ready(l);
}

/* --- the small segment -------------------------------------------------------------------- */

/** Begins to shrink the log, and keeps other threads from preparing a segment. Returns the size of
 *  the small segment that will replace the log, or 0 if the log stays as it is. */
static uint64_t begin(kvi_lsm *l, uint64_t last_seq)
{
    uint64_t bytes = 0;

    kvi_os_mutex_lock(&l->write_lock);
    if (!l->preparing && can_shrink(l, last_seq) &&
        (l->log_rest.closing || !kvi_lsm_task_group_is_stopping(&l->task_group))) {
        l->preparing = true;
        bytes = idle_bytes(l);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return bytes;
}

void kvi_lsm_log_shrink(kvi_lsm *l, uint64_t last_seq)
{
    uint64_t bytes = begin(l, last_seq);
    kvi_lsm_segment *s = NULL;
    bool rests;
    int r;

    if (bytes == 0)
        return;
    (void)kvi_lsm_segments_trim(l, 0); /* otherwise a large spare segment would be reused */
    r = kvi_lsm_segment_prepare(l, bytes, &s);
    kvi_os_mutex_lock(&l->write_lock);
    KVI_ASSERT(l->preparing);
    l->preparing = false;
    rests = r == KV_OK && is_last(l, last_seq);
    if (r == KV_OK) {
        kvi_lsm_segment_spare_ready(l); /* a segment prepared before s must not be used after s */
        if (!l->log_rest.resting)
            kvi_lsm_log_has_grown(l);
        if (rests)
            kvi_lsm_segment_use(l, s);
        else
            l->ready = s;
    }
    kvi_os_mutex_unlock(&l->write_lock);
    if (rests)
        return;
    /* Request the task again, because it ignored writers' requests during this call. */
    kvi_lsm_task_request(&l->segment_task);
    kvi_lsm_unstall(l);
}

/** Shrinks the log without a flush. An otherwise empty manifest edit records the new minimum log
 *  number. */
static void shrink_flushed(kvi_lsm *l, uint64_t flushed_seq)
{
    kvi_lsm_log_shrink(l, flushed_seq);
    /* On failure, the next manifest edit records the minimum log number. */
    (void)!kvi_lsm_install_numbers(l);
}

bool kvi_lsm_log_is_idle(kvi_lsm *l)
{
    kvi_lsm_segment *s = kvi_lsm_segment_newest(l);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (!l->log || l->preparing || !is_small(l) || s->journal.salt != 0 ||
        !is_last(l, atomic_load(&l->flushed_seq)))
        return false;
    postpone_next(l, s);
    return true;
}

/* --- at rest ------------------------------------------------------------------------------ */

void kvi_lsm_log_has_grown(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    l->log_rest.resting = false;
    if (!l->room.followed || l->log_rest.due)
        return;
    l->log_rest.due = true;
    kvi_lsm_garbage_wake(l); /* sets the timer that calls kvi_lsm_log_rest() */
}

static bool is_too_large(const kvi_lsm *l, uint64_t contents)
{
    return log_bytes(l) > kvi_max_u64(LOG_FACTOR * contents, LOG_LEAST);
}

/** Sets `due` if compactions have made the tables so small that the log may be too large for them.
 *  kvi_lsm_log_rest() then shrinks the log when the store is idle. Requires `write_lock`. */
static void note_tables(kvi_lsm *l)
{
    kvi_lsm_log_rest_state *rest = &l->log_rest;
    uint64_t bytes = kvi_version_bytes(atomic_load(&l->view)->version);

    rest->due |= l->room.followed && bytes < rest->table_bytes && is_too_large(l, bytes);
    rest->table_bytes = bytes;
}

/** Notes that the store has become idle. Returns whether its log is too large for its data, and
 *  should shrink. Returns false on a full disk, where the waiting puts shrink the log instead.
 *  Requires `write_lock`. */
static bool begin_rest(kvi_lsm *l)
{
    kvi_lsm_segment *s = kvi_lsm_segment_newest(l);
    kvi_lsm_log_rest_state *rest = &l->log_rest;

    rest->due = false;
    rest->resting = true;
    rest->contents = contents_bytes(l);
    if (kvi_lsm_is_broken(l) || kvi_lsm_disk_space_is_low(l) || l->ready_min_bytes > 0)
        return false;
    if (s && !s->full && s->used <= s->file_bytes / 2 && log_bytes(l) > LOG_LEAST)
        postpone_next(l, s);
    return is_too_large(l, rest->contents);
}

/** Notes that an open store has become idle, and starts a flush if its log is too large. Returns
 *  whether the log should shrink without a flush. */
static bool come_to_rest(kvi_lsm *l, uint64_t flushed_seq)
{
    bool large, shrinks;

    kvi_os_mutex_lock(&l->write_lock);
    large = begin_rest(l);
    if (large && kvi_memtable_claimed(l->active) > 0 && l->imm_count == 0 &&
        atomic_load(&l->level0_count) < l->shape.level0_stall)
        (void)!kvi_lsm_rotate(l, 0); /* on failure, the log just keeps its size */
    shrinks = large && can_shrink(l, flushed_seq);
    kvi_os_mutex_unlock(&l->write_lock);
    return shrinks;
}

uint64_t kvi_lsm_log_rest(kvi_lsm *l, uint64_t idle_ns)
{
    uint64_t flushes = atomic_load(&l->stats.flushes), flushed_seq = atomic_load(&l->flushed_seq);
    bool due, shrinks, spare, preparing;

    kvi_os_mutex_lock(&l->write_lock);
    note_tables(l);
    due = l->log_rest.due;
    shrinks = flushes > l->log_rest.flushes && can_shrink(l, flushed_seq);
    spare = l->spare_count > 0;
    preparing = l->preparing;
    kvi_os_mutex_unlock(&l->write_lock);
    if (!due && !shrinks && !spare)
        return KVI_OS_STEP_NONE;
    if (idle_ns < REST_NS)
        return REST_NS - idle_ns;
    if (preparing)
        return REST_NS;
    l->log_rest.flushes = flushes;
    if ((due && come_to_rest(l, flushed_seq)) || shrinks)
        shrink_flushed(l, flushed_seq);
    (void)kvi_lsm_segments_trim(l, 0);
    return KVI_OS_STEP_NONE;
}

bool kvi_lsm_log_rest_for_close(kvi_lsm *l)
{
    uint64_t flushed_seq = atomic_load(&l->flushed_seq);
    bool wrote = atomic_load(&l->stats.log_bytes) > 0 || atomic_load(&l->stats.flushes) > 0;
    bool large, flushed;

    if (!l->room.followed || !l->log || !wrote) /* a session that only reads changes nothing */
        return false;
    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_segment_spare_ready(l);
    l->log_rest.closing = large = begin_rest(l);
    flushed = is_last(l, flushed_seq);
    kvi_os_mutex_unlock(&l->write_lock);
    if (large && flushed)
        shrink_flushed(l, flushed_seq);
    return large && !flushed;
}

/* --- on a full disk ----------------------------------------------------------------------- */

static bool is_oversized(const kvi_lsm *l, const kvi_lsm_segment *s)
{
    return s && s->file_bytes > 2 * (uint64_t)l->shape.segment_bytes;
}

void kvi_lsm_log_press(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (is_oversized(l, l->ready))
        postpone_next(l, kvi_lsm_segment_newest(l));
    l->log_rest.pressed = true;
    kvi_lsm_task_request(&l->clean_task);
}

void kvi_lsm_log_yield(kvi_lsm *l)
{
    uint64_t flushed_seq = atomic_load(&l->flushed_seq);
    bool pressed, shrinks;

    if (!atomic_load(&l->room.tight))
        return;
    kvi_os_mutex_lock(&l->write_lock);
    pressed = l->log_rest.pressed;
    l->log_rest.pressed = false;
    shrinks = pressed && is_oversized(l, kvi_lsm_segment_newest(l)) && can_shrink(l, flushed_seq);
    kvi_os_mutex_unlock(&l->write_lock);
    if (shrinks)
        shrink_flushed(l, flushed_seq);
    if (pressed)
        (void)kvi_lsm_segments_trim(l, 0);
}
