/*
 * Asks the file system for its free space, and derives from that the space that is left to the
 * store (disk_space.h, rule 1). These functions change nothing and take no lock.
 */
#include "engine/lsm/disk_space.h"
#include "engine/lsm/engine.h"

uint64_t kvi_lsm_disk_space_files(const kvi_lsm *l)
{
    return atomic_load(&l->disk_space.used) + atomic_load(&l->disk_space.manifest);
}

uint64_t kvi_lsm_disk_space_reported(const kvi_lsm *l)
{
    uint64_t left = UINT64_MAX;

    if (!l->dir->ops->free_space || l->dir->ops->free_space(l->dir, &left) < 0)
        return UINT64_MAX;
    return left;
}

/** Returns `bytes`, but at most `limit` minus the space that the store's files use. */
static uint64_t within(const kvi_lsm *l, uint64_t bytes, uint64_t limit)
{
    if (limit == UINT64_MAX)
        return bytes;
    return kvi_min_u64(bytes, limit - kvi_min_u64(kvi_lsm_disk_space_files(l), limit));
}

uint64_t kvi_lsm_disk_space_within_quota(const kvi_lsm *l)
{
    uint64_t quota = atomic_load(&l->disk_space.quota);

    return within(l, kvi_lsm_disk_space_reported(l), quota > 0 ? quota : UINT64_MAX);
}

uint64_t kvi_lsm_disk_space_for_ballast(const kvi_lsm *l)
{
    return within(l, kvi_lsm_disk_space_within_quota(l),
                  atomic_load(&l->room.tight) ? l->disk_space.limit : UINT64_MAX);
}

bool kvi_lsm_disk_space_exceeds_limit(const kvi_lsm *l)
{
    return atomic_load(&l->room.tight) && kvi_lsm_disk_space_files(l) > l->disk_space.limit;
}

/** Returns the free bytes of the disk, without the space that the ballast files hold. */
static uint64_t free_bytes(const kvi_lsm *l)
{
    return atomic_load(&l->disk_space.lacks) == KVI_LSM_LACKS_BYTES
               ? 0
               : kvi_lsm_disk_space_within_quota(l);
}

static uint64_t with_ballast(const kvi_lsm *l, uint64_t bytes)
{
    return bytes < UINT64_MAX ? bytes + atomic_load(&l->disk_space.held) : bytes;
}

uint64_t kvi_lsm_disk_space_on_disk(const kvi_lsm *l)
{
    return with_ballast(l, free_bytes(l));
}

int kvi_lsm_disk_space_check(kvi_lsm *l, uint64_t bytes)
{
    /* Ignore disk_space.lacks, which records that the disk refused to grow the reserve files
     * (ballast). The disk may have space again by now. */
    uint64_t left = with_ballast(l, kvi_lsm_disk_space_within_quota(l));

    if (left >= bytes)
        return KV_OK;
    return kvi_error_set(KV_ENOSPC, KVI_LSM_DISK_FULL ": %llu bytes are left, and %llu are needed",
                         (unsigned long long)left, (unsigned long long)bytes);
}

/** Adds the bytes of unfinished tables to `left`. These bytes count as free, because the reserve of
 *  disk space already allows for them. */
static uint64_t with_unfinished(const kvi_lsm *l, uint64_t left)
{
    for (size_t i = 0; left < UINT64_MAX && i < KVI_LSM_BUILDING; i++)
        left += atomic_load(&l->disk_space.building[i]);
    return left;
}

uint64_t kvi_lsm_disk_space_left(const kvi_lsm *l)
{
    if (kvi_lsm_disk_space_lacks_files(l))
        return 0;
    return with_unfinished(l, with_ballast(l, within(l, free_bytes(l), l->disk_space.limit)));
}

uint64_t kvi_lsm_disk_space_left_for_deletes(const kvi_lsm *l)
{
    return with_unfinished(l, kvi_lsm_disk_space_on_disk(l));
}

bool kvi_lsm_disk_space_is_low(const kvi_lsm *l)
{
    return atomic_load_explicit(&l->disk_space.low, memory_order_relaxed);
}

bool kvi_lsm_disk_space_is_half_used(const kvi_lsm *l)
{
    return kvi_lsm_disk_space_is_low(l) ||
           atomic_load(&l->disk_space.left) <
               atomic_load(&l->disk_space.reserve) + kvi_lsm_disk_space_files(l);
}

bool kvi_lsm_disk_space_lacks_files(const kvi_lsm *l)
{
    return atomic_load(&l->disk_space.lacks) == KVI_LSM_LACKS_FILES;
}
