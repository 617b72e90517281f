/*
 * Recovery: restores the engine's state from the files in the directory. One thread, while the
 * store is being opened.
 */
#ifndef KVI_LSM_RECOVER_H
#define KVI_LSM_RECOVER_H

#include "engine/lsm/engine.h"

/** Sets the layout of the store, and the engine settings (l->traits) that depend on the layout. */
void kvi_lsm_set_layout(kvi_lsm *l, uint8_t layout);

/** Sets the identity of the engine's store, on which the checksums of its files depend. */
void kvi_lsm_set_identity(kvi_lsm *l, const kvi_manifest_store *store);

/** Sets *remains to whether the directory has files of a store: tables, logs, or a manifest that
 *  CURRENT has ever named. */
int kvi_lsm_find_store_files(const kvi_mem *mem, kvi_os_dir *dir, bool *remains) KVI_NODISCARD;

/** Creates a new store in the directory: identity, empty version, manifest. Returns KV_ECORRUPT if
 *  the directory has tables, logs or a used manifest but no CURRENT. */
int kvi_lsm_create(kvi_lsm *l, const kvi_lsm_options *o) KVI_NODISCARD;

/** Loads the manifest, replays the log, makes the recovered state durable, and deletes files that
 *  nothing refers to: unfinished tables, old manifests, flushed log segments. Sets the engine's
 *  view, sequences, segments and manifest. Detects every error before it changes anything. Applies
 *  o->layout and o->table_format. Returns KVI_AGAIN if the disk was full, and the ballast
 *  (ballast.h) has been released: the caller begins again with a new engine. */
int kvi_lsm_recover(kvi_lsm *l, const kvi_lsm_options *o) KVI_NODISCARD;

/** Frees the engine, even if it was only partly opened. No background task may be running. */
void kvi_lsm_free(kvi_lsm *l);

#endif
