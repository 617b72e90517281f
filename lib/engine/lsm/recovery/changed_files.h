/*
 * Finds out what other programs have done to a store's files since its last session.
 *
 * 1. The manifest and the logs are written in place. If one has a hard link, as after `cp -al`,
 *    recovery writes the log to tables and begins a new manifest. Then it only unlinks the shared
 *    files, so the other directory stays as it is. Tables never change, and may stay shared.
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_LSM_CHANGED_FILES_H
#define KVI_LSM_CHANGED_FILES_H

#include "engine/lsm/engine.h"

typedef struct kvi_lsm_changes {
    bool shared; /* the manifest or a log has a hard link (1) */
} kvi_lsm_changes;

/** Sets *out for the store's own files. Changes nothing. */
int kvi_lsm_changes_find(kvi_lsm *l, const kvi_dir_listing *files, kvi_lsm_changes *out)
    KVI_NODISCARD;

/** Unlinks a file that the store makes again when it needs it, if the file has a hard link and at
 *  most max_bytes. Returns whether it did. */
bool kvi_lsm_unlink_if_shared(kvi_lsm *l, const char *name, uint64_t max_bytes);

#endif
