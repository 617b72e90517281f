/*
 * Verification: reads everything on disk to find corruption.
 *
 * 1. The version being checked is held until the end, so none of its tables is deleted meanwhile.
 * 2. Files are read without a lock, so that a slow read delays no flush. A manifest that is written
 *    meanwhile may look damaged, and is then read again.
 * 3. Logs are not read: the current one changes meanwhile, and everything in the others is in
 *    tables. The logs are checked when the store is opened.
 */
#include <inttypes.h>
#include <string.h>

#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "engine/sstable/table_verify.h"
#include "system/base/check.h"

/* Limit of the attempts to read a manifest that keeps changing. The last attempt holds
 * `manifest_lock`, so its result is final. */
#define MANIFEST_READS_MAX 16u

typedef struct kvi_lsm_verification {
    kvi_lsm *l;
    kvi_version *version; /* holds a reference */
    uint64_t flushed_seq; /* no sequence in the tables of `version` is higher */
    kvi_sst_verify_result found;
    uint64_t tables, damaged;
    uint32_t level, index; /* position of the next table */
} verify;

static void free_loaded(kvi_version_file *f, void *user)
{
    const kvi_lsm *l = user;

    kvi_mem_free(l->mem, f);
}

/* Returns whether two versions have the same tables in the same positions, and the same range
 * tombstones. */
static bool same_tables(const kvi_version *a, const kvi_version *b)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        if (a->level[level].count != b->level[level].count)
            return false;
        for (uint32_t i = 0; i < a->level[level].count; i++)
            if (a->level[level].files[i]->number != b->level[level].files[i]->number)
                return false;
    }
    return kvi_range_tombstones_eq(a->ranges, b->ranges);
}

/* Identifies the state of the manifest: every write to the manifest changes it. */
typedef struct position {
    uint64_t file_no, end;
    int broken;
} position;

/* Returns the present state of the manifest. Requires `manifest_lock`. */
static position position_of(const kvi_lsm *l)
{
    return (position){l->manifest.journal.file_no, l->manifest.end, l->manifest.broken};
}

/* Checks CURRENT and the manifest as the next session will find them. Returns KVI_AGAIN if a
 * concurrent write may have made them look damaged. Requires `manifest_lock`. If `unlocks` is set,
 * releases the lock while reading. */
static int check_manifest(verify *v, bool unlocks)
{
    kvi_lsm *l = v->l;
    position before = position_of(l), after;
    kvi_manifest_state state;
    bool changed, matches;
    int err;

    if (unlocks)
        kvi_os_mutex_unlock(&l->manifest_lock);
    err = kvi_manifest_load(l->mem, l->dir, l->store.crypt, free_loaded, l, &state);
    if (unlocks)
        kvi_os_mutex_lock(&l->manifest_lock);
    after = position_of(l);
    changed =
        after.file_no != before.file_no || after.end != before.end || after.broken != before.broken;
    if (err == KV_ENOENT)
        err = kvi_error_set(KV_ECORRUPT, "%s is missing", KVI_FILE_NAME_CURRENT);
    if (err == KV_EKEY || err == KV_ENOTSUP)
        err = kvi_error_set(KV_ECORRUPT, "%s does not match the key of the open store",
                            KVI_FILE_NAME_CURRENT);
    if (err)
        return err == KV_ECORRUPT && changed ? KVI_AGAIN : err;
    /* If the manifest was written meanwhile, it may describe v->version or any later version. A
     * broken manifest may or may not have the last edit (rule 4 in manifest/manifest.h). */
    matches =
        after.broken || l->ephemeral ||
        (changed ? state.flushed_seq >= v->flushed_seq : same_tables(state.version, v->version));
    if (!matches || memcmp(state.store.id, l->store.id, sizeof state.store.id) != 0)
        err = kvi_error_set(KV_ECORRUPT,
                            "%s and its manifest do not match the tables of the open store",
                            KVI_FILE_NAME_CURRENT);
    kvi_version_unref(state.version);
    return err && changed ? KVI_AGAIN : err;
}

/* Returns whether a step that ended with err should be repeated: the step failed for lack of a file
 * descriptor, and one may be free now. */
static bool again(verify *v, int err)
{
    return err == KV_EMFILE && kvi_lsm_tables_free_descriptors(&v->l->tables);
}

/* Takes a reference to the current version (the set of tables), and compares it with the manifest
 * on disk. */
static int begin(verify *v)
{
    unsigned reads = 0;
    int err;

    do {
        kvi_version_unref(v->version);
        kvi_os_mutex_lock(&v->l->manifest_lock);
        v->version = kvi_lsm_version_current(v->l);
        v->flushed_seq = atomic_load(&v->l->flushed_seq);
        err = check_manifest(v, ++reads < MANIFEST_READS_MAX);
        v->l->manifest.damaged |= err == KV_ECORRUPT;
        kvi_os_mutex_unlock(&v->l->manifest_lock);
    } while (err == KVI_AGAIN || again(v, err));
    err = kvi_sst_verify_result_add(&v->found, err);
    if (v->found.problems > 0)
        kvi_os_log(&v->l->env, KV_LOG_ERROR, "manifest-damaged",
                   kvi_log_text("error", v->found.first));
    return err;
}

/* Checks the manifest's description of one table against the other tables and the store. */
static int check_place(const verify *v, uint32_t level, uint32_t i)
{
    kvi_version_file *const *files = v->version->level[level].files;
    const kvi_version_file *f = files[i];

    if (f->seq_max > v->flushed_seq)
        return kvi_error_set(KV_ECORRUPT,
                             "table %06" PRIu64 ".sst: its sequence numbers reach %" PRIu64
                             ", but only those up to %" PRIu64 " were flushed",
                             f->number, f->seq_max, v->flushed_seq);
    if (i > 0 && (level == 0 ? files[i - 1]->seq_max < f->seq_max
                             : kvi_slice_cmp(files[i - 1]->largest, f->smallest) >= 0))
        return kvi_error_set(KV_ECORRUPT,
                             "table %06" PRIu64 ".sst: it is out of order in level %" PRIu32
                             ", after table %06" PRIu64 ".sst",
                             f->number, level, files[i - 1]->number);
    return KV_OK;
}

static int check_file(verify *v, const kvi_version_file *f, kvi_sst_verify_result *found)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    kvi_os_file *file;
    int err = kvi_lsm_tables_open_file(&v->l->tables, f, &file);

    if (err)
        return kvi_sst_verify_result_add(found, err);
    err = kvi_sst_table_verify(&v->l->sst, file, f->number, &recorded, found);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

/* Adds the findings for one table, and logs them. */
static void add_findings(verify *v, const kvi_version_file *f, const kvi_sst_verify_result *found)
{
    kvi_file_name name;

    v->tables++;
    v->found.blocks += found->blocks;
    v->found.bytes += found->bytes;
    v->found.entries += found->entries;
    if (found->problems == 0)
        return;
    if (v->found.problems == 0)
        memcpy(v->found.first, found->first, sizeof found->first);
    v->found.problems += found->problems;
    v->damaged++;
    kvi_lsm_damage_report(v->l, f->number);
    kvi_file_name_table(name, f->number);
    kvi_os_log(&v->l->env, KV_LOG_ERROR, "table-damaged", kvi_log_text("file", name),
               kvi_log_number("problems", found->problems), kvi_log_text("error", found->first));
}

static int check_table(verify *v, uint32_t level, uint32_t i)
{
    const kvi_version_file *f = v->version->level[level].files[i];
    kvi_sst_verify_result found = {.problems = 0};
    int err = kvi_sst_verify_result_add(&found, check_place(v, level, i));

    if (!err)
        do
            err = check_file(v, f, &found);
        while (again(v, err));
    if (!err)
        add_findings(v, f, &found);
    return err;
}

/* Checks the manifest or the next table, and returns KVI_AGAIN. Returns KV_OK if nothing is
 * left. */
static int check_next(verify *v)
{
    int err;

    if (!v->version) {
        err = begin(v);
        return err ? err : KVI_AGAIN;
    }
    for (; v->level < KVI_LSM_LEVELS; v->level++, v->index = 0)
        if (v->index < v->version->level[v->level].count) {
            err = check_table(v, v->level, v->index++);
            return err ? err : KVI_AGAIN;
        }
    return KV_OK;
}

/* Releases the version, and returns the result of the verification. err is the result of the last
 * step. */
static int finish(const verify *v, int err, kv_verify_report *out)
{
    kvi_version_unref(v->version);
    if (err)
        return err;
    out->tables = v->tables;
    out->damaged_tables = v->damaged;
    out->blocks = v->found.blocks;
    out->bytes = v->found.bytes;
    out->entries = v->found.entries;
    out->problems = v->found.problems;
    if (v->found.problems == 0)
        return KV_OK;
    if (v->found.problems == 1)
        return kvi_error_set(KV_ECORRUPT, "%s", v->found.first);
    return kvi_error_set(KV_ECORRUPT, "%s (the first of %" PRIu64 " problems)", v->found.first,
                         v->found.problems);
}

int kvi_lsm_verify(kvi_lsm *l, kv_verify_report *out)
{
    verify v = {.l = l};
    int err;

    do
        err = check_next(&v);
    while (err == KVI_AGAIN);
    return finish(&v, err, out);
}

int kvi_lsm_verify_step(kvi_lsm *l, kvi_lsm_verification **state, bool cancel,
                        kv_verify_report *out)
{
    verify *v = *state ? *state : kvi_mem_zalloc(l->mem, 1, sizeof *v);
    int err;

    if (!v)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a verification");
    v->l = l;
    err = cancel ? kvi_error_set(KV_ECANCELED, "the verification was canceled") : check_next(v);
    *state = err == KVI_AGAIN ? v : NULL;
    if (*state)
        return err;
    err = finish(v, err, out);
    kvi_mem_free(l->mem, v);
    return err;
}
