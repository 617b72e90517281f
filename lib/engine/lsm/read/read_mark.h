/*
 * Tells whether the result of an earlier get still holds, without a search of the tables. The
 * reader takes a *mark* before that get.
 *
 * 1. While the version of the tables stays the same, the memtables have every write and range
 *    tombstone since the mark. So only they are asked for newer entries.
 * 2. With another version, every key counts as changed. Sequence numbers cannot tell more: ingested
 *    entries have old ones, a compaction may drop a delete together with its value, and the removal
 *    of a damaged table leaves no entry.
 * 3. Expiry is no change. Nor is damage to the file from which the right value was read.
 *
 * Any thread. A mark holds no resources, and is valid until the store is closed.
 */
#ifndef KVI_LSM_READ_MARK_H
#define KVI_LSM_READ_MARK_H

#include "engine/lsm/lsm.h"

typedef struct kvi_lsm_read_mark {
    uint64_t edits; /* kvi_version.edits of the current version */
    uint64_t seq;   /* the last published sequence */
} kvi_lsm_read_mark;

kvi_lsm_read_mark kvi_lsm_read_mark_now(kvi_lsm *l);

/** Returns true only if the key has not changed since the mark. Never reads the disk. */
bool kvi_lsm_is_unchanged(kvi_lsm *l, kvi_slice key, kvi_lsm_read_mark since);

#endif
