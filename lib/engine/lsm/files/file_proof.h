/*
 * Examines the contents of a file to find out whether libkv has written it. The file may be damaged
 * or incomplete, so one intact sign is enough. Changes nothing on disk. Any thread.
 */
#ifndef KVI_LSM_FILE_PROOF_H
#define KVI_LSM_FILE_PROOF_H

#include "engine/manifest/dir_listing.h"
#include "engine/manifest/version.h"

/** A salvage appends this to the name of a damaged file. */
#define KVI_LSM_KEPT_SUFFIX ".damaged"

/** Distance of a table's magic number from the end of the file. */
#define KVI_LSM_FOOTER_MAGIC 12u

typedef struct kvi_lsm_prover {
    const kvi_mem *mem;
    kvi_os_dir *dir;
    const uint8_t *store_id; /* 16 bytes; NULL: unknown, so only magic numbers identify files */
} kvi_lsm_prover;

/** Sets *own to whether f is a regular file whose contents show that libkv wrote it, as the kind of
 *  file that its name says. On failure *own is false. */
int kvi_lsm_file_prove(const kvi_lsm_prover *p, const kvi_dir_entry *f, bool *own) KVI_NODISCARD;
/** Like kvi_lsm_file_prove(), for a file that was listed as f and has since been renamed to
 *  `name`. */
int kvi_lsm_file_prove_renamed(const kvi_lsm_prover *p, const kvi_dir_entry *f, const char *name,
                               bool *own) KVI_NODISCARD;

/** Sets *own to whether the log whose header is lost still has a valid first record or watermark
 *  (the record of its synced length). May read much of the file. */
int kvi_lsm_file_prove_headless(const kvi_lsm_prover *p, uint64_t log, bool *own) KVI_NODISCARD;

/** Returns KV_ECORRUPT if the file of a table is missing, or is what an unfinished copy leaves: it
 *  is too short, or its end is allocated but not written. */
int kvi_lsm_file_check_complete(kvi_os_dir *dir, const kvi_version_file *f) KVI_NODISCARD;

/** Sets *used to whether CURRENT has ever named this manifest. A manifest that a crash has left
 *  unused has nothing after its first record. Copies the 16 bytes of the store's id from its header
 *  to store_id. */
int kvi_lsm_manifest_was_used(const kvi_mem *mem, kvi_os_dir *dir, uint64_t number,
                              uint8_t *store_id, bool *used) KVI_NODISCARD;

#endif
