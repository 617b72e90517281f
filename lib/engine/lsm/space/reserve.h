/*
 * Computes the disk reserve: the free space that puts must leave, so that deletes, flushes and
 * compactions can go on (disk_space.h). Any thread; the caller does not hold `write_lock`.
 */
#ifndef KVI_LSM_RESERVE_H
#define KVI_LSM_RESERVE_H

#include "engine/lsm/engine.h"

/** Returns the bytes of the entries in the memtables. */
uint64_t kvi_lsm_reserve_unflushed_bytes(kvi_lsm *l);
/** Returns the size of the largest compaction to keep space for. `meanwhile` is the part of the
 *  disk reserve for other work during the compaction. A usual compaction takes all of levels 0 and
 *  1, or one table of a lower level with the tables under it. A table exceeds its target size by
 *  one entry at most. A compaction that would exceed the limit of the reserve is divided, down to a
 *  few tables (pick.h). The result also covers the running compaction, which may be larger if there
 *  was space for it. */
uint64_t kvi_lsm_reserve_compaction_bytes(const kvi_lsm *l, const kvi_version *v,
                                          uint64_t meanwhile);
/** Returns the bytes that other work writes while the largest compaction runs: the memtables, the
 *  next log segment, the manifest, and further deletes. */
uint64_t kvi_lsm_reserve_meanwhile_bytes(kvi_lsm *l, const kvi_version *v);
/** Returns the size of the whole reserve, and updates disk_space.entry_bytes. */
uint64_t kvi_lsm_reserve_bytes(kvi_lsm *l);
/** Returns the size of the largest table of a version, in bytes. */
uint64_t kvi_lsm_reserve_largest_table(const kvi_version *v);

#endif
