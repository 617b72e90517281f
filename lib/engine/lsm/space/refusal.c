/*
 * Refusals for lack of space; see the header for the contract.
 */
#include "engine/lsm/space/refusal.h"

#include <stdio.h>
#include <string.h>

#include "engine/lsm/engine.h"
#include "system/base/check.h"

static const char *ways_to_grow(const kvi_lsm *l)
{
    if (l->ephemeral)
        return "raise kv_options.memory";
    if (kvi_lsm_disk_space_lacks_files(l))
        return "free inodes and disk space";
    if (atomic_load(&l->disk_space.limited))
        return "raise kv_options.disk";
    return atomic_load(&l->disk_space.quota) > 0 ? "raise the quota" : "free disk space";
}

/** Returns the text that advises deleting keys. Returns "" if that cannot help: even an empty store
 *  would not have `more` bytes free beyond the disk reserve. */
static const char *ways_to_shrink(kvi_lsm *l, uint64_t left, uint64_t more)
{
    const kvi_lsm_view *v = atomic_load(&l->view);
    uint64_t stored = kvi_version_bytes(v->version) + kvi_lsm_view_unflushed_bytes(v);

    if (kvi_lsm_disk_space_lacks_files(l))
        left = kvi_lsm_disk_space_on_disk(l) / 2; /* half, so that the sum below cannot overflow */
    if (stored == 0 || left + stored < kvi_lsm_disk_space_least_reserve(l) + more)
        return "";
    return kvi_lsm_has_snapshots(l, UINT64_MAX)
               ? "delete keys and close older snapshots and iterators, or "
               : "delete keys, or ";
}

static int refuse(kvi_lsm *l, const char *what, uint64_t left, const char *shrink)
{
    return kvi_error_set(
        KV_ENOSPC, "%s: %llu bytes are left, and %llu are needed for flushes and compactions; %s%s",
        what, (unsigned long long)left, (unsigned long long)atomic_load(&l->disk_space.reserve),
        shrink, ways_to_grow(l));
}

int kvi_lsm_disk_space_refuse(kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;
    char what[KVI_ERROR_DETAIL_MAX] = KVI_LSM_DISK_FULL;
    uint64_t left = atomic_load(&r->left);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (r->failures > 0)
        return kvi_lsm_disk_space_explain(l, r->why);
    if (l->ephemeral)
        (void)snprintf(what, sizeof what, "the memory budget of %zu bytes is full",
                       l->budget->limit);
    else if (kvi_lsm_disk_space_lacks_files(l))
        (void)snprintf(what, sizeof what, KVI_LSM_DISK_FULL ", and refuses new files");
    else if (atomic_load(&l->disk_space.limited))
        (void)snprintf(what, sizeof what, "the limit kv_options.disk of %llu bytes is reached",
                       (unsigned long long)r->limit);
    return refuse(l, what, left, ways_to_shrink(l, left, 0));
}

int kvi_lsm_disk_space_explain(kvi_lsm *l, const char *failure)
{
    uint64_t left = atomic_load(&l->disk_space.left);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    /* The disk reports at least the reserve as free. So the failed background work has hit a limit
     * that the disk does not report. */
    if (left >= atomic_load(&l->disk_space.reserve))
        return kvi_error_set(KV_ENOSPC, "%s", failure);
    if (strncmp(failure, KVI_LSM_DISK_FULL, strlen(KVI_LSM_DISK_FULL)) == 0)
        /* Leaves out the byte counts from the background work's message. */
        failure = KVI_LSM_DISK_FULL;
    /* Advise deleting keys only for an in-memory store. On a disk, deletes need the background work
     * that has just failed. */
    return refuse(l, failure, left, l->ephemeral ? ways_to_shrink(l, left, 0) : "");
}

int kvi_lsm_disk_space_refuse_pinned(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    return kvi_error_set(
        KV_ENOSPC,
        "cannot delete: %llu bytes are left, %llu are needed for flushes and "
        "compactions, and a snapshot or iterator keeps the deleted keys; close it, or %s",
        (unsigned long long)kvi_lsm_disk_space_left(l),
        (unsigned long long)atomic_load(&l->disk_space.reserve), ways_to_grow(l));
}

int kvi_lsm_disk_space_refuse_large(kvi_lsm *l, uint64_t bytes, uint64_t more)
{
    unsigned long long left = kvi_lsm_disk_space_left(l);
    unsigned long long needed = atomic_load(&l->disk_space.reserve) + more;
    const char *shrink = ways_to_shrink(l, left, more);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    return kvi_error_set(KV_ENOSPC,
                         "cannot write %llu bytes at once: %llu bytes are left, and %llu are "
                         "needed for the log, a table and compactions; write less at once, %s%s",
                         (unsigned long long)bytes, left, needed, *shrink ? shrink : "or ",
                         ways_to_grow(l));
}

int kvi_lsm_restore_failure_detail(kvi_lsm *l, int err)
{
    KVI_ASSERT(err < 0);
    kvi_os_mutex_lock(&l->write_lock);
    err = err == KV_ENOSPC ? kvi_lsm_disk_space_explain(l, l->failure)
                           : kvi_error_set(err, "%s", l->failure);
    kvi_os_mutex_unlock(&l->write_lock);
    return err;
}
