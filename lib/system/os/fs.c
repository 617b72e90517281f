/*
 * Code that all file systems share; see the header for the contract.
 */
#include "system/os/fs.h"

#include <stdio.h>

#include "system/base/error.h"

void kvi_os_dir_unlink_quietly(kvi_os_dir *dir, const char *name)
{
    char detail[KVI_ERROR_DETAIL_MAX];

    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    if (dir->ops->unlink(dir, name) < 0)
        kvi_error_note("%s", detail);
}

int kvi_os_dir_sync_name(kvi_os_dir *dir)
{
    return dir->ops->sync_name ? dir->ops->sync_name(dir) : KV_OK;
}

int kvi_os_dir_lookup(kvi_os_dir *dir, const char *name)
{
    char detail[KVI_ERROR_DETAIL_MAX];
    kvi_os_entry entry;
    int err;

    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    err = dir->ops->stat(dir, name, &entry);
    if (!err)
        return entry.type == KVI_OS_ABSENT ? KV_ENOENT : KV_OK;
    kvi_error_note("%s", detail);
    return err;
}

int kvi_os_dir_check_and_rename(kvi_os_dir *dir, const char *from, const char *to)
{
    kvi_os_entry entry;
    int err = dir->ops->stat(dir, to, &entry);

    if (!err && entry.type != KVI_OS_ABSENT)
        return kvi_error_set(KV_EEXIST, "cannot rename %s to %s: that name exists", from, to);
    return err ? err : dir->ops->rename(dir, from, to);
}

int kvi_os_dir_sync_file(kvi_os_dir *dir, const char *name)
{
    kvi_os_file *file;
    int err = dir->ops->open(dir, name, KVI_OS_READ, &file);

    if (err)
        return err;
    err = file->ops->sync(file);
    /* Nothing was written through this handle, so an error loses nothing. */
    (void)file->ops->close(file);
    return err;
}
