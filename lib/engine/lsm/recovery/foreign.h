/*
 * Recognizes directories and files of other storage engines, to refuse them by name and leave them
 * unchanged. One thread, while the store is being opened.
 */
#ifndef KVI_LSM_FOREIGN_H
#define KVI_LSM_FOREIGN_H

#include "system/os/fs.h"

/** Checks a directory whose CURRENT file is missing (`current` is KV_ENOENT) or damaged (`current`
 *  is KV_ECORRUPT). Returns KV_EFORMAT, with the engine's name in the thread's error detail, if
 *  another engine keeps its data there. If `may_create` is set, a store is to be created there, so
 *  files that a store can coexist with do not matter. Returns KV_OK if the directory cannot be
 *  read. */
int kvi_lsm_foreign_check(kvi_os_dir *dir, const char *path, int current, bool may_create)
    KVI_NODISCARD;

/** Improves the error text after a failed attempt to open the directory `path`, and returns err. If
 *  path is a file of another engine, the thread's error detail names that engine. */
int kvi_lsm_foreign_explain(kvi_os_fs *fs, const char *path, int err);

#endif
