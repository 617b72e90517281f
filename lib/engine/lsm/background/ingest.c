/*
 * Ingestion; see the header for the contract.
 *
 *   begin -> (flush -> begin) -> look up the keys -> write tables -> install
 *
 * The ingested entries get the last flushed sequence number. So a flush comes first if nothing was
 * flushed yet, or if a range tombstone in a memtable would hide one of the keys. After that flush
 * the entries are at least as new as the tombstone.
 */
#include "engine/lsm/background/ingest.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/files/output.h"
#include "engine/lsm/iter/deleted_runs.h"
#include "engine/lsm/iter/iter_impl.h"
#include "engine/lsm/policy/pick.h"
#include "system/base/check.h"

#define INGEST_BYTES_MAX      ((size_t)4 << 20)
/* An ingested table has at least 1 / this of an ingestion's usual size. */
#define INGEST_LEAST_DIVISOR  32u
#define INGESTS_PER_S         4u /* ingestions per second, if the write rate is limited */
#define INGEST_FLUSHES_MAX    3u
/* A first and last key that total at most this many bytes are allowed in a table of any size. */
#define INGEST_BOUNDS_SHORT   512u
/* If longer than that, the two keys may take at most 1 / INGEST_BOUNDS_DIVISOR of the table's
 * bytes. */
#define INGEST_BOUNDS_DIVISOR 64u

enum phase { PHASE_BEGIN, PHASE_LOOK_UP, PHASE_WRITE, PHASE_INSTALL, PHASE_DONE };

typedef struct kvi_lsm_ingestion {
    kvi_lsm *lsm;
    /* While the ingestion runs, `taken` marks the entries that it is going to write. */
    kvi_lsm_ingest_entry *entries;
    uint32_t count;
    kvi_lsm_waiter *waiter;
    enum phase phase;
    uint32_t at; /* index of the next entry of this phase */
    uint64_t seq;

    kvi_lsm_waiter flush;
    _Atomic bool flushing;
    unsigned flushes;

    kvi_lsm_view *view; /* holds a reference while keys are looked up */
    kvi_cursor *stored; /* cursor over all entries of `view` */

    kvi_lsm_output output;
    uint32_t table_end; /* index of the first entry that does not go into the open output table */
    uint32_t level;     /* level of the table being written */
    kvi_version_edit edit;
} ingestion;

kvi_lsm_ingest_sizes kvi_lsm_ingest_sizes_of(const kvi_lsm *l)
{
    size_t usual = kvi_min_size(l->shape.memtable_bytes / 2, INGEST_BYTES_MAX);
    kvi_lsm_ingest_sizes s = {usual / INGEST_LEAST_DIVISOR + 1, usual};

    /* Keeps ingestions short, because the caller delays writes of these keys meanwhile. */
    if (l->rate_limit.rate > 0)
        s.usual = (size_t)kvi_min_u64(usual, l->rate_limit.rate / INGESTS_PER_S + 1);
    return s;
}

static uint64_t entry_size(const kvi_lsm_ingest_entry *e)
{
    return e->key.len + e->value.len;
}

int kvi_lsm_ingest(kvi_lsm *l, kvi_lsm_ingest_entry *entries, uint32_t count,
                   kvi_lsm_waiter *waiter)
{
    ingestion *g, *other;

    KVI_ASSERT(count > 0);
    for (uint32_t i = 0; i < count; i++)
        entries[i].taken = false;
    if (l->read_only)
        return kvi_error_set(KV_ENOTSUP, "cannot ingest entries: the store is open read-only");
    g = kvi_mem_zalloc(l->mem, 1, sizeof *g);
    if (!g)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an ingestion");
    g->lsm = l;
    g->entries = entries;
    g->count = count;
    g->waiter = waiter;
    kvi_version_edit_init(&g->edit, l->mem);
    other = atomic_exchange(&l->ingestion, g);
    KVI_ASSERT(!other);
    kvi_lsm_task_request(&l->compact_task);
    return KV_OK;
}

static void end_look_up(ingestion *g)
{
    if (g->stored)
        g->stored->ops->close(g->stored);
    if (g->view)
        kvi_lsm_view_unref(g->view);
    g->stored = NULL;
    g->view = NULL;
}

/* Resumes the ingestion. The result is ignored, because the next step checks whether the flush has
 * helped. */
static void flush_ended(kvi_lsm_waiter *self, int result)
{
    ingestion *g = KVI_CONTAINER_OF(self, ingestion, flush);
    kvi_lsm *l = g->lsm;

    (void)result;
    atomic_store(&g->flushing, false);
    kvi_lsm_task_request(&l->compact_task);
}

static int flush_first(ingestion *g)
{
    int r;

    end_look_up(g);
    g->flushes++;
    kvi_list_init(&g->flush.link);
    g->flush.wake = flush_ended;
    atomic_store(&g->flushing, true);
    r = kvi_lsm_flush(g->lsm, &g->flush);
    if (r == KVI_PENDING)
        return KV_OK;
    atomic_store(&g->flushing, false);
    return r;
}

/* Checks that the free disk space, minus the reserved space, is at least twice the size of the
 * entries to ingest. The factor is needed because the reserved space grows with the tables. */
static int check_space(const ingestion *g)
{
    kvi_lsm_disk_space *space = &g->lsm->disk_space;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < g->count; i++)
        bytes += entry_size(&g->entries[i]);
    kvi_lsm_disk_space_measure(g->lsm);
    if (atomic_load(&space->left) >= atomic_load(&space->reserve) + 2 * bytes)
        return KV_OK;
    return kvi_error_set(KV_ENOSPC, "cannot ingest %llu bytes: disk space is low",
                         (unsigned long long)bytes);
}

/* Sets `taken` for each entry that no range tombstone would hide. Returns whether all entries are
 * taken. */
static bool choose_visible(ingestion *g)
{
    kvi_lsm_range_filter ranges;
    bool all = true;

    kvi_lsm_range_filter_init(&ranges, g->lsm, g->view, KVI_SEQ_MAX);
    for (uint32_t i = 0; i < g->count; i++) {
        kvi_lsm_ingest_entry *e = &g->entries[i];

        e->taken = g->seq > 0 && !kvi_lsm_range_filter_hides(&ranges, e->key, g->seq);
        all = all && e->taken;
    }
    kvi_lsm_range_filter_deinit(&ranges);
    return all;
}

static int begin_look_up(ingestion *g)
{
    kvi_lsm *l = g->lsm;
    const kvi_lsm_bounds bounds = {.from = g->entries[0].key};
    const kvi_lsm_range_filter nothing_hidden = {.count = 0};
    kvi_lsm_iter_source source = {.how = KVI_SST_BYPASS_CACHE};
    int r = kvi_lsm_check_broken(l);

    if (r == KV_OK)
        r = check_space(g);
    if (r < 0)
        return r;
    kvi_os_mutex_lock(&l->write_lock);
    g->seq = atomic_load(&l->flushed_seq);
    g->view = atomic_load(&l->view);
    kvi_lsm_view_ref(g->view);
    kvi_os_mutex_unlock(&l->write_lock);
    if (!choose_visible(g) && g->flushes < INGEST_FLUSHES_MAX)
        return flush_first(g);
    r = kvi_lsm_iter_open_cursor(l, g->view, &bounds, &nothing_hidden, &source);
    if (r < 0)
        return r;
    g->stored = source.c;
    g->phase = PHASE_LOOK_UP;
    return g->stored->ops->seek(g->stored, bounds.from, KVI_TAG_NEWEST);
}

/* --- looking up the keys ------------------------------------------------------------------ */

/* Excludes from the ingestion each key for which the store already has an entry. The cursor moves
 * only when it is below the key to check, so a range in which the store has nothing costs one
 * seek. */
static int look_up_some(ingestion *g)
{
    uint64_t most = kvi_lsm_slice(g->lsm, UINT64_MAX), work = 0;
    kvi_cursor *c = g->stored;

    for (; g->at < g->count && c->valid && work < most; g->at++) {
        kvi_lsm_ingest_entry *e = &g->entries[g->at];

        work += e->key.len;
        if (kvi_slice_cmp(c->key, e->key) < 0) {
            int r = c->ops->seek(c, e->key, KVI_TAG_NEWEST);

            if (r < 0)
                return r;
            work += g->lsm->shape.block_bytes;
        }
        if (c->valid && kvi_slice_eq(c->key, e->key))
            e->taken = false;
    }
    if (g->at == g->count || !c->valid) {
        end_look_up(g);
        g->phase = PHASE_WRITE;
        g->at = 0;
    }
    return KV_OK;
}

/* --- writing tables ----------------------------------------------------------------------- */

/* The key range of the next table to write, and the size of its entries. */
typedef struct table_place {
    kvi_slice smallest, largest;
    uint64_t bytes;
} table_place;

/* Returns whether these entries are enough for a table. The engine keeps the first and last key of
 * each table in memory, and compaction leaves a table alone unless it overlaps another. So the
 * longer these keys are, the larger a new table must be. */
static bool is_worth_a_table(const kvi_lsm *l, const table_place *place)
{
    size_t bounds = place->smallest.len + place->largest.len;

    return place->bytes >= kvi_lsm_ingest_sizes_of(l).least &&
           (bounds <= INGEST_BOUNDS_SHORT || place->bytes / INGEST_BOUNDS_DIVISOR >= bounds);
}

/* Opens a table for the entries from g->at on, up to the next entry marked `after_gap`, or until
 * the table is full. The entry at g->at must be marked as `taken`. Does not ingest these entries if
 * they are too few, or if each level has a table that overlaps them. */
static int open_table(ingestion *g, uint32_t busy_level)
{
    kvi_lsm *l = g->lsm;
    table_place place = {.smallest = g->entries[g->at].key};
    kvi_version *v = kvi_lsm_version_current(l);
    uint32_t end = g->at;
    int r;

    do {
        if (g->entries[end].taken) {
            place.largest = g->entries[end].key;
            place.bytes += entry_size(&g->entries[end]);
        }
        end++;
    } while (end < g->count && !g->entries[end].after_gap && place.bytes < l->shape.table_bytes);
    g->table_end = end;
    g->level = kvi_lsm_pick_free_level(v, place.smallest, place.largest, busy_level);
    kvi_version_unref(v);
    if (g->level == KVI_LSM_PICK_NONE || !is_worth_a_table(l, &place)) {
        while (g->at < end)
            g->entries[g->at++].taken = false;
        return KV_OK;
    }
    r = kvi_lsm_output_open(&g->output, l, g->level);
    g->output.work = KVI_LSM_BUILDING_INGESTION;
    if (r == KV_OK)
        kvi_sst_builder_set_series(g->output.builder, &l->ingested_series);
    return r;
}

static int fill_table(ingestion *g)
{
    uint64_t most = kvi_lsm_slice(g->lsm, UINT64_MAX), work = 0;
    int r = KV_OK;

    for (; r == KV_OK && g->at < g->table_end && work < most; g->at++) {
        const kvi_lsm_ingest_entry *e = &g->entries[g->at];

        if (!e->taken)
            continue;
        work += KVI_LSM_SLICE_ENTRY + entry_size(e);
        r = kvi_lsm_output_add(&g->output, e->key, kvi_tag(g->seq, KVI_KIND_PUT), e->value);
    }
    return r;
}

static int close_table(ingestion *g)
{
    kvi_version_file *f;
    int r = kvi_lsm_output_finish(&g->output, &f);

    if (r < 0)
        return r;
    /* The table's file is deleted unless the table gets installed in a version. */
    atomic_store(&f->doomed, true);
    kvi_lsm_count(&g->lsm->stats.flush_bytes, f->size);
    return kvi_version_edit_add(&g->edit, g->level, f);
}

static int write_some(ingestion *g, uint32_t busy_level)
{
    if (g->output.lsm)
        return g->at < g->table_end ? fill_table(g) : close_table(g);
    while (g->at < g->count && !g->entries[g->at].taken)
        g->at++;
    if (g->at < g->count)
        return open_table(g, busy_level);
    g->phase = g->edit.add_count > 0 ? PHASE_INSTALL : PHASE_DONE;
    return KV_OK;
}

static int install_tables(ingestion *g)
{
    kvi_lsm *l = g->lsm;
    int r = kvi_lsm_dir_sync_added(l, &g->edit);

    if (r < 0)
        return r;
    kvi_lsm_deleted_runs_suspend(l);
    r = kvi_lsm_install(l, &g->edit, false);
    kvi_lsm_deleted_runs_resume(l);
    g->phase = PHASE_DONE;
    return r;
}

static void end_ingestion(ingestion *g, int result)
{
    kvi_lsm *l = g->lsm;
    kvi_lsm_waiter *waiter = g->waiter;

    for (uint32_t i = 0; result < 0 && i < g->count; i++)
        g->entries[i].taken = false;
    end_look_up(g);
    kvi_lsm_output_abandon(&g->output);
    kvi_version_edit_deinit(&g->edit);
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_INGESTION], 0);
    kvi_lsm_disk_space_measure(l);
    atomic_store(&l->ingestion, NULL);
    kvi_mem_free(l->mem, g);
    waiter->wake(waiter, result);
}

bool kvi_lsm_ingest_step(kvi_lsm *l, uint32_t busy_level)
{
    ingestion *g = atomic_load(&l->ingestion);
    int r;

    if (!g || atomic_load(&g->flushing))
        return false;
    if (g->phase == PHASE_BEGIN)
        r = begin_look_up(g);
    else if (g->phase == PHASE_LOOK_UP)
        r = look_up_some(g);
    else if (g->phase == PHASE_WRITE)
        r = write_some(g, busy_level);
    else
        r = install_tables(g);
    if (r < 0 || g->phase == PHASE_DONE)
        end_ingestion(g, r);
    return true;
}
