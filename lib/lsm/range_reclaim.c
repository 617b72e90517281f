/*
 * Reclaims the disk space of deleted ranges, and removes range tombstones that are no longer
 * needed. Runs in the compaction task, between compactions.
 *
 * - A table with no entry that any reader can see is removed without being read.
 * - A table that may have some hidden entries is rewritten within its level without them. A table
 *   of level 0 is compacted with the others there. Then the table has no entry that a tombstone up
 *   to kvi_version_file.cleared_seq hides, so it is not rewritten again for one of these.
 * - A tombstone is removed when no table has entries that it may hide: each table that overlaps its
 *   range is newer, or was cleared up to it. It is also removed when a newer tombstone covers its
 *   range and no snapshot is between the two. Data that is not in tables yet is newer than the
 *   tombstones that were flushed.
 * - A memtable with tombstones that hide whole tables is flushed, even if it is not full, so that
 *   the tables can be removed.
 *
 * Data that a snapshot still sees is kept until the snapshot is dropped, and so are its tombstones.
 */
#include "base/check.h"
#include "lsm/engine.h"
#include "lsm/pick.h"
#include "lsm/retention.h"

/* --- hidden entries ----------------------------------------------------------------------- */

/* The fragments (memtable/range_tombstones.h) that a table overlaps. */
typedef struct reach {
    uint32_t first, last;
} reach;

static reach reach_of(const kvi_range_tombstones *s, const kvi_version_file *f)
{
    uint32_t first = kvi_range_tombstones_fragment(s, f->smallest, 0);

    return (reach){first, kvi_range_tombstones_fragment(s, f->largest, first)};
}

/* Returns whether tombstones hide all entries of the table from all readers. */
static bool is_hidden(const kvi_range_tombstones *s, const kvi_lsm_retention *readers,
                      const kvi_version_file *f)
{
    reach r;

    if (!s || kvi_range_tombstones_last(s) <= f->seq_max)
        return false;
    r = reach_of(s, f);
    for (uint32_t place = r.first; place <= r.last; place++) {
        uint64_t by = kvi_range_tombstones_next(s, place, f->seq_max);

        if (by == KVI_RANGE_TOMBSTONE_NONE ||
            kvi_lsm_retention_has_snapshot(readers, f->seq_min, by))
            return false;
    }
    return true;
}

/* Returns whether the table may have entries that a tombstone hides from all readers. A rewrite
 * removes them. */
static bool has_hidden(const kvi_range_tombstones *s, const kvi_lsm_retention *readers,
                       const kvi_version_file *f)
{
    uint64_t clear = kvi_max_u64(f->seq_min, f->cleared_seq);
    reach r;

    if (kvi_range_tombstones_last(s) <= clear)
        return false;
    r = reach_of(s, f);
    for (uint32_t place = r.first; place <= r.last; place++) {
        uint64_t by = kvi_range_tombstones_next(s, place, clear);

        if (by != KVI_RANGE_TOMBSTONE_NONE &&
            !kvi_lsm_retention_has_snapshot(readers, f->seq_min, by))
            return true;
    }
    return false;
}

/* Finds the files of a level that may overlap the keys from <= key < to. */
static void files_between(const kvi_version *v, uint32_t level, kvi_slice from, kvi_slice to,
                          uint32_t *first, uint32_t *end)
{
    *first = 0;
    *end = v->level[level].count;
    if (level == 0)
        return;
    *first = kvi_version_find(v, level, from);
    *end = kvi_version_find(v, level, to);
    if (*end < v->level[level].count &&
        kvi_slice_cmp(v->level[level].files[*end]->smallest, to) < 0)
        ++*end;
}

typedef bool file_test(const kvi_range_tombstones *s, const kvi_lsm_retention *readers,
                       const kvi_version_file *f);

/* Finds the next file, from (*level, *at) on, that overlaps the range of s and passes test. Returns
 * false if there is none. */
static bool find_file(const kvi_version *v, const kvi_range_tombstones *s,
                      const kvi_lsm_retention *readers, file_test *test, uint32_t *level,
                      uint32_t *at)
{
    for (; *level < KVI_LSM_LEVELS; ++*level, *at = 0) {
        uint32_t first, end;

        files_between(v, *level, s->edges[0], s->edges[s->edge_count - 1], &first, &end);
        if (*at < first)
            *at = first;
        for (; *at < end; ++*at)
            if (test(s, readers, v->level[*level].files[*at]))
                return true;
    }
    return false;
}

/* --- removing tables and tombstones ------------------------------------------------------- */

typedef struct reclaim_scan {
    kvi_lsm *l;
    kvi_version *version; /* referenced */
    kvi_lsm_retention readers;
    kvi_version_edit edit;
} reclaim_scan;

static int drop_tables(reclaim_scan *t)
{
    const kvi_version *v = t->version;
    uint32_t level = 0, at = 0;
    int err = KV_OK;

    for (; !err && find_file(v, v->ranges, &t->readers, is_hidden, &level, &at); at++)
        err = kvi_version_edit_remove(&t->edit, level, v->level[level].files[at]->number);
    return err;
}

/* Returns whether a table that is kept may have entries that this tombstone hides. */
static bool is_needed(const reclaim_scan *t, const kvi_range_tombstone *range)
{
    const kvi_version *v = t->version;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        uint32_t first, end;

        files_between(v, level, range->from, range->to, &first, &end);
        for (uint32_t i = first; i < end; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            if (kvi_max_u64(f->seq_min, f->cleared_seq) < range->seq &&
                kvi_slice_cmp(f->smallest, range->to) < 0 &&
                kvi_slice_cmp(f->largest, range->from) >= 0 &&
                !is_hidden(v->ranges, &t->readers, f))
                return true;
        }
    }
    return false;
}

/* Returns the tombstone of the set that has this sequence. */
static const kvi_range_tombstone *range_at(const kvi_range_tombstones *s, uint64_t seq)
{
    uint32_t low = 0, high = s->count - 1;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (s->list[middle]->seq < seq)
            low = middle + 1;
        else
            high = middle;
    }
    KVI_ASSERT(s->list[low]->seq == seq);
    return s->list[low];
}

/* Returns whether a newer tombstone covers the range of this one, and hides its entries from every
 * reader. A snapshot between the two would still need this one. Snapshots can keep any number of
 * tombstones, so this looks only at those that contain the beginning of the range. */
static bool is_covered(const reclaim_scan *t, uint32_t i)
{
    const kvi_range_tombstones *s = t->version->ranges;
    const kvi_range_tombstone *range = s->list[i];
    uint32_t place = kvi_range_tombstones_fragment(s, range->from, 0);

    for (uint64_t newer = kvi_range_tombstones_next(s, place, range->seq);
         newer != KVI_RANGE_TOMBSTONE_NONE; newer = kvi_range_tombstones_next(s, place, newer)) {
        if (kvi_lsm_retention_has_snapshot(&t->readers, range->seq, newer))
            return false;
        if (kvi_slice_cmp(range->to, range_at(s, newer)->to) <= 0)
            return true;
    }
    return false;
}

static int drop_ranges(reclaim_scan *t)
{
    const kvi_range_tombstones *s = t->version->ranges;
    int err = KV_OK;

    for (uint32_t i = 0; i < s->count && !err; i++)
        if (is_covered(t, i) || !is_needed(t, s->list[i]))
            err = kvi_range_tombstone_edit_remove(&t->edit.ranges, s->list[i]->seq);
    return err;
}

/* Flushes the active memtable if its tombstones hide whole tables. */
static void flush_for_ranges(reclaim_scan *t)
{
    kvi_lsm *l = t->l;
    kvi_epoch_guard guard = kvi_epoch_enter(l->epoch);
    const kvi_lsm_view *view = atomic_load(&l->view);
    const kvi_range_tombstones *s = kvi_memtable_ranges(view->mem);
    uint32_t level = 0, at = 0;
    bool worth = s && find_file(t->version, s, &t->readers, is_hidden, &level, &at);

    if (worth && !kvi_lsm_is_broken(l)) {
        kvi_os_mutex_lock(&l->write_lock);
        if (l->active == view->mem && l->imm_count < KVI_LSM_IMM_MAX)
            /* Without memory for that, the flush waits until the memtable is full. */
            (void)!kvi_lsm_rotate(l, 0);
        kvi_os_mutex_unlock(&l->write_lock);
    }
    kvi_epoch_leave(l->epoch, guard);
}

int kvi_lsm_ranges_reclaim(kvi_lsm *l)
{
    reclaim_scan t = {.l = l};
    int err;

    if (!atomic_load(&l->ranged))
        return KV_OK;
    t.version = kvi_lsm_version_current(l);
    kvi_version_edit_init(&t.edit, l->mem);
    err = kvi_lsm_retention_init(&t.readers, l, NULL, NULL);
    if (!err)
        flush_for_ranges(&t);
    if (!err && t.version->ranges) {
        err = drop_tables(&t);
        if (!err)
            err = drop_ranges(&t);
        if (!err && (t.edit.remove_count > 0 || t.edit.ranges.removed.len > 0))
            err = kvi_lsm_install(l, &t.edit, false);
    }
    kvi_lsm_retention_deinit(&t.readers);
    kvi_version_edit_deinit(&t.edit);
    kvi_version_unref(t.version);
    return err;
}

/* --- picking a table ---------------------------------------------------------------------- */

void kvi_lsm_ranges_pick(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *retention,
                         uint64_t left, kvi_lsm_pick *pick)
{
    uint32_t count = kvi_range_tombstones_count(v->ranges), level = 0, at = 0;
    bool wanted = count > 0 && (pick->level == KVI_LSM_PICK_NONE || count >= KVI_LSM_RANGES_URGENT);
    bool found = false, past;

    for (; wanted && !found && find_file(v, v->ranges, retention, has_hidden, &level, &at); at++) {
        kvi_lsm_pick rewrite;

        kvi_lsm_pick_rewrite(v, level, at, &rewrite);
        found = rewrite.level != KVI_LSM_PICK_NONE &&
                (level == 0 || kvi_lsm_pick_bytes(&rewrite) <= left);
        if (found)
            *pick = rewrite;
    }
    past = found && count >= KVI_LSM_RANGES_STALL;
    if (atomic_exchange(&l->ranges_overdue, past) && !past)
        /* The remaining tombstones may be needed until snapshots end. Writers do not wait for
         * that. */
        kvi_lsm_unstall(l);
}
