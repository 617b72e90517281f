/*
 * A frozen directory: files of a store as they were at one moment, whatever their writer does
 * afterwards. freeze.h fills it. It implements the reading calls of os/fs.h.
 *
 * 1. A file is a copy in memory, a held descriptor, or a name that is passed on to the live
 *    directory. No other name exists. The id and the time of a file are those of its live name.
 * 2. The directory has no call that changes or locks anything. It cannot make hard links either,
 *    because the live name of a table may be gone. So a checkpoint copies from the descriptors.
 * 3. All files must be closed before the directory is closed.
 *
 * One thread fills the directory, while none of its files is open. Afterwards any thread may read.
 */
#ifndef KVI_LSM_FROZEN_DIR_H
#define KVI_LSM_FROZEN_DIR_H

#include "engine/manifest/dir_listing.h"
#include "system/base/map.h"

typedef struct kvi_lsm_frozen_dir {
    kvi_os_dir base;
    const kvi_mem *mem;
    kvi_os_dir *live;                          /* owned */
    kvi_map files[KVI_FILE_NAME_IS_TABLE + 1]; /* for each kind of file, a map by file number */
} kvi_lsm_frozen_dir;

/** Creates an empty directory. On success it owns live, and closing `base` frees both. */
int kvi_lsm_frozen_dir_new(const kvi_mem *mem, kvi_os_dir *live, kvi_lsm_frozen_dir **out)
    KVI_NODISCARD;

/** Adds or replaces f as an in-memory file of `size` bytes. The caller writes its first len bytes
 *  to *bytes, which the directory owns. The rest reads as zeros. */
int kvi_lsm_frozen_dir_put(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, size_t len, uint64_t size,
                           uint8_t **bytes) KVI_NODISCARD;

/** Adds f, a live file that never changes, by keeping it open, unless it is open already. If `map`
 *  is set, also tries to map it. */
int kvi_lsm_frozen_dir_hold(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, bool map) KVI_NODISCARD;

/** Adds the name f, for which calls are passed on to the live directory. */
int kvi_lsm_frozen_dir_pass(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f) KVI_NODISCARD;

/** Removes the files of a kind that are not listed, or whose number is below least. */
void kvi_lsm_frozen_dir_retain(kvi_lsm_frozen_dir *d, enum kvi_file_name_kind kind,
                               const kvi_dir_listing *listed, uint64_t least);

#endif
