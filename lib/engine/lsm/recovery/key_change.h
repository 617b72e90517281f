/*
 * Changes the key of a store, or encrypts an unencrypted one, as a part of recovery. Existing
 * tables are converted later (conversion.h).
 *
 * The order on disk is: write the replayed log to tables with a new secret -> write a manifest with
 * that secret -> switch CURRENT, which has the keyring -> delete the old manifest and all old logs
 * -> sync the directory.
 *
 * 1. Before the switch, only the old key opens the store, and the new files are orphans. After it,
 *    only the new key does.
 * 2. No old log is continued or reused, because its header has the old keyring, and its tail has
 *    old records.
 * 3. A session cannot see whether an earlier one has completed the last two steps. So each session
 *    that asks for a key change repeats the deletions and the directory sync, and fails if they
 *    fail.
 * 4. If every entry of the keyring is still needed by some table, the store is first opened with
 *    the old key. That session rewrites the tables of the secret that covers the fewest bytes,
 *    which frees the entry of that secret.
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_LSM_KEY_CHANGE_H
#define KVI_LSM_KEY_CHANGE_H

#include "engine/lsm/engine.h"

/** If the encryption key must change, adds a new secret, which encrypts the files of this session.
 *  v lists the existing tables. Changes nothing on disk. Returns the errors of
 *  kvi_crypt_change(). */
int kvi_lsm_key_change_begin(kvi_lsm *l, const kvi_version *v) KVI_NODISCARD;

/** Returns whether this session has added a new encryption secret, for a key change. */
bool kvi_lsm_key_change_is_begun(const kvi_lsm *l);

/** Unlinks a file that nothing refers to. If it is a table that is not encrypted with the newest
 *  key, also syncs the directory. Returns the result of the unlink. */
int kvi_lsm_key_change_unlink(kvi_lsm *l, const kvi_dir_entry *f, const char *name) KVI_NODISCARD;

/** Frees an entry of the full keyring, by re-encrypting the tables that use one old secret, unless
 *  damaged tables prevent that. l is open with the old key, and can only be closed afterwards.
 *  Returns the errors of a compaction. */
int kvi_lsm_key_change_free_secret(kvi_lsm *l) KVI_NODISCARD;

/** Completes a key change, after the unreferenced files were deleted: checks that the logs and
 *  manifests with the old key are gone, and syncs the directory. A read-only store instead counts
 *  all files with an old key, including unreferenced ones, in kvi_lsm_conversion.left. */
int kvi_lsm_key_change_finish(kvi_lsm *l, const kvi_dir_listing *files) KVI_NODISCARD;

#endif
