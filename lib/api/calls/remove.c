/*
 * kv_remove(): deletes a store that is not open.
 */
#include "api/check.h"
#include "system/os/cancel.h"

int kv_remove(const char *path)
{
    kvi_os_fs_posix files;
    kvi_mem mem;
    int err = kvi_api_check_not_null(path, "path");

    kvi_os_cancel_point();
    if (err)
        return err;
    kvi_mem_init(&mem, NULL);
    kvi_os_fs_posix_init(&files, &mem);
    err = kvi_lsm_remove(&files.base, &mem, path);
    if (!err)
        kvi_os_posix_remove_empty_dir(path);
    return err;
}
