/*
 * Checks that the files which recovery would delete have nothing newer than the recovered state.
 * Such files can have newer data if an older CURRENT, manifest or log has come back, as when a
 * backup is copied over the directory of a store. These files are newer:
 *
 * 1. A manifest that was in force, and has a higher number than the one that CURRENT names.
 * 2. A table with a write after the recovered state, and with a file number that the manifest has
 *    not given out (rule 11 in manifest.h).
 * 3. In a copied directory (changed_files.h): a log with a write after the recovered state,
 *    although the manifest counts that log as flushed.
 * 4. A manifest that was in force in another store, because its tables would be deleted with it.
 *
 * A salvage uses such tables and logs (salvage_newer.c), and keeps such manifests like damaged
 * files. One thread, while the store is being opened.
 */
#ifndef KVI_LSM_NEWER_FILES_H
#define KVI_LSM_NEWER_FILES_H

#include "engine/lsm/engine.h"

#define KVI_LSM_RESTORE_REMEDY \
    "if a backup was copied over an older directory, restore it into an empty one"
/** Advice appended to the error message when an open finds files from different points in time. */
#define KVI_LSM_MIXED_REMEDY \
    KVI_LSM_RESTORE_REMEDY "; otherwise put the newest CURRENT, MANIFEST and logs back"

/** Returns KV_ECORRUPT if the directory has another manifest that has been in use, and that is
 *  newer than the one in CURRENT or belongs to another store. A salvage records the finding instead
 *  of failing. */
int kvi_lsm_check_other_manifests(kvi_lsm *l, const kvi_manifest_state *state,
                                  const kvi_dir_listing *files) KVI_NODISCARD;

/** Returns KV_ECORRUPT if a table or log that the manifest does not refer to has a write above
 *  last_seq, the newest one that was recovered. A salvage records the finding instead of
 *  failing. */
int kvi_lsm_check_other_data(kvi_lsm *l, const kvi_manifest_state *state,
                             const kvi_dir_listing *files, uint64_t last_seq) KVI_NODISCARD;

/** Returns whether the unreferenced file f is a table that was quarantined as damaged, and whose
 *  keys the version v records as lost. Then f may be the only copy of these keys. */
bool kvi_lsm_table_is_missed(kvi_lsm *l, const kvi_version *v, const kvi_dir_entry *f);

#endif
