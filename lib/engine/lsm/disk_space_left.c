/*
 * Asks the file system for its free space, and derives from that the space that is left to the
 * store (disk_space.h, 1). These functions change nothing and take no lock.
 */
#include "engine/lsm/disk_space.h"
#include "engine/lsm/engine.h"

uint64_t kvi_lsm_disk_space_on_disk(const kvi_lsm *l)
{
    uint64_t left = UINT64_MAX;

    if (!l->dir->ops->free_space || l->dir->ops->free_space(l->dir, &left) < 0)
        return UINT64_MAX;
    return left;
}

int kvi_lsm_disk_space_check(kvi_lsm *l, uint64_t bytes)
{
    uint64_t left = kvi_lsm_disk_space_on_disk(l);

    if (left >= bytes)
        return KV_OK;
    return kvi_error_set(KV_ENOSPC, KVI_LSM_DISK_FULL ": %llu bytes are left, and %llu are needed",
                         (unsigned long long)left, (unsigned long long)bytes);
}

uint64_t kvi_lsm_disk_space_unused(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;
    uint64_t used = atomic_load(&r->used) + atomic_load(&r->manifest),
             left = kvi_lsm_disk_space_on_disk(l);

    return r->limit < UINT64_MAX ? kvi_min_u64(left, r->limit - kvi_min_u64(used, r->limit)) : left;
}

/** Adds unfinished tables and the ballast. They count as left, because the reserve includes
 *  them. */
static uint64_t with_reserved_files(const kvi_lsm_disk_space *r, uint64_t left)
{
    for (size_t i = 0; left < UINT64_MAX && i < KVI_LSM_BUILDING; i++)
        left += atomic_load(&r->building[i]);
    return left < UINT64_MAX ? left + atomic_load(&r->held) : left;
}

uint64_t kvi_lsm_disk_space_left(const kvi_lsm *l)
{
    return with_reserved_files(&l->disk_space, kvi_lsm_disk_space_unused(l));
}

uint64_t kvi_lsm_disk_space_left_for_deletes(const kvi_lsm *l)
{
    return with_reserved_files(&l->disk_space, kvi_lsm_disk_space_on_disk(l));
}

bool kvi_lsm_disk_space_is_low(const kvi_lsm *l)
{
    return atomic_load_explicit(&l->disk_space.low, memory_order_relaxed);
}
