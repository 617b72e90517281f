/*
 * Makes the names of new files durable, by a sync of the store's directory.
 *
 * 1. The name of a new file is on disk before the store relies on it. If a sync of the directory
 *    fails, any unsynced name may never get there (os/fs.h), but only one caller sees the error. So
 *    after the failure, every file whose number was allocated by then may lack its name. The work
 *    that owns such a file fails, and is repeated with a new file.
 * 2. `manifest_lock` is held from a sync of the directory until its failure is recorded, so no
 *    other sync can succeed in between.
 */
#include "engine/lsm/engine.h"
#include "system/base/check.h"
#include "system/base/error.h"

void kvi_lsm_dir_sync_failed(kvi_lsm *l, int err)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->manifest_lock));
    l->doubtful_below = atomic_load(&l->next_file);
    l->doubtful_err = err;
}

int kvi_lsm_dir_sync(kvi_lsm *l, uint64_t file_no)
{
    int r;

    kvi_os_mutex_lock(&l->manifest_lock);
    if (file_no < l->doubtful_below) {
        r = kvi_error_set(l->doubtful_err == KV_ENOSPC ? KV_ENOSPC : KV_EIO,
                          "cannot sync the name of file %llu: a sync of the directory has "
                          "failed since it was created",
                          (unsigned long long)file_no);
    } else {
        r = l->dir->ops->sync(l->dir);
        if (r < 0)
            kvi_lsm_dir_sync_failed(l, r);
    }
    kvi_os_mutex_unlock(&l->manifest_lock);
    return r;
}

int kvi_lsm_dir_sync_added(kvi_lsm *l, const kvi_version_edit *edit)
{
    uint64_t oldest = UINT64_MAX;

    for (uint32_t i = 0; i < edit->add_count; i++)
        oldest = kvi_min_u64(oldest, edit->adds[i].file->number);
    return kvi_lsm_dir_sync(l, oldest);
}
