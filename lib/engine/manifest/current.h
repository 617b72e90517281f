/*
 * CURRENT: the file that makes a directory a store, and names its manifest (format:
 * manifest_format.h). It is always replaced as a whole, by a synced rename. So a truncated or
 * invalid one is damage, never an interrupted creation.
 */
#ifndef KVI_MANIFEST_CURRENT_H
#define KVI_MANIFEST_CURRENT_H

#include "engine/crypt/crypt.h"
#include "system/os/fs.h"

/** Reads CURRENT. Returns KV_OK, KV_ENOENT if there is no store, KV_EFORMAT or KV_ECORRUPT. Changes
 *  nothing. */
int kvi_current_read(kvi_os_dir *dir, uint8_t store_id[16], uint64_t *manifest_no) KVI_NODISCARD;

/** Reads CURRENT, and passes its keyring to kvi_crypt_unlock(). Returns the errors of both. */
int kvi_current_unlock(kvi_os_dir *dir, kvi_crypt *crypt, uint8_t store_id[16],
                       uint64_t *manifest_no) KVI_NODISCARD;

/** Writes and syncs the next CURRENT under its temporary name, replacing one that a crash left.
 *  crypt may be NULL. */
int kvi_current_prepare(kvi_os_dir *dir, const uint8_t store_id[16], uint64_t manifest_no,
                        const kvi_crypt *crypt) KVI_NODISCARD;

/** Durably renames the file that kvi_current_prepare() has written to CURRENT. After a failure
 *  either version of CURRENT may be on disk. */
int kvi_current_switch(kvi_os_dir *dir) KVI_NODISCARD;

#endif
