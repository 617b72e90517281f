/*
 * Files in doubt: a lack of disk space has left it unknown what the log or the manifest has on
 * disk. A disk that copies on write may refuse a write in place, and a sync, too.
 *
 * 1. A file in doubt is never written or synced again. The flush task writes its contents from
 *    memory to new files: the state to a new manifest, and the memtables to tables.
 * 2. Until then writes wait for that task, or fail with KV_ENOSPC (disk_space.h, 3). So nothing is
 *    built on a record or an edit that a crash may bring back or take away.
 * 3. The doubt about the log covers all segments that were in use. It ends when the minimum log
 *    number in the manifest is above them. Until then a flush takes the place of a sync.
 * 4. The doubt about the manifest ends with a roll. Until then, the tables that its last edit would
 *    have added are kept.
 * 5. If the disk was too full for a segment at the open, the log is in doubt from its first segment
 *    on until the manifest names that.
 *
 * Any other failure of the log or the manifest breaks the engine (lsm.h, 5).
 */
#ifndef KVI_LSM_DOUBT_H
#define KVI_LSM_DOUBT_H

#include <stdatomic.h>

#include "system/base/base.h"

typedef struct kvi_lsm kvi_lsm;

typedef struct kvi_lsm_doubt {
    /* Number of the newest segment in doubt; 0: none. Written under `write_lock`. */
    _Atomic uint64_t log;
    _Atomic bool manifest; /* written under `manifest_lock` */
    /* The result of an edit that may be on disk, referenced; or NULL. `manifest_lock` protects
     * it. */
    struct kvi_version *version;
} kvi_lsm_doubt;

static inline bool kvi_lsm_doubt_exists(kvi_lsm_doubt *d)
{
    return atomic_load_explicit(&d->log, memory_order_relaxed) > 0 ||
           atomic_load_explicit(&d->manifest, memory_order_relaxed);
}

/** Puts the log in doubt, and requests the flush task. Requires `log_sync_lock`. */
void kvi_lsm_doubt_log(kvi_lsm *l);

/** Returns KV_OK if the log may be written and synced, KV_ENOSPC if it is in doubt, and KV_EIO if
 *  the engine is broken. */
int kvi_lsm_doubt_check_log(kvi_lsm *l) KVI_NODISCARD;

/** Does the next step that ends a doubt. It may leave a memtable to be flushed. Called by the flush
 *  task before each flush. */
int kvi_lsm_doubt_resolve(kvi_lsm *l) KVI_NODISCARD;

/** Leaves the tables of an edit in doubt to the next session. For closing: no task runs. */
void kvi_lsm_doubt_deinit(kvi_lsm_doubt *d);

#endif
