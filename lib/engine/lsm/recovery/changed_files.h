/*
 * Finds out what other programs have done to a store's files since its last session.
 *
 * 1. The manifest and the logs are written in place. If one has a hard link, as after `cp -al`,
 *    recovery writes the log to tables and begins a new manifest. Recovery never writes to the
 *    shared files, but only unlinks them, so the other directory stays unchanged. Tables never
 *    change, and may stay shared.
 * 2. Tools such as cp and tar sync nothing. A file that has changed after the time that is stamped
 *    in the manifest (manifest/manifest.h, rule 10) may be an unsynced copy, and is synced before
 *    the store relies on it. If the manifest itself or CURRENT has changed, the directory counts as
 *    *copied*, and so do all its files. A false alarm only costs time.
 * 3. Tables are examined only if the directory or a log has changed, so that an untouched store
 *    needs no system call for each table. A single table that was overwritten in place is noticed
 *    when it is read.
 * 4. A copy tool may still be running, and would overwrite new writes. So a store does not open for
 *    writing with a table that is missing or incomplete. The exception is a cluster node that was
 *    not copied, because it gets the data from replicas (damage.h).
 * 5. A copy may also deliver files that the store does not need, such as an empty log. So after a
 *    change of the directory, the store skips the file numbers that such files can have.
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_LSM_CHANGED_FILES_H
#define KVI_LSM_CHANGED_FILES_H

#include "engine/lsm/engine.h"

/** Finds out what other programs have done to the store's files, and sets l->changes. Fails if a
 *  table is missing or incomplete, because a program may still be copying the store. Changes
 *  nothing on disk. */
int kvi_lsm_changes_find(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
    KVI_NODISCARD;

/** Syncs the files that other programs may have written, and their names, because tools such as cp
 *  sync nothing. */
int kvi_lsm_changes_sync(kvi_lsm *l, const kvi_manifest_state *state, const kvi_dir_listing *files)
    KVI_NODISCARD;

/** Unlinks the file if it has another hard link, and its size is at most max_bytes. Returns whether
 *  it did. Only for files that the store recreates when it needs them. */
bool kvi_lsm_unlink_if_shared(kvi_lsm *l, const char *name, uint64_t max_bytes);

#endif
