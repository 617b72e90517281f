/*
 * Reclaims the disk space of deleted ranges, and removes range tombstones that are no longer
 * needed. Runs in the compaction task, between compactions.
 *
 * - A table with no entry that any reader can see is removed without being read.
 * - Other tables lose their hidden entries in their next compaction (policy.h). Such a table is
 *   then *cleared*: no tombstone with a sequence up to its kvi_version_file.cleared_seq hides any
 *   of its entries.
 * - A tombstone is removed when no table has entries that it may hide: each table that overlaps its
 *   range is newer than the tombstone, or was cleared up to the tombstone's sequence. A tombstone
 *   is also removed when a newer tombstone covers its range and no snapshot is between the two.
 *   Data that is not in tables yet is newer than the tombstones that were flushed.
 * - A memtable with tombstones that hide whole tables is flushed, even if it is not full, so that
 *   the tables can be removed.
 *
 * Data that a snapshot still sees is kept until the snapshot is dropped, and so are the tombstones
 * over that data. Snapshots can keep any number of tombstones, so these are checked only each time
 * that their number has doubled.
 */
#include "engine/lsm/background/background.h"
#include "engine/lsm/policy/retention.h"
#include "system/base/check.h"

/* While the store has at most this many times as many range tombstones as one memtable may hold,
 * each pass checks all of them. */
#define FEW_MEMTABLES 4u

/* The range tombstones and the snapshots, which together decide whether entries are hidden. */
typedef struct hiding {
    kvi_lsm *l;
    const kvi_range_tombstones *set;
    const kvi_lsm_retention *readers;
} hiding;

/* Returns the sequence of the oldest range tombstone above seq in the fragment `place` of a run
 * (memtable/range_tombstones.h). Returns KVI_RANGE_TOMBSTONE_NONE if there is none, or if a
 * snapshot older than the tombstone can see entries of f. */
static uint64_t hidden_by(const hiding *h, const kvi_range_tombstones *run, uint32_t place,
                          const kvi_version_file *f, uint64_t seq)
{
    uint64_t by = kvi_range_tombstones_next(run, place, seq);

    kvi_lsm_count(&h->l->stats.range_checks, 1);
    return kvi_lsm_retention_has_snapshot(h->readers, f->seq_min, by) ? KVI_RANGE_TOMBSTONE_NONE
                                                                      : by;
}

/* Returns whether tombstones hide all entries of the table from all readers. */
static bool is_hidden(const hiding *h, const kvi_version_file *f)
{
    const kvi_range_tombstones *run = h->set;
    kvi_slice key = f->smallest; /* all entries below this key are known to be hidden */

    while (run && kvi_range_tombstones_last(run) > f->seq_max) {
        uint32_t place = kvi_range_tombstones_fragment(run, key, 0);

        if (hidden_by(h, run, place, f, f->seq_max) == KVI_RANGE_TOMBSTONE_NONE) {
            run = run->older;
            continue;
        }
        key = run->edges[place];
        if (kvi_slice_cmp(key, f->largest) > 0)
            return true;
        run = h->set;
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

/* Finds the next file, from (*level, *at) on, whose entries are all hidden by range tombstones.
 * Returns false if there is none. */
static bool find_hidden(const kvi_version *v, const hiding *h, uint32_t *level, uint32_t *at)
{
    kvi_slice from = h->set->edges[0], to = from;

    for (const kvi_range_tombstones *run = h->set; run; run = run->older) {
        if (kvi_slice_cmp(run->edges[0], from) < 0)
            from = run->edges[0];
        if (kvi_slice_cmp(run->edges[run->edge_count - 1], to) > 0)
            to = run->edges[run->edge_count - 1];
    }
    for (; *level < KVI_LSM_LEVELS; ++*level, *at = 0) {
        uint32_t first, end;

        files_between(v, *level, from, to, &first, &end);
        if (*at < first)
            *at = first;
        for (; *at < end; ++*at)
            if (is_hidden(h, v->level[*level].files[*at]))
                return true;
    }
    return false;
}

/* --- removing tables and tombstones ------------------------------------------------------- */

typedef struct reclaim_scan {
    kvi_lsm *l;
    kvi_version *version; /* holds a reference */
    kvi_lsm_retention readers;
    hiding flushed; /* finds tables that flushed range tombstones hide; ignores the memtables */
    kvi_version_edit edit;
} reclaim_scan;

static int drop_tables(reclaim_scan *t)
{
    const kvi_version *v = t->version;
    uint32_t level = 0, at = 0;
    int err = KV_OK;

    for (; !err && find_hidden(v, &t->flushed, &level, &at); at++)
        err = kvi_version_edit_remove(&t->edit, level, v->level[level].files[at]->number);
    return err;
}

/* Returns whether this range tombstone may hide entries in any table that remains. */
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
                kvi_slice_cmp(f->largest, range->from) >= 0 && !is_hidden(&t->flushed, f))
                return true;
        }
    }
    return false;
}

/* Returns whether a newer tombstone covers all of `range`, and hides the same entries from every
 * reader. A snapshot between the two tombstones would still need `range`. Snapshots can keep any
 * number of tombstones, so the search is limited to tombstones that contain the first key of
 * `range`. */
static bool is_covered(const reclaim_scan *t, const kvi_range_tombstone *range)
{
    const kvi_range_tombstones *s = t->version->ranges;

    for (const kvi_range_tombstones *run = s; run; run = run->older) {
        uint32_t place = kvi_range_tombstones_fragment(run, range->from, 0);
        uint64_t newer = kvi_range_tombstones_next(run, place, range->seq);

        for (; !kvi_lsm_retention_has_snapshot(&t->readers, range->seq, newer);
             newer = kvi_range_tombstones_next(run, place, newer)) {
            uint32_t at = kvi_range_tombstones_upto(run, newer) - 1;

            if (kvi_slice_cmp(range->to, kvi_range_tombstones_at(run, at)->to) <= 0)
                return true;
        }
    }
    return false;
}

/* Returns how many of the oldest range tombstones to check now. */
static uint32_t count_due(reclaim_scan *t)
{
    const kvi_range_tombstones *s = t->version->ranges;
    uint32_t count = kvi_range_tombstones_count(s), *checked = &t->l->ranges_checked;
    bool many = count > FEW_MEMTABLES * t->l->shape.ranges_memtable;

    /* If there are many range tombstones, check them only after the version has changed. The
     * compaction task also runs for each timer and whenever a snapshot ends, which would be too
     * often. */
    if (many && t->version->edits < t->l->ranges_check_edits && t->edit.remove_count == 0)
        return 0;
    if (count < *checked)
        *checked = count;
    if (many && count / 2 < *checked)
        return kvi_range_tombstones_upto(s, kvi_lsm_retention_first_reader(&t->readers, 0));
    *checked = count;
    return count;
}

static int drop_ranges(reclaim_scan *t)
{
    uint32_t due = count_due(t);
    int err = KV_OK;

    kvi_lsm_count(&t->l->stats.range_checks, due);
    for (uint32_t i = 0; i < due && !err; i++) {
        const kvi_range_tombstone *range = kvi_range_tombstones_at(t->version->ranges, i);

        if (is_covered(t, range) || !is_needed(t, range))
            err = kvi_range_tombstone_edit_remove(&t->edit.ranges, range->seq);
    }
    return err;
}

/* Flushes the active memtable if its tombstones hide whole tables. */
static void flush_for_ranges(reclaim_scan *t)
{
    kvi_lsm *l = t->l;
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    const kvi_lsm_view *view = atomic_load(&l->view);
    const hiding active = {l, kvi_memtable_ranges(view->mem), &t->readers};
    uint32_t level = 0, at = 0;
    bool worth = active.set && find_hidden(t->version, &active, &level, &at);

    if (worth && !kvi_lsm_is_broken(l)) {
        kvi_os_mutex_lock(&l->write_lock);
        if (l->active == view->mem && l->imm_count < KVI_LSM_IMM_MAX)
            /* An error is harmless: without memory for a new memtable, the flush only happens
             * later, when this memtable is full. */
            (void)!kvi_lsm_rotate(l, 0);
        kvi_os_mutex_unlock(&l->write_lock);
    }
    kvi_epoch_leave(l->epoch, section);
}

int kvi_lsm_ranges_reclaim(kvi_lsm *l)
{
    reclaim_scan t = {.l = l};
    int err;

    if (!atomic_load(&l->ranged))
        return KV_OK;
    t.version = kvi_lsm_version_current(l);
    t.flushed = (hiding){l, t.version->ranges, &t.readers};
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
        if (!err)
            l->ranges_check_edits = t.version->edits + 1;
    }
    kvi_lsm_retention_deinit(&t.readers);
    kvi_version_edit_deinit(&t.edit);
    kvi_version_unref(t.version);
    return err;
}
