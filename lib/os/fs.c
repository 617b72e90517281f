/*
 * Code that all file systems share; see the header for the contract.
 */
#include "os/fs.h"

#include <stdio.h>

#include "base/error.h"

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
