/*
 * Deciding which entries to keep; see retention.h.
 */
#include "engine/lsm/policy/retention.h"

#include "engine/lsm/engine.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

/** Lowers each snapshot's time to the earliest time among that snapshot and the following ones. The
 *  times need not ascend with the sequences: a snapshot of kvi_lsm_snapshot_take_at() may have a
 *  later time than a snapshot with a higher sequence. */
static void lower_times(kvi_buf *times)
{
    int64_t earliest = INT64_MAX, ms;

    for (size_t at = times->len; at > 0; at -= sizeof ms) {
        memcpy(&ms, times->data + at - sizeof ms, sizeof ms);
        earliest = ms < earliest ? ms : earliest;
        memcpy(times->data + at - sizeof ms, &earliest, sizeof ms);
    }
}

int kvi_lsm_retention_init(kvi_lsm_retention *s, kvi_lsm *l, kvi_lsm_has_older_fn *beneath,
                           void *user)
{
    uint64_t newest;
    int r = KV_OK;

    kvi_buf_init(&s->snapshots, l->mem);
    kvi_buf_init(&s->key, l->mem);
    kvi_buf_init(&s->times, l->mem);
    /* Read before the snapshots, so a snapshot that is missed below has a later time. */
    s->now_ms = kvi_lsm_now_ms(l);
    s->kept_from = UINT64_MAX;
    s->beneath = beneath;
    s->user = user;
    s->any = false;
    s->newer = 0;
    s->ranges = NULL;
    memset(s->places, 0, sizeof s->places);

    kvi_os_mutex_lock(&l->snapshot_lock);
    KVI_LIST_EACH(n, &l->snapshots) {
        const kvi_lsm_snapshot *snap = KVI_CONTAINER_OF(n, kvi_lsm_snapshot, link);

        if (snap->keeps_newer)
            s->kept_from = kvi_min_u64(s->kept_from, snap->seq);
        r = kvi_buf_append(&s->snapshots, &snap->seq, sizeof snap->seq);
        if (r == KV_OK)
            r = kvi_buf_append(&s->times, &snap->now_ms, sizeof snap->now_ms);
        if (r < 0)
            break;
    }
    newest = atomic_load(&l->published);
    kvi_os_mutex_unlock(&l->snapshot_lock);
    lower_times(&s->times);
    return r < 0 ? r : kvi_buf_append(&s->snapshots, &newest, sizeof newest);
}

void kvi_lsm_retention_deinit(kvi_lsm_retention *s)
{
    kvi_buf_deinit(&s->snapshots);
    kvi_buf_deinit(&s->times);
    kvi_buf_deinit(&s->key);
}

static uint64_t snapshot_at(const kvi_lsm_retention *s, size_t i)
{
    uint64_t seq;

    memcpy(&seq, s->snapshots.data + i * sizeof seq, sizeof seq);
    return seq;
}

/** Returns the index of the oldest snapshot at or above seq, or else that of the newest. */
static size_t find_first(const kvi_lsm_retention *s, uint64_t seq)
{
    size_t low = 0, high = s->snapshots.len / sizeof seq - 1;

    while (low < high) {
        size_t mid = low + (high - low) / 2;

        if (snapshot_at(s, mid) >= seq)
            high = mid;
        else
            low = mid + 1;
    }
    return low;
}

static uint64_t first_seeing(const kvi_lsm_retention *s, uint64_t seq)
{
    uint64_t first = snapshot_at(s, find_first(s, seq));

    return KVI_UNLIKELY(seq >= s->kept_from) ? kvi_min_u64(seq, first) : first;
}

int64_t kvi_lsm_retention_time(const kvi_lsm_retention *s, uint64_t seq)
{
    int64_t ms = s->now_ms;
    size_t at = s->times.len > 0 ? find_first(s, seq) * sizeof ms : 0;

    if (at < s->times.len)
        memcpy(&ms, s->times.data + at, sizeof ms);
    return ms;
}

bool kvi_lsm_retention_has_snapshot(const kvi_lsm_retention *s, uint64_t seq, uint64_t newer)
{
    return first_seeing(s, seq) < newer;
}

uint64_t kvi_lsm_retention_first_reader(const kvi_lsm_retention *s, uint64_t seq)
{
    return first_seeing(s, seq);
}

uint64_t kvi_lsm_retention_cleared_seq(const kvi_lsm_retention *s, uint64_t seq_min)
{
    /* The result is capped at the oldest snapshot that sees the table. That snapshot may still see
     * entries that newer range tombstones hide, so those entries were kept. */
    return s->ranges ? kvi_min_u64(first_seeing(s, seq_min), kvi_range_tombstones_last(s->ranges))
                     : 0;
}

/** Returns the sequence of the oldest range tombstone that hides the entry, or
 *  KVI_RANGE_TOMBSTONE_NONE. */
static uint64_t next_range(kvi_lsm_retention *s, kvi_slice key, uint64_t seq)
{
    uint64_t next = KVI_RANGE_TOMBSTONE_NONE;
    uint32_t *place = s->places;

    for (const kvi_range_tombstones *run = s->ranges; run; run = run->older, place++) {
        *place = kvi_range_tombstones_fragment(run, key, *place);
        next = kvi_min_u64(next, kvi_range_tombstones_next(run, *place, seq));
    }
    return next;
}

static bool deletes(const kvi_lsm_retention *s, uint64_t tag, kvi_slice value)
{
    if (kvi_tag_kind(tag) == KVI_KIND_DELETE)
        return true;
    return kvi_tag_kind(tag) == KVI_KIND_PUT_EXPIRING && value.len >= KVI_EXPIRES_LEN &&
           (int64_t)kvi_get_u64(value.data) <= kvi_lsm_retention_time(s, kvi_tag_seq(tag));
}

int kvi_lsm_retention_check(kvi_lsm_retention *s, kvi_slice key, uint64_t *tag, kvi_slice *value,
                            bool *keep)
{
    uint64_t seq = kvi_tag_seq(*tag), newer;
    int r, order = s->any ? kvi_slice_cmp(kvi_buf_slice(&s->key), key) : -1;
    bool same = order == 0, hidden;

    if (KVI_UNLIKELY(order > 0 || (same && seq >= s->newer)))
        return kvi_error_set(KV_ECORRUPT, "the entries of a table are out of order");
    newer = kvi_min_u64(same ? s->newer : UINT64_MAX, next_range(s, key, seq));
    hidden = newer != UINT64_MAX && !kvi_lsm_retention_has_snapshot(s, seq, newer);
    if (!same) {
        r = kvi_buf_set(&s->key, key.data, key.len);
        if (r < 0)
            return r;
    }
    s->any = true;
    s->newer = seq;
    *keep = !hidden;
    if (hidden || !deletes(s, *tag, *value))
        return KV_OK;
    /* A delete can be dropped only if no snapshot is older than it, and no deeper table may have
     * its key. Otherwise the delete is needed to hide an older entry that is kept. */
    if (seq <= snapshot_at(s, 0) && !s->beneath(s->user, key)) {
        *keep = false;
        return KV_OK;
    }
    *tag = kvi_tag(seq, KVI_KIND_DELETE);
    *value = kvi_slice_of(NULL, 0);
    return KV_OK;
}
