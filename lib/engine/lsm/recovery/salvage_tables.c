/*
 * Salvages tables of an intact manifest that are missing or damaged; see salvage.h.
 *
 * Without a salvage, a read of any key that such a table may have had returns KV_ECORRUPT
 * (damage.h). After a salvage, it returns the next older value, or none. Only damaged tables are
 * rewritten.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/files/file_proof.h"
#include "engine/lsm/files/output.h"
#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest.h"
#include "system/base/check.h"

/** Reads all entries of the table, because only reading a block shows that it is damaged. */
static int read_entries(kvi_sst_table *t)
{
    kvi_cursor *c;
    int r = kvi_sst_table_cursor(t, KVI_SST_BYPASS_CACHE, &c);

    if (r < 0)
        return r;
    r = c->ops->first(c);
    while (r == KV_OK && c->valid)
        r = c->ops->next(c);
    c->ops->close(c);
    return r;
}

/** Returns KV_ECORRUPT if entries of the table are lost, or if the end of its file is missing
 *  although no entry is lost. A salvage must handle the second case, too. In a standalone store,
 *  the usual damage handling never replaces an incomplete file, because a program may still be
 *  copying that file. */
static int check_table(const kvi_lsm *l, const kvi_version_file *f)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    kvi_os_file *file;
    kvi_sst_table *t;
    int r = kvi_lsm_tables_open_file(&l->tables, f, &file);

    if (r < 0)
        return r;
    r = kvi_sst_table_open(&l->sst, file, f->number, &t);
    if (r == KV_ECORRUPT)
        r = kvi_sst_table_open_damaged(&l->sst, file, f->number, &recorded, &t);
    if (r < 0) {
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
        return r;
    }
    if (kvi_sst_table_has_missing_ranges(t))
        r = kvi_error_set(KV_ECORRUPT, "table %06llu.sst: some of its entries are lost",
                          (unsigned long long)f->number);
    else
        r = read_entries(t);
    kvi_sst_table_close(t);
    return r < 0 ? r : kvi_lsm_file_check_complete(l->dir, f);
}

/** Records the table if it is damaged or missing. Adds the removal of a missing one to the edit. */
static int examine_table(kvi_lsm *l, const kvi_dir_listing *files, uint32_t level,
                         const kvi_version_file *f, kvi_version_edit *missing)
{
    kvi_file_name name;
    int r;

    kvi_file_name_table(name, f->number);
    if (!kvi_manifest_table_exists(files, f)) {
        r = kvi_lsm_salvage_accept_loss(l, NULL,
                                        kvi_error_set(KV_ECORRUPT, "table %s is missing", name));
        return r < 0 ? r : kvi_version_edit_remove(missing, level, f->number);
    }
    r = check_table(l, f);
    if (r == KV_ECORRUPT) {
        r = kvi_lsm_salvage_accept_loss(l, name, r);
        l->salvage.incomplete = true;
    }
    return r == KV_EIO || r == KV_EACCES ? KV_OK : r; /* not fatal: a later read may succeed */
}

int kvi_lsm_salvage_tables(kvi_lsm *l, const kvi_dir_listing *files, kvi_version **version)
{
    const kvi_version *v = *version;
    kvi_version *next;
    kvi_version_edit missing;
    int r = KV_OK;

    KVI_ASSERT(l->salvage.wanted && !l->salvage.mixed);
    kvi_version_edit_init(&missing, l->mem);
    l->sst.damaged = NULL; /* background work must not quarantine the tables meanwhile */
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; r == KV_OK && i < v->level[level].count; i++)
            r = examine_table(l, files, level, v->level[level].files[i], &missing);
    l->sst.damaged = kvi_lsm_damage_report;
    if (r == KV_OK && missing.remove_count > 0) {
        r = kvi_version_apply(*version, &missing, &next);
        if (r == KV_OK) {
            kvi_lsm_salvage_log_losses(l, v, next);
            kvi_version_unref(*version);
            *version = next;
        }
    }
    kvi_version_edit_deinit(&missing);
    return r;
}

/** Copies everything readable in f to a new table of the same level. Writes no table if nothing is
 *  readable. */
static int copy(kvi_lsm *l, uint32_t level, kvi_version_file *f, kvi_version_edit *edit)
{
    kvi_lsm_output output = {.lsm = NULL};
    kvi_version_file *fresh;
    kvi_cursor *c;
    int r = kvi_lsm_tables_cursor(&l->tables, f, KVI_SST_SKIP_DAMAGED, &c);

    if (r < 0)
        return r;
    r = c->ops->first(c);
    while (r == KV_OK && c->valid) {
        if (!output.lsm)
            r = kvi_lsm_output_open(&output, l, level);
        if (r == KV_OK)
            r = kvi_lsm_output_add(&output, c->key, c->tag, c->value);
        if (r == KV_OK)
            r = c->ops->next(c);
    }
    c->ops->close(c);
    if (r == KV_OK && output.lsm) {
        r = kvi_lsm_output_finish(&output, &fresh);
        if (r == KV_OK) {
            atomic_store(&fresh->doomed, true); /* deleted unless the manifest names it */
            r = kvi_version_edit_add(edit, level, fresh);
        }
    }
    kvi_lsm_output_abandon(&output);
    return r < 0 ? r : kvi_version_edit_remove(edit, level, f->number);
}

static int copy_all(kvi_lsm *l, const kvi_version *v, kvi_version_edit *edit)
{
    int r = KV_OK;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; r == KV_OK && i < v->level[level].count; i++)
            if (kvi_lsm_salvage_is_damaged(l, v->level[level].files[i]))
                r = copy(l, level, v->level[level].files[i], edit);
    return r;
}

int kvi_lsm_salvage_rewrite(kvi_lsm *l, kvi_version **version)
{
    kvi_version *next;
    kvi_version_edit edit;
    int r;

    kvi_version_edit_init(&edit, l->mem);
    l->sst.damaged = NULL;
    r = copy_all(l, *version, &edit);
    l->sst.damaged = kvi_lsm_damage_report;
    if (r == KV_OK)
        r = kvi_version_apply(*version, &edit, &next);
    if (r == KV_OK) {
        kvi_lsm_salvage_log_losses(l, *version, NULL);
        kvi_version_unref(*version);
        *version = next;
        l->salvage.incomplete = false;
    }
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_COMPACTION], 0);
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_FLUSH], 0);
    kvi_version_edit_deinit(&edit);
    return r;
}
