/*
 * Finds the changes that other programs have made; see the header for the contract.
 */
#include "engine/lsm/recovery/changed_files.h"

#include "engine/lsm/files/file_proof.h"

/* Writing the time stamp into the manifest is itself a change of that file. So the file's ctime may
 * be up to this much later than the time in the stamp. */
#define STAMP_NS (50 * KVI_MS_NS)

static bool is_journal(const kvi_dir_entry *f)
{
    return f->kind == KVI_FILE_NAME_IS_MANIFEST || f->kind == KVI_FILE_NAME_IS_LOG;
}

static int stat_file(const kvi_lsm *l, const kvi_dir_entry *f, kvi_os_entry *out)
{
    kvi_file_name name;

    kvi_dir_entry_name(f, name);
    return l->dir->ops->stat(l->dir, name, out);
}

/** Finds out whether other programs have changed or hard-linked CURRENT, the manifest or a log.
 *  Raises *newest_ns to the change times of the logs. A manifest whose change time is earlier than
 *  the time stamp stored in it counts as unchanged, because a power loss can cause such a change
 *  time. */
static int examine_journals(kvi_lsm *l, const kvi_manifest_state *state,
                            const kvi_dir_listing *files, uint64_t *newest_ns)
{
    const kvi_manifest_stamp *stamp = &state->stamp;
    kvi_lsm_changes *c = &l->changes;

    c->copied = stamp->changed_ns == 0;
    for (const kvi_dir_entry *f = files->files; f < files->files + files->count; f++) {
        kvi_os_entry entry;
        int err;

        if (!is_journal(f) && f->kind != KVI_FILE_NAME_IS_CURRENT)
            continue;
        err = stat_file(l, f, &entry);
        if (err)
            return err;
        c->shared |= is_journal(f) && entry.links > 1;
        if (f->kind == KVI_FILE_NAME_IS_CURRENT)
            c->copied |= entry.changed_ns > stamp->changed_ns;
        else if (f->number == state->manifest_no)
            c->copied |= entry.id != stamp->id || entry.changed_ns > stamp->changed_ns + STAMP_NS;
        else
            *newest_ns = kvi_max_u64(*newest_ns, entry.changed_ns);
    }
    c->journal = *newest_ns > stamp->changed_ns;
    return KV_OK;
}

/** Sets *changed to whether another program may have written the file. Examines the file only if
 *  the directory or a log has changed. */
static int has_changed(const kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_entry *f,
                       bool *changed)
{
    const kvi_lsm_changes *c = &l->changes;
    kvi_os_entry entry;
    int err;

    *changed = c->copied;
    if (c->copied || !(c->directory || c->journal))
        return KV_OK;
    err = stat_file(l, f, &entry);
    *changed = !err && entry.changed_ns > state->stamp.changed_ns;
    return err;
}

static int check_table(const kvi_lsm *l, const kvi_manifest_state *state,
                       const kvi_dir_listing *files, const kvi_version_file *f)
{
    bool changed = true;
    int err = KV_OK;

    if (kvi_manifest_table_exists(files, f))
        err = has_changed(l, state, &(kvi_dir_entry){f->number, KVI_FILE_NAME_IS_TABLE}, &changed);
    if (!err && changed)
        err = kvi_lsm_file_check_complete(l->dir, f);
    /* KV_EIO and KV_EACCES are not fatal here, because a later read may succeed. */
    return err == KV_EIO || err == KV_EACCES ? KV_OK : err;
}

int kvi_lsm_changes_find(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
{
    const kvi_version *v = state->version;
    uint64_t newest_ns = state->stamp.changed_ns;
    kvi_os_entry dir;
    int err = l->ephemeral ? KV_OK : examine_journals(l, state, files, &newest_ns);

    if (err || l->ephemeral || l->read_only)
        return err;
    err = l->dir->ops->stat(l->dir, KVI_OS_NAME_SELF, &dir);
    if (err)
        return err;
    l->changes.directory = l->changes.copied || dir.changed_ns > state->stamp.changed_ns;
    l->changes.moved = l->changes.copied || dir.changed_ns > newest_ns;
    if (l->salvage.wanted || (l->traits.repairs_losses && !l->changes.copied))
        return KV_OK;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; !err && i < v->level[level].count; i++)
            err = check_table(l, state, files, v->level[level].files[i]);
    return err;
}

/** Returns whether this module must sync the file if the file has changed. Unless the directory was
 *  copied, that excludes the manifest and the logs, because recovery itself syncs those that stay
 *  in use. */
static bool is_synced_here(const kvi_lsm *l, const kvi_manifest_state *state,
                           const kvi_dir_entry *f)
{
    if (f->kind == KVI_FILE_NAME_IS_LOG)
        return f->number >= state->min_log && l->changes.copied;
    if (f->kind == KVI_FILE_NAME_IS_MANIFEST)
        return f->number == state->manifest_no && l->changes.copied;
    return f->kind == KVI_FILE_NAME_IS_TABLE || f->kind == KVI_FILE_NAME_IS_CURRENT;
}

int kvi_lsm_changes_sync(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
{
    const kvi_lsm_changes *c = &l->changes;
    int err = KV_OK;

    for (const kvi_dir_entry *f = files->files; !err && f < files->files + files->count; f++) {
        kvi_file_name name;
        bool changed = false;

        if (is_synced_here(l, state, f))
            err = has_changed(l, state, f, &changed);
        if (err || !changed)
            continue;
        kvi_dir_entry_name(f, name);
        err = kvi_os_dir_sync_file(l->dir, name);
        /* If the store needs this file, the error is reported when it is used. */
        if (err == KV_EACCES)
            err = KV_OK;
    }
    /* If the manifest was not closed cleanly, its recovery syncs the directory anyway (manifest.h,
     * 7). */
    if (!err && c->directory && (state->finished || c->copied))
        err = l->dir->ops->sync(l->dir);
    if (err || !c->moved)
        return err;
    err = kvi_os_dir_sync_name(l->dir);
    return err == KV_EACCES ? KV_OK : err; /* a sandbox may hide the parent directory */
}

bool kvi_lsm_unlink_if_shared(kvi_lsm *l, const char *name, uint64_t max_bytes)
{
    kvi_os_entry entry;

    return l->dir->ops->stat(l->dir, name, &entry) == KV_OK && entry.type == KVI_OS_REGULAR &&
           entry.links > 1 && entry.size <= max_bytes && l->dir->ops->unlink(l->dir, name) == KV_OK;
}
