/*
 * The file PLACE, which tells a store's directory from copies of it (kvi_lsm_birth_mark() in
 * lsm.h).
 */
#include "engine/lsm/recovery/changed_files.h"
#include "engine/manifest/file_names.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Makes the file PLACE and its name durable, because the birth time that the caller saves would be
 * wrong if a crash lost the file. An existing file is opened only for reading: an overlay file
 * system copies a file that is opened for writing, and the copy has another birth time. If the sync
 * of the name fails, a later sync may not write the name either. So after that failure the file is
 * deleted, which is safe because its birth time was not saved yet. */
static int make_durable(kvi_lsm *l, enum kvi_os_open how)
{
    /* The file has no number, but kvi_lsm_dir_sync() needs one. */
    uint64_t age = atomic_fetch_add(&l->next_file, 1);
    kvi_os_dir *dir = l->dir;
    kvi_os_file *file;
    uint64_t size = 0;
    int err = dir->ops->open(dir, KVI_FILE_NAME_BIRTH_MARK, how, &file), closed;

    if (err)
        return err;
    err = how == KVI_OS_READ ? file->ops->size(file, &size) : KV_OK;
    if (!err)
        err = file->ops->sync(file);
    closed = file->ops->close(file);
    if (!err)
        err = closed;
    if (err)
        return err;
    err = kvi_lsm_dir_sync(l, age);
    /* Delete the file only if it is empty; otherwise it belongs to another program. */
    if (err && size == 0)
        kvi_os_dir_unlink_quietly(dir, KVI_FILE_NAME_BIRTH_MARK);
    return err;
}

int kvi_lsm_birth_mark(kvi_lsm *l, uint64_t known, uint64_t *mark)
{
    kvi_os_dir *dir = l->dir;
    uint64_t found = 0;
    int err;

    KVI_ASSERT(!l->read_only);
    /* If the directory was copied with hard links, this file has the same creation time in both
     * directories. So replace the file if it has another link. */
    (void)kvi_lsm_unlink_if_shared(l, KVI_FILE_NAME_BIRTH_MARK, 0);
    err = dir->ops->birth ? dir->ops->birth(dir, KVI_FILE_NAME_BIRTH_MARK, &found) : KV_OK;
    if (err == KV_ENOENT) {
        err = make_durable(l, KVI_OS_CREATE);
        if (!err)
            err = dir->ops->birth(dir, KVI_FILE_NAME_BIRTH_MARK, &found);
    } else if (!err && found != 0 && found != known) {
        /* The file's birth time is new, and a crash may have prevented the file's sync. */
        err = make_durable(l, KVI_OS_READ);
    }
    if (err == KV_ENOSPC) { /* a full disk must not fail the open; the next session tries again */
        kvi_error_clear();
        found = 0;
        err = KV_OK;
    }
    if (!err)
        *mark = found;
    return err;
}
