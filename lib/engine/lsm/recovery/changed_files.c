/*
 * Finds the changes that other programs have made; see the header for the contract.
 */
#include "engine/lsm/recovery/changed_files.h"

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

int kvi_lsm_changes_find(kvi_lsm *l, const kvi_dir_listing *files, kvi_lsm_changes *out)
{
    kvi_lsm_changes found = {.shared = false};

    for (const kvi_dir_entry *f = files->files; f < files->files + files->count; f++) {
        kvi_os_entry entry;
        int err;

        if (!is_journal(f))
            continue;
        err = stat_file(l, f, &entry);
        if (err)
            return err;
        found.shared |= entry.links > 1;
    }
    *out = found;
    return KV_OK;
}

bool kvi_lsm_unlink_if_shared(kvi_lsm *l, const char *name, uint64_t max_bytes)
{
    kvi_os_entry entry;

    return l->dir->ops->stat(l->dir, name, &entry) == KV_OK && entry.type == KVI_OS_REGULAR &&
           entry.links > 1 && entry.size <= max_bytes && l->dir->ops->unlink(l->dir, name) == KV_OK;
}
