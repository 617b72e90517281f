/*
 * Flush: writes the oldest immutable memtable to a table of level 0. Afterwards its part of the log
 * is no longer needed.
 *
 * 1. A memtable is flushed once everything in it is readable: then no writer is inserting into it.
 * 2. Memtables are flushed one at a time, oldest first, so there are no gaps below `flushed_seq`.
 * 3. A failed flush changes nothing. Stalled writers are told, and the next writer that needs space
 *    triggers a retry.
 * 4. If the executor asks for slices (os/executor.h), a flush takes many runs of its task.
 * 5. If tables have been read, the new blocks also go into the block cache, while the budget has
 *    free space. A store that is only written to spends neither time nor memory on that.
 * 6. Compression must not slow down a burst of writes. So compression pauses while writers wait for
 *    the flush, or are about to. On a slow disk compression goes on, because writing fewer bytes
 *    saves time there.
 */
#include "engine/lsm/background/background.h"
#include "engine/lsm/background/overwrites.h"
#include "engine/lsm/files/output.h"
#include "engine/lsm/policy/retention.h"
#include "engine/lsm/space/refusal.h"
#include "engine/lsm/write/admission.h"
#include "system/base/check.h"
#include "system/base/hash.h"

/* Bytes flushed between two checks of whether writers are waiting for the flush. */
#define PACE_BYTES     (64u << 10)
/* A burst of writes counts as continuing if writers had to wait for the previous flush, and write
 * at least a memtable's size divided by this number during the present flush. */
#define BURST_PART     4u
/* A flush never pauses compression for entries smaller than this many bytes, because compression
 * keeps up with puts of such entries. */
#define SMALL_ENTRY    64u
/* A disk is slow if it writes fewer than this many bytes per second. On a slow disk, the fastest
 * compression takes less time than writing the bytes that it saves. */
#define SLOW_DISK_RATE (128u << 20)

static bool overlaps_any_level(const kvi_version *v, kvi_slice smallest, kvi_slice largest)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        if (kvi_version_overlaps(v, level, smallest, largest))
            return true;
    return false;
}

static bool in_any_level(void *version, kvi_slice key)
{
    return overlaps_any_level(version, key, key);
}

/** A table of level 0 that is built from a memtable, in short steps. */
typedef struct table_build {
    kvi_cursor *input;
    kvi_lsm_retention retention;
    kvi_lsm_output output; /* opened only when the first entry has to be written */
    kvi_lsm_overwrites garbage;
    bool alone;    /* no other table overlaps this one, as when keys arrive in order */
    bool caches;   /* the table's blocks also go into the block cache */
    bool recovers; /* recovery builds the table, so the open waits for it */
    bool late;     /* writers have had to wait for this flush */
    uint64_t unpaced_entries;
    uint64_t unpaced; /* bytes of entries flushed since the last check for waiting writers */
} table_build;

/** Moves to the first entry, and sets b->alone if the new table will overlap no table of
 *  `beneath`. */
static int begin_input(table_build *b, const kvi_version *beneath)
{
    kvi_cursor *c = b->input;
    int r = c->ops->last(c);
    kvi_slice largest = c->key; /* stays valid, because it points into the memtable */

    if (r == KV_OK)
        r = c->ops->first(c);
    b->alone = r == KV_OK && c->valid && !overlaps_any_level(beneath, c->key, largest);
    return r;
}

/** Begins to build a table from m. The caller must call build_deinit(), even after a failure. */
static int build_begin(table_build *b, kvi_lsm *l, kvi_memtable *m, kvi_version *beneath)
{
    uint64_t hits, misses;
    int r;

    kvi_sst_cache_counts(l->cache, &hits, &misses);
    *b = (table_build){.caches = !l->ephemeral && misses > 0};
    r = kvi_lsm_retention_init(&b->retention, l, in_any_level, beneath);
    b->retention.ranges = kvi_memtable_ranges(m);
    if (r == KV_OK)
        r = kvi_memtable_cursor(m, l->mem, &b->input);
    return r < 0 ? r : begin_input(b, beneath);
}

/** Returns whether compression has to pause, because writers wait for the flush or soon will. */
static bool is_awaited(table_build *b, kvi_lsm *l)
{
    bool in_burst;

    if (b->unpaced < b->unpaced_entries * SMALL_ENTRY || l->throttle.disk_is_slow ||
        atomic_load(&l->disk_space.low))
        return false;
    kvi_os_mutex_lock(&l->write_lock);
    /* A stalled writer counts only if the next log segment is ready. Otherwise it probably waits
     * for that segment, not for the flush. */
    b->late |=
        l->imm_count == KVI_LSM_IMM_MAX || (!kvi_list_empty(&l->stalled) && (l->ready || !l->log));
    in_burst = l->throttle.flush_was_late &&
               kvi_memtable_claimed(l->active) > l->shape.memtable_bytes / BURST_PART;
    kvi_os_mutex_unlock(&l->write_lock);
    return b->late || in_burst;
}

static int add_entry(table_build *b, kvi_lsm *l, kvi_slice key, uint64_t tag, kvi_slice value)
{
    bool first = !b->output.lsm;
    int r = first ? kvi_lsm_output_open_flush(&b->output, l, b->alone) : KV_OK;

    if (r < 0)
        return r;
    b->unpaced += key.len + value.len;
    b->unpaced_entries++;
    if ((first || b->unpaced >= PACE_BYTES) && b->output.compression != KV_COMPRESS_NONE) {
        kvi_lsm_output_pause_compression(&b->output, b->recovers || is_awaited(b, l));
        b->unpaced = b->unpaced_entries = 0;
    }
    kvi_lsm_overwrites_sample(&b->garbage, kvi_hash64(key.data, key.len, l->sst.filter_seed));
    if (b->caches)
        kvi_sst_builder_cache_next(b->output.builder);
    return kvi_lsm_output_add(&b->output, key, tag, value);
}

/** Copies the entries that must be kept (retention.h) to the table, until the memtable ends or
 *  `most` bytes are read. */
static int build_slice(table_build *b, kvi_lsm *l, uint64_t most)
{
    kvi_cursor *c = b->input;
    uint64_t bytes = 0;
    int r = KV_OK;

    while (r == KV_OK && c->valid && bytes < most) {
        uint64_t tag = c->tag;
        kvi_slice value = c->value;
        bool keep;

        bytes += KVI_LSM_SLICE_ENTRY + c->key.len + value.len;
        r = kvi_lsm_retention_check(&b->retention, c->key, &tag, &value, &keep);
        if (r == KV_OK && keep)
            r = add_entry(b, l, c->key, tag, value);
        if (r == KV_OK)
            r = c->ops->next(c);
    }
    return r;
}

/** Completes and syncs the table. *out stays NULL if no entry was kept. */
static int build_end(table_build *b, kvi_version_file **out)
{
    kvi_version_file *f;
    int r;

    KVI_ASSERT(!b->input->valid);
    if (!b->output.lsm)
        return KV_OK;
    r = kvi_lsm_output_finish(&b->output, &f);
    if (r < 0)
        return r;
    f->cleared_seq = kvi_lsm_retention_cleared_seq(&b->retention, f->seq_min);
    *out = f;
    return KV_OK;
}

static void build_deinit(table_build *b)
{
    kvi_lsm_output_abandon(&b->output);
    if (b->input)
        b->input->ops->close(b->input);
    kvi_lsm_retention_deinit(&b->retention);
}

int kvi_lsm_build_level0(kvi_lsm *l, kvi_memtable *m, kvi_version *beneath, kvi_version_file **out)
{
    kvi_version_file *f = NULL;
    table_build b;
    int r = build_begin(&b, l, m, beneath);

    b.recovers = true;
    if (r == KV_OK)
        r = build_slice(&b, l, UINT64_MAX);
    if (r == KV_OK)
        r = build_end(&b, &f);
    if (r == KV_OK)
        *out = f;
    build_deinit(&b);
    return r;
}

/** A flush in progress. */
struct kvi_lsm_flushing {
    kvi_version *version; /* the tables that existed when the flush began; holds a reference */
    uint64_t last_seq;    /* last sequence of the memtable */
    uint64_t begin_ns;
    table_build build;
    kvi_version_edit edit;
    kvi_version_file *table; /* the new table, complete and synced, but not yet added to `edit` */
    bool built;
    bool shrunk; /* kvi_lsm_log_shrink() was called for this flush */
};

/** Returns the oldest immutable memtable that is ready to be flushed, or NULL. The memtable needs
 *  no reference: the view holds one, and only the flush removes it from the view. */
static kvi_memtable *oldest_full(kvi_lsm *l, uint64_t *last_seq, kvi_version **version)
{
    kvi_memtable *m = NULL;
    const kvi_lsm_view *v;

    kvi_os_mutex_lock(&l->write_lock);
    v = atomic_load(&l->view);
    if (l->imm_count > 0 && l->imm_last_seq[l->imm_count - 1] <= atomic_load(&l->published)) {
        m = v->imm[l->imm_count - 1];
        *last_seq = l->imm_last_seq[l->imm_count - 1];
        *version = v->version;
        kvi_version_ref(*version);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return m;
}

static void flushing_free(kvi_lsm *l, struct kvi_lsm_flushing *f)
{
    atomic_fetch_sub(&l->unfinished, 1);
    atomic_store(&l->throttle.flush_begin_ns, 0);
    build_deinit(&f->build);
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_FLUSH], 0);
    if (f->table)
        kvi_version_file_unref(f->table);
    kvi_version_edit_deinit(&f->edit);
    kvi_version_unref(f->version);
    atomic_store(&l->disk_space.flush_version, NULL);
    kvi_mem_free(l->mem, f);
    /* Request the compaction task even after a failure, because on a full disk a compaction may
     * have waited for this flush (disk_space.h, rule 8). */
    kvi_lsm_task_request(&l->compact_task);
}

/** Begins the flush of the oldest immutable memtable. Sets *out to NULL if none is ready. */
static int flushing_begin(kvi_lsm *l, struct kvi_lsm_flushing **out)
{
    struct kvi_lsm_flushing *f;
    kvi_version *version = NULL;
    uint64_t last_seq = 0;
    kvi_memtable *m = oldest_full(l, &last_seq, &version);
    int r;

    *out = NULL;
    if (!m)
        return KV_OK;
    f = kvi_mem_zalloc(l->mem, 1, sizeof *f);
    if (!f) {
        kvi_version_unref(version);
        return kvi_error_set(KV_ENOMEM, "cannot flush a memtable: cannot allocate %zu bytes",
                             sizeof *f);
    }
    atomic_fetch_add(&l->unfinished, 1);
    atomic_store(&l->disk_space.flush_version, version);
    f->version = version;
    f->last_seq = last_seq;
    f->begin_ns = kvi_os_mono_ns(l->env.clock);
    atomic_store(&l->throttle.flush_begin_ns, f->begin_ns);
    kvi_version_edit_init(&f->edit, l->mem);
    f->edit.flushed_seq = last_seq;
    r = build_begin(&f->build, l, m, version);
    if (r == KV_OK)
        r = kvi_range_tombstone_edit_add_all(&f->edit.ranges, kvi_memtable_ranges(m));
    if (r < 0) {
        flushing_free(l, f);
        return r;
    }
    *out = f;
    return KV_OK;
}

/** Adds the flushed table to the version, if the flush has produced one, and removes the memtable
 *  from the view. */
static int flushing_install(kvi_lsm *l, struct kvi_lsm_flushing *f)
{
    uint64_t size = 0;
    int r = KV_OK;

    if (f->table) {
        kvi_version_file *table = f->table;

        size = table->plain_size;
        kvi_lsm_sizes_note_flush(l, table);
        r = kvi_lsm_dir_sync(l, table->number);
        if (r < 0)
            return r;
        f->table = NULL;
        r = kvi_version_edit_add(&f->edit, 0, table);
    }
    if (r == KV_OK)
        r = kvi_lsm_install(l, &f->edit, true);
    if (r == KV_OK)
        kvi_lsm_throttle_flushed(l, kvi_os_mono_ns(l->env.clock) - f->begin_ns, size);
    return r;
}

/** Decides whether the disk is slow. `ns` is the time that finishing a table of `bytes` took, most
 *  of which is the table's sync. */
static void note_sync(kvi_lsm *l, uint64_t bytes, uint64_t ns)
{
    l->throttle.disk_is_slow =
        ns / KVI_US_NS > bytes * (KVI_SECOND_NS / KVI_US_NS) / SLOW_DISK_RATE ||
        (l->rate_limit.rate > 0 && l->rate_limit.rate < SLOW_DISK_RATE);
}

/** Does one step of the flush: writes some entries, finishes the table, shrinks the log, or
 *  installs the table. Sets *done if the flush is complete. */
static int flushing_step(kvi_lsm *l, struct kvi_lsm_flushing *f, bool *done)
{
    int r;

    *done = false;
    if (f->build.input->valid)
        return build_slice(&f->build, l, kvi_lsm_slice(l, UINT64_MAX));
    if (!f->built) {
        bool unsynced = f->last_seq > atomic_load(&l->synced_seq) && !l->ephemeral;
        uint64_t begin_ns;

        r = unsynced && f->build.output.lsm ? kvi_lsm_manifest_reserve(l) : KV_OK;
        if (r < 0)
            return r;
        begin_ns = kvi_os_mono_ns(l->env.clock);
        r = build_end(&f->build, &f->table);
        f->built = r == KV_OK;
        if (f->table) {
            l->throttle.flush_was_late = f->build.late;
            note_sync(l, f->table->size, kvi_os_mono_ns(l->env.clock) - begin_ns);
            f->table->new_keys =
                kvi_lsm_overwrites_new_keys(&f->build.garbage, l, f->version, f->table);
            kvi_lsm_count(&l->stats.flush_bytes, f->table->size);
            atomic_store(&f->table->doomed, true); /* deleted unless it gets installed */
        }
        return r;
    }
    if (!f->shrunk) {
        kvi_lsm_log_shrink(l, f->last_seq);
        f->shrunk = true;
        return KV_OK;
    }
    r = flushing_install(l, f);
    *done = r == KV_OK;
    return r;
}

/** Continues the flush in progress, or begins one. Sets *again if the flush is not complete, or if
 *  there may be another memtable. */
static int flush_some(kvi_lsm *l, bool *again)
{
    bool done = false;
    int r = KV_OK;

    *again = false;
    if (!l->flushing)
        r = kvi_lsm_doubt_resolve(l);
    if (r == KV_OK && !l->flushing)
        r = flushing_begin(l, &l->flushing);
    if (r < 0 || !l->flushing)
        return r;
    do
        r = flushing_step(l, l->flushing, &done);
    while (r == KV_OK && !done && !kvi_lsm_sliced(l));
    *again = r == KV_OK;
    if (r == KV_OK && !done)
        return KV_OK;
    kvi_lsm_flush_abandon(l);
    *again |= r == KV_EEXIST; /* another program has created a file with the table's name */
    if (r < 0)
        return *again ? KV_OK : r;
    kvi_lsm_disk_space_work_succeeded(l);
    return KV_OK;
}

/** Calls flush_some(). If that lacks file descriptors or disk space, frees some and tries again,
 *  for as long as any can be freed. */
static int flush_making_way(kvi_lsm *l, bool *again)
{
    int r = flush_some(l, again);

    while (r == KV_EMFILE && kvi_lsm_tables_free_descriptors(&l->tables))
        r = flush_some(l, again);
    while (r == KV_ENOSPC && kvi_lsm_disk_space_make_way(l, KVI_LSM_FOR_FLUSH))
        r = flush_some(l, again);
    return r;
}

void kvi_lsm_flush_abandon(kvi_lsm *l)
{
    if (l->flushing)
        flushing_free(l, l->flushing);
    l->flushing = NULL;
}

int kvi_lsm_flush_oldest(kvi_lsm *l)
{
    uint64_t before = atomic_load(&l->stats.flushes);
    bool again;
    int r;

    do
        r = flush_making_way(l, &again);
    while (r == KV_OK && again && atomic_load(&l->stats.flushes) == before);
    return r;
}

void kvi_lsm_flush_run(void *lsm)
{
    kvi_lsm *l = lsm;
    bool again;
    int r;

    if (kvi_lsm_rate_limit_postpone(l, KVI_LSM_RATE_LIMIT_FLUSH_DEBT_NS, &l->flush_task))
        return;
    kvi_lsm_read_cost_rotate(l);
    r = flush_making_way(l, &again);
    if (again)
        kvi_lsm_task_request(&l->flush_task);
    if (r == KV_OK) {
        if (!l->flushing)
            kvi_lsm_disk_space_measure(l);
        return;
    }
    if (kvi_lsm_disk_space_work_failed(l, r))
        kvi_os_log(&l->env, KV_LOG_ERROR, "flush-failed",
                   kvi_log_text("error", kvi_error_detail()));
    kvi_lsm_fail_stalled(l, r);
    kvi_lsm_fail_flushes(l, r);
}

/** Stalls the caller of kvi_lsm_flush() until the task `helper` has run, which may make space.
 *  Requires `write_lock`. */
static int wait_for_space(kvi_lsm *l, kvi_lsm_waiter *waiter, kvi_lsm_task *helper)
{
    /* In a store in memory, a flush that fails wakes the waiter without an error
     * (kvi_lsm_fail_stalled()). So refuse here: waiting again would repeat that flush without
     * end. */
    if (l->ephemeral && kvi_lsm_disk_space_in_backoff(l))
        return kvi_lsm_disk_space_refuse(l);
    return kvi_lsm_stall(l, waiter, helper);
}

/** Rotates the active memtable, or waits as a writer would. Requires `write_lock`. */
static int rotate(kvi_lsm *l, kvi_lsm_waiter *waiter)
{
    int r;

    if (l->imm_count == KVI_LSM_IMM_MAX)
        return wait_for_space(l, waiter, &l->flush_task);
    if (atomic_load(&l->level0_count) >= l->shape.level0_stall ||
        (kvi_lsm_disk_space_lacks_files(l) && kvi_lsm_disk_space_is_low(l) &&
         atomic_load(&l->level0_count) >=
             kvi_lsm_level0_stall(atomic_load(&l->view)->version, &l->shape, true)))
        return wait_for_space(l, waiter, &l->compact_task);
    r = kvi_lsm_rotate(l, 0);
    if (r != KV_ENOMEM)
        return r;
    if (l->imm_count > 0)
        return wait_for_space(l, waiter, &l->flush_task);
    if (kvi_lsm_await_readers(l))
        return wait_for_space(l, waiter, NULL);
    /* Waits for a running compaction to free its buffers, which are large if it merges large
     * values. */
    if (atomic_load(&l->disk_space.compacting) > 0)
        return wait_for_space(l, waiter, &l->clean_task);
    return kvi_lsm_rotate_pressed(l, 0);
}

int kvi_lsm_flush(kvi_lsm *l, kvi_lsm_waiter *waiter)
{
    int r;

    kvi_os_mutex_lock(&l->write_lock);
    r = kvi_lsm_check_broken(l);
    if (r < 0 || l->read_only)
        goto out;
    waiter->seq = atomic_load(&l->published);
    if (atomic_load(&l->flushed_seq) >= waiter->seq)
        goto out;
    if (kvi_memtable_claimed(l->active) > 0)
        r = rotate(l, waiter);
    if (r != KV_OK)
        goto out;
    kvi_list_push_back(&l->flush_waiters, &waiter->link);
    kvi_lsm_task_request(&l->flush_task);
    r = KVI_PENDING;
out:
    kvi_os_mutex_unlock(&l->write_lock);
    return r;
}
