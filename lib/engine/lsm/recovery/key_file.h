/*
 * The key files of an encrypted store: kv_options.store_key_file and old_store_key_file. All bytes
 * of a file are the key.
 *
 * 1. A writable session syncs its key files before it changes anything in the store's directory. So
 *    no power loss leaves a store, or an acknowledged write, without its key.
 * 2. The *receipt* is an empty file in the store's directory, which records that a key file was
 *    synced. Its name is a hash of that file's path and stamp (os/fs.h). A session that finds the
 *    receipt of its key file syncs nothing, unless it creates the store or may change its key. A
 *    lost receipt costs only another sync, so receipts are never synced.
 * 3. A missing key file is created only if the directory has no store, and no files of one. A key
 *    file is never replaced or deleted, because another store may use it, too. Of two processes
 *    that create it at once, both use the file of the first.
 * 4. A read-only session syncs nothing when it opens. If it has found no receipt, it syncs its key
 *    files before it makes a checkpoint.
 * 5. A pipe is read once, and is not synced.
 *
 * One thread, while the store is being opened or closed. Any thread may call
 * kvi_lsm_key_files_sync() in between.
 */
#ifndef KVI_LSM_KEY_FILE_H
#define KVI_LSM_KEY_FILE_H

#include "engine/lsm/lsm.h"

typedef struct kvi_lsm_key_files kvi_lsm_key_files;

/** Prepares the keys of o for kvi_lsm_open(): reads o->keys.file and o->keys.old_file, creates and
 *  syncs them as necessary, and sets the keys of o to their contents. Refuses a key of zeros for a
 *  new store. Changes nothing in the store's directory. Sets *out to NULL if o has no key file.
 *  Returns the errors that kv_open() documents. */
int kvi_lsm_key_files_new(kvi_lsm_options *o, kvi_lsm_key_files **out) KVI_NODISCARD;

/** Wipes the keys after they have opened the store l, and records in its directory that the key
 *  file is synced. f may be NULL. */
void kvi_lsm_key_files_opened(kvi_lsm_key_files *f, kvi_lsm *l);

/** Syncs the key files, unless they are known to be on disk. A read-only session needs that before
 *  a checkpoint. A relative path refers to the present working directory. f may be NULL. */
int kvi_lsm_key_files_sync(const kvi_lsm_key_files *f) KVI_NODISCARD;

/** Wipes the keys. f may be NULL. */
void kvi_lsm_key_files_free(kvi_lsm_key_files *f);

/** Deletes the files that record the sync of a key file (receipts) from a locked directory. */
int kvi_lsm_key_files_remove_receipts(kvi_os_dir *dir) KVI_NODISCARD;

#endif
