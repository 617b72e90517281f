/*
 * Admits a write: the one place that decides whether a write has to wait, and for what.
 *
 *   reason, in the order of the checks       ends by                      in kv_stats()
 *   disk space is low (disk_space.h)         compactions that free some   stalls_disk
 *   space is nearly gone, under a snapshot   compactions that free some   stalls_disk
 *   space is low, and earlier deletes wait   flushes and compactions      stalls_disk
 *   the write is too large for the space     flushes and compactions      stalls_disk
 *   no log segment is ready                  the segment task             stalls_log
 *   a file is in doubt (doubt.h)             the flush task               stalls_disk
 *   too many range tombstones                compactions                  stalls_ranges
 *   both full memtables wait for a flush     a flush                      stalls_memtable
 *   a large write finds one full memtable    a flush                      stalls_memtable
 *   level 0 has too many tables              compactions                  stalls_level0
 *   a small store lacks space to compact     compactions                  stalls_disk
 *   no memory for another memtable           flushes, readers             stalls_memtable
 *
 * A write that does not have to wait may still be throttled (throttle.h).
 */
#ifndef KVI_LSM_ADMISSION_H
#define KVI_LSM_ADMISSION_H

#include "engine/lsm/policy/table_size.h"

/** The space that a write needs, computed before that space is reserved. */
typedef struct kvi_lsm_write_size {
    size_t memtable;  /* most bytes that the write can take in the memtable */
    size_t payload;   /* bytes of the log record's payload */
    size_t record;    /* bytes of the log record with header and padding; 0: no log */
    uint32_t deletes; /* deleted keys and ranges */
    uint32_t ranges;  /* deleted ranges */
} kvi_lsm_write_size;

/** Claims space for w in the active memtable, and rotates that memtable if it is full. Also checks
 *  that there is space in the log and on the disk. Returns KVI_PENDING if w is stalled: its waiter
 *  is woken to try again. Returns KV_ENOSPC or KV_ENOMEM if waiting would not help. Requires
 *  `write_lock`. */
int kvi_lsm_admit_write(kvi_lsm *l, kvi_lsm_write *w, const kvi_lsm_write_size *size) KVI_NODISCARD;

/** Returns the number of tables in level 0 that stalls writers. The number is small while disk
 *  space is low, because deletes free space only by compaction. It is 1 if the tables in level 0
 *  have such long keys that their metadata takes too much memory (table_size.h). */
static inline uint32_t kvi_lsm_level0_stall(const kvi_version *v, const kvi_lsm_sizes *shape,
                                            bool low_space)
{
    if (kvi_lsm_descriptions_fill_level0(v, shape))
        return 1;
    return low_space ? 2 : shape->level0_stall;
}

#endif
