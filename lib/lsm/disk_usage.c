/*
 * Counts the disk space that the store's files use; see disk_space.h.
 */
#include "base/check.h"
#include "lsm/engine.h"

void kvi_lsm_disk_space_add(kvi_lsm *l, uint64_t bytes)
{
    atomic_fetch_add(&l->disk_space.used, bytes);
}

void kvi_lsm_disk_space_sub(kvi_lsm *l, uint64_t bytes)
{
    uint64_t before = atomic_fetch_sub(&l->disk_space.used, bytes);

    KVI_ASSERT(before >= bytes);
}

uint64_t kvi_lsm_version_bytes(const struct kvi_version *v)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        bytes += v->level[level].bytes;
    return bytes;
}
