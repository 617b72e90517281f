/*
 * Tells the files of a store from those of other programs, which may have the same kind of name:
 * 20261226.log is a valid name of a log. Only the store's own files are read, renamed or deleted.
 *
 * 1. A file is the store's if CURRENT or the manifest names it, whatever it contains. So damage to
 *    such a file is found when it is read.
 * 2. Any other file is the store's if its contents prove it (file_proof.h), or if it has the
 *    temporary name of manifest/new_file.h.
 * 3. The manifest does not name every log. So a log that was emptied or completely overwritten has
 *    no proof. A file without proof is *ambiguous* if a needed log could have its number, and if it
 *    either has the size of an emptied or overwritten log, or has the number of the oldest needed
 *    log. An ambiguous file is never changed. Recovery fails unless the other logs show that no
 *    write is missing.
 *
 * One thread, while the store is being opened or removed.
 */
#ifndef KVI_LSM_OWN_FILES_H
#define KVI_LSM_OWN_FILES_H

#include "engine/lsm/files/file_proof.h"
#include "engine/manifest/manifest.h"

/** A log's file number is at most this far from the highest file number that is known to be used.
 *  The numbers in between were taken by failed operations that left no file. */
#define KVI_LSM_LOG_DISTANCE_MAX 64u

/** What is known about the store, to decide which files belong to it. If only `prover` is set,
 *  nothing is known. */
typedef struct kvi_lsm_known {
    kvi_lsm_prover prover;
    uint64_t manifest_no; /* number of the manifest that CURRENT names; 0: unknown */
    /* The state read from the manifest. Its `version` may be NULL. If `state` is NULL, the state is
     * unknown, and no file is reported as having an unclear owner. */
    const kvi_manifest_state *state;
    bool whole;  /* `state` lists all tables that the store needs */
    bool logged; /* the store is expected to have had a log */
} kvi_lsm_known;

/** Replaces *out, which is empty or an earlier listing, by a list of the store's own files. Fails
 *  if an unreadable file may contain data that the store needs. */
int kvi_lsm_own_files_read(kvi_dir_listing *out, const kvi_lsm_known *known) KVI_NODISCARD;

#endif
