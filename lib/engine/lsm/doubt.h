/*
 * Files in doubt: a lack of disk space has left it unknown what the log or the manifest has on
 * disk. A copy-on-write file system may refuse a write in place, and a sync, too.
 *
 * 1. A file in doubt is never written or synced again. The flush task writes its contents from
 *    memory to new files: the state to a new manifest, and the memtables to tables.
 * 2. Until the file is replaced, writes wait for the flush task, or fail with KV_ENOSPC
 *    (disk_space.h, rule 3). So no write depends on a log record or manifest edit that may or may
 *    not survive a crash.
 * 3. The doubt about the log covers all segments that were in use. The doubt ends when the minimum
 *    log number in the manifest is above the numbers of these segments. Until then a flush takes
 *    the place of a sync.
 * 4. The doubt about the manifest ends when a new manifest is written. Until then, the tables that
 *    the failed edit would have added are kept.
 * 5. If the disk was too full for a log segment at the open, the first segment is created later.
 *    The log is then in doubt until the manifest names that segment.
 *
 * Any other failure of the log or the manifest puts the engine into its failed state (lsm.h, rule
 * 5).
 */
#ifndef KVI_LSM_DOUBT_H
#define KVI_LSM_DOUBT_H

#include <stdatomic.h>

#include "system/base/base.h"

typedef struct kvi_lsm kvi_lsm;

typedef struct kvi_lsm_doubt {
    /* Number of the newest log segment whose contents on disk are unknown; 0: none. Written under
     * `write_lock`. */
    _Atomic uint64_t log;
    /* The manifest's contents on disk are unknown. Written under `manifest_lock`. */
    _Atomic bool manifest;
    /* If a manifest edit has failed but may still be on disk: the version that this edit would
     * produce. Otherwise NULL. This reference keeps the version's tables from being deleted.
     * `manifest_lock` protects the field. */
    struct kvi_version *version;
} kvi_lsm_doubt;

static inline bool kvi_lsm_doubt_exists(kvi_lsm_doubt *d)
{
    return atomic_load_explicit(&d->log, memory_order_relaxed) > 0 ||
           atomic_load_explicit(&d->manifest, memory_order_relaxed);
}

/** Records that a full disk has left the log's contents unknown, and requests the flush task to
 *  replace the log. Requires `log_sync_lock`. */
void kvi_lsm_doubt_log(kvi_lsm *l);

/** Returns KV_OK if the log may be written and synced. Returns KV_ENOSPC if a full disk has left
 *  its contents unknown, and KV_EIO if the engine is broken. */
int kvi_lsm_doubt_check_log(kvi_lsm *l) KVI_NODISCARD;

/** Does the next step to replace a log or manifest whose contents on disk are unknown. The step may
 *  queue a memtable for flushing. Called by the flush task before each flush. */
int kvi_lsm_doubt_resolve(kvi_lsm *l) KVI_NODISCARD;

/** A manifest edit that has failed may have reached the disk anyway. This keeps the tables of such
 *  an edit from being deleted, because the next session may need them. Called by the close, when no
 *  task runs. */
void kvi_lsm_doubt_deinit(kvi_lsm_doubt *d);

#endif
