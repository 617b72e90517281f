/*
 * A frozen directory: files of a store as they were at one moment, whatever their writer does
 * afterwards. freeze.h fills it. It implements the reading calls of os/fs.h.
 *
 * 1. A file is a copy in memory, a held descriptor, or a name that is passed on to the live
 *    directory. No other name exists. A file reports the id and the change time of the same name in
 *    the live directory.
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

/** Creates an empty directory. On success the new directory owns `live`, and closing (*out)->base
 *  frees both. */
int kvi_lsm_frozen_dir_new(const kvi_mem *mem, kvi_os_dir *live, kvi_lsm_frozen_dir **out)
    KVI_NODISCARD;

/** Adds or replaces f as an in-memory file of `size` bytes. Sets *bytes to a buffer that the
 *  directory owns. The caller fills it with the file's first len bytes. The rest of the file reads
 *  as zeros. */
int kvi_lsm_frozen_dir_put(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, size_t len, uint64_t size,
                           uint8_t **bytes) KVI_NODISCARD;

/** Adds f, a file of the live store that never changes, to the frozen directory. Does not copy the
 *  file, but opens it and keeps it open. If `map` is set, also tries to map the file. Does nothing
 *  if f was added already. */
int kvi_lsm_frozen_dir_hold(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f, bool map) KVI_NODISCARD;

/** Adds the file f without freezing it: calls for it go to the writer's real directory. */
int kvi_lsm_frozen_dir_pass(kvi_lsm_frozen_dir *d, const kvi_dir_entry *f) KVI_NODISCARD;

/** Removes each file of this kind that is not in `listed`, or whose number is below `least`. */
void kvi_lsm_frozen_dir_retain(kvi_lsm_frozen_dir *d, enum kvi_file_name_kind kind,
                               const kvi_dir_listing *listed, uint64_t least);

#endif
