/*
 * Creates the files of a store, in a directory that other programs may use too. Any thread.
 *
 * 1. A file is written under a temporary name that only libkv uses, and gets its real name when its
 *    contents are on disk. So a crash leaves files that are recognized either by their name or by
 *    their contents (lsm/recovery/own_files.h).
 * 2. A file never replaces another one. Numbers whose name is taken are skipped. If another program
 *    takes the name meanwhile, the rename returns KV_EEXIST, and the caller starts again with
 *    another number.
 */
#ifndef KVI_MANIFEST_NEW_FILE_H
#define KVI_MANIFEST_NEW_FILE_H

#include <stdatomic.h>

#include "engine/manifest/file_names.h"

/** One of the functions of file_names.h that build a file name from a file number. */
typedef void kvi_file_name_fn(kvi_file_name out, uint64_t number);

/** Takes file numbers from *next, and returns the first one whose file name does not exist in dir.
 *  Keeps this thread's error detail. */
uint64_t kvi_new_file_number(kvi_os_dir *dir, _Atomic uint64_t *next, kvi_file_name_fn *name_of);

/** Creates the file with this number under its temporary name. Replaces a file of that name that a
 *  crash has left. */
int kvi_new_file_create(kvi_os_dir *dir, uint64_t number, kvi_os_file **out) KVI_NODISCARD;

/** Renames a file whose contents nothing needs yet. Does not sync the directory. KV_EEXIST: the
 *  name is taken. After a failure, the caller needs to delete only `from`. */
int kvi_new_file_rename(kvi_os_dir *dir, const char *from, const char *to) KVI_NODISCARD;

/** Gives the file, which was synced, its real name, as kvi_new_file_rename() does. file is its open
 *  handle, or NULL. Later error details of that handle use the new name. */
int kvi_new_file_name(kvi_os_dir *dir, uint64_t number, const char *name, kvi_os_file *file)
    KVI_NODISCARD;

/** Deletes the file, which still has its temporary name. If that fails, the next open deletes it.
 *  Keeps this thread's error detail. */
void kvi_new_file_abandon(kvi_os_dir *dir, uint64_t number);

#endif
