/*
 * Deletes the files of a store (kvi_lsm_remove()).
 *
 * 1. CURRENT is deleted first, and durably. So no crash leaves a store that opens with a part of its
 *    data.
 * 2. The lock file is deleted last. So it proves that the remaining files are those of a store, although
 *    other programs give their files the same names.
 */
#include "base/error.h"
#include "lsm/current.h"
#include "lsm/dir_listing.h"
#include "lsm/foreign.h"
#include "lsm/lsm.h"

/* Lists the files, if they are those of a store that this version knows. */
static int list_store(kvi_os_dir *dir, const kvi_mem *mem, const char *path,
                      kvi_lsm_dir_listing *out)
{
    const kvi_lsm_dir_entry lock = {0, KVI_LSM_NAME_IS_LOCK};
    uint64_t manifest_no;
    uint8_t id[16];
    int current = kvi_lsm_current_read(dir, id, &manifest_no), err = current;

    if (current == KV_ENOENT || current == KV_ECORRUPT)
        err = kvi_lsm_foreign_check(dir, path, current, false);
    if (!err)
        err = kvi_lsm_dir_listing_read(out, mem, dir);
    if (err || !current ||
        (out->count > 1 && kvi_lsm_dir_entries_have(out->files, out->count, &lock)))
        return err;
    kvi_lsm_dir_listing_free(out);
    return kvi_error_set(KV_ENOENT, "cannot remove %s: it contains no store", path);
}

static int unlink_if_there(kvi_os_dir *dir, const char *name)
{
    int err = dir->ops->unlink(dir, name);

    return err == KV_ENOENT ? KV_OK : err;
}

static int unlink_all(kvi_os_dir *dir, const kvi_lsm_dir_listing *l)
{
    int err = unlink_if_there(dir, KVI_LSM_NAME_CURRENT);

    if (!err)
        err = dir->ops->sync(dir);
    if (!err)
        err = unlink_if_there(dir, KVI_LSM_NAME_BIRTH_MARK);
    for (size_t i = 0; !err && i < l->count; i++) {
        kvi_lsm_name name;

        if (l->files[i].kind == KVI_LSM_NAME_IS_LOCK || l->files[i].kind == KVI_LSM_NAME_IS_CURRENT)
            continue;
        kvi_lsm_dir_entry_name(&l->files[i], name);
        err = unlink_if_there(dir, name);
    }
    if (!err)
        err = dir->ops->sync(dir);
    return err ? err : unlink_if_there(dir, KVI_LSM_NAME_LOCK);
}

/* Looks before it locks, because that creates a file. Looks again afterwards, because another process may
 * have used the store meanwhile. */
static int remove_in(kvi_os_dir *dir, const kvi_mem *mem, const char *path)
{
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_OTHER;
    kvi_lsm_dir_listing listing;
    int err = list_store(dir, mem, path, &listing);

    if (err)
        return err;
    kvi_lsm_dir_listing_free(&listing);
    err = dir->ops->lock(dir, KVI_LSM_NAME_LOCK, &locked_by);
    if (err == KV_EINUSE && locked_by == KVI_OS_LOCKED_BY_US)
        return kvi_error_set(KV_EOPEN, "cannot remove %s: this process has opened it", path);
    if (!err)
        err = list_store(dir, mem, path, &listing);
    if (err)
        return err;
    err = unlink_all(dir, &listing);
    kvi_lsm_dir_listing_free(&listing);
    return err;
}

int kvi_lsm_remove(kvi_os_fs *fs, const kvi_mem *mem, const char *path)
{
    kvi_os_dir *dir;
    bool made;
    int err = fs->ops->open_dir(fs, path, false, &made, &dir);

    if (err)
        return kvi_lsm_foreign_explain(fs, path, err);
    err = remove_in(dir, mem, path);
    (void)dir->ops->close(dir); /* nothing was written through it */
    return err;
}
