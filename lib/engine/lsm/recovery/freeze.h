/*
 * Freezing (KV_FROZEN): takes a consistent snapshot of a store's files while a writer may change
 * them. If the files are copied in the following order, they look like the files after a crash, so
 * the read-only recovery can run on them:
 *
 *   manifest -> list -> copy the logs -> list -> manifest -> hold its tables
 *
 * 1. The first manifest only tells which logs are not worth copying.
 * 2. The logs are copied newest first. If the copy of a log has a record, the older logs were
 *    complete before they were copied. So the copying causes no gap in the sequence of records.
 * 3. The header of a journal is copied before its records, so the copy has all records below the
 *    synced length that the header records (the watermark).
 * 4. The manifest that counts is copied after the logs. A writer reuses or deletes a log only if it
 *    is empty or below the minimum log number. So this manifest covers each log that has vanished.
 * 5. A writer deletes a table or a manifest only after the store's state has ceased to name that
 *    file. If such a file is missing, the manifest is copied again. If the same file is then
 *    missing again, the store is damaged.
 * 6. Recovery can still fail because of a race: the state that the writer records when it closes
 *    may refer to writes that came after the copies. So a KV_ECORRUPT from recovery counts only if
 *    the two copies of the manifest are equal, and the two directory listings, too.
 * 7. A log may link to a later log that was begun after the copies were made. The link is removed
 *    from the copy, unless the later log is missing.
 * 8. An ingestion is not ordered with the writes in the log (background/ingest.h, 3). An ingestion
 *    that ends during the freezing may be present, although earlier writes from that time are not.
 * 9. If the writer has changed nothing, recovery also gets files that the state does not name,
 *    because they may show that the state is outdated (newer_files.h). Only files of the first
 *    listing count, because later files may have writes that came after the copies.
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_LSM_FREEZE_H
#define KVI_LSM_FREEZE_H

#include "engine/lsm/engine.h"

#define KVI_LSM_FREEZE_ATTEMPTS_MAX 20u

/** How often a writer has interfered with one kv_open() with KV_FROZEN. It begins zeroed. */
typedef struct kvi_lsm_race {
    unsigned spoiled; /* number of attempts to open that failed because the writer changed files */
    /* The last attempt has succeeded, but the store's writer changed files during it. */
    bool disturbed;
} kvi_lsm_race;

/** Replaces the engine's directory by a snapshot of the store's files (frozen_dir.h). The engine
 *  closes its directory also after a failure. Returns KV_EBUSY if too many attempts have failed
 *  because a writer changed the files meanwhile. */
int kvi_lsm_freeze(kvi_lsm *l, kvi_lsm_race *race) KVI_NODISCARD;

/** Counts an attempt that the writer has spoiled, and logs this thread's error detail. Returns
 *  KVI_AGAIN, or KV_EBUSY after the last attempt. */
int kvi_lsm_freeze_spoiled(const kvi_lsm *l, kvi_lsm_race *race) KVI_NODISCARD;

#endif
