/*
 * Tables of expired entries; see the header for the contract.
 */
#include "engine/lsm/expiry.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/retention.h"
#include "engine/sstable/expiry.h"
#include "system/base/check.h"

#define LEARN_TABLES 16u /* tables whose expiry is read at a time */

static bool is_usable(const kvi_version_file *f)
{
    return !atomic_load_explicit(&f->incomplete, memory_order_relaxed);
}

/* Reads two facts that the manifest does not record: when a table expires, and whether it was
 * compressed less for faster reads (`loose`). Fails only with KV_EMFILE or KV_ENOMEM, after which
 * the caller tries again later. A table that cannot be read never expires: damage.h handles it. */
static int learn(kvi_lsm *l, kvi_version_file *f)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    int64_t now_ms = kvi_lsm_now_ms(l);
    kvi_sst_meta meta = {};
    kvi_os_file *file;
    int err = kvi_lsm_tables_open_file(&l->tables, f, &file);

    if (!err) {
        err = kvi_sst_meta_read(&l->sst, file, f->number, &meta);
        if (!err && meta.expiry.dead_ms == 0)
            err = kvi_sst_expiry_sample(&l->sst, file, f->number, &recorded, now_ms, &meta.expiry);
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    }
    if (err == KV_EMFILE || err == KV_ENOMEM)
        return err;
    if (err)
        meta.expiry = (kvi_sst_expiry){KVI_SST_EXPIRY_NEVER, KVI_SST_EXPIRY_NEVER};
    /* A rewrite shrinks the table only if the store compresses with zstd. */
    f->loose = meta.loose && l->compression > 0;
    atomic_store(&f->stale_ms, meta.expiry.stale_ms);
    atomic_store(&f->dead_ms, meta.expiry.dead_ms);
    return KV_OK;
}

static void learn_some(kvi_lsm *l, const kvi_version *v)
{
    uint32_t count = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file *f = v->level[level].files[i];

            if (atomic_load(&f->dead_ms) != 0)
                continue;
            if (count++ == LEARN_TABLES) {
                kvi_lsm_task_request(&l->compact_task);
                return;
            }
            if (learn(l, f) != KV_OK)
                return;
        }
    l->expiry_known = true; /* tables of this session get their expiry when they are written */
}

/* Returns whether any key of table `at` in `level` may have an older entry in another table. */
static bool is_over_others(const kvi_version *v, uint32_t level, uint32_t at)
{
    const kvi_version_file *f = v->level[level].files[at];

    for (uint32_t i = at + 1; level == 0 && i < v->level[0].count; i++)
        if (kvi_version_files_overlap(v->level[0].files[i], f))
            return true;
    while (++level < KVI_LSM_LEVELS)
        if (kvi_version_overlaps(v, level, f->smallest, f->largest))
            return true;
    return false;
}

static int find_dead(const kvi_version *v, const kvi_lsm_retention *readers, kvi_version_edit *edit)
{
    int err = KV_OK;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count && !err; i++) {
            const kvi_version_file *f = v->level[level].files[i];
            int64_t dead_ms = atomic_load(&f->dead_ms);

            if (dead_ms > 0 && dead_ms <= kvi_lsm_retention_time(readers, f->seq_min) &&
                is_usable(f) && !is_over_others(v, level, i))
                err = kvi_version_edit_remove(edit, level, f->number);
        }
    return err;
}

/* Considers the times at which half or all of some table expires. Sets *last_ms to the latest such
 * time up to now_ms, and *next_ms to the earliest one after now_ms. */
static void find_times(const kvi_version *v, int64_t now_ms, int64_t *last_ms, int64_t *next_ms)
{
    *last_ms = 0;
    *next_ms = KVI_SST_EXPIRY_NEVER;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < 2 * v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i / 2];
            int64_t ms = atomic_load(i % 2 ? &f->dead_ms : &f->stale_ms);

            if (ms > now_ms && ms < *next_ms)
                *next_ms = ms;
            if (ms <= now_ms && ms > *last_ms)
                *last_ms = ms;
        }
}

static int remove_dead(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_retention readers;
    kvi_version_edit edit;
    int err = kvi_lsm_retention_init(&readers, l, NULL, NULL);

    kvi_version_edit_init(&edit, l->mem);
    if (!err)
        err = find_dead(v, &readers, &edit);
    if (!err && edit.remove_count > 0) {
        err = kvi_lsm_install(l, &edit, false);
        if (!err)
            /* With these tables gone, other expired tables may no longer hide older data, and so
             * can be dropped too. */
            kvi_lsm_task_request(&l->compact_task);
    }
    kvi_version_edit_deinit(&edit);
    kvi_lsm_retention_deinit(&readers);
    return err;
}

int kvi_lsm_expiry_remove_dead(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);
    int64_t last_ms, next_ms;
    int err;

    if (!l->expiry_known)
        learn_some(l, v);
    find_times(v, kvi_lsm_now_ms(l), &last_ms, &next_ms);
    /* Start watching before remove_dead(). A snapshot that keeps an expired table may end right
     * after remove_dead() has seen it, and that end must not be missed. */
    kvi_lsm_garbage_watch_expiry(&l->garbage, last_ms);
    err = last_ms > 0 ? remove_dead(l, v) : KV_OK;
    atomic_store(&l->expiry_next_ms, next_ms);
    kvi_version_unref(v);
    return err;
}
