/*
 * Late compaction, by which a placed store writes fewer bytes. Tokens spread its writes over all
 * keys, so every compaction of level 0 rewrites the levels that it reaches. Its readers are mostly
 * gets, for which another table costs only a check of a filter.
 *
 * 1. Level 0 and the targets of the other levels are KVI_LSM_LATE_FACTOR times as large.
 * 2. Level 0 takes deeper levels along (pick.h) only if level 1 is half full.
 * 3. Gets pay only their own time towards a read-triggered compaction. A node reads each key before
 *    it writes it, and a compaction would spare those reads little: new tables keep coming.
 * 4. It applies only while level 0 is far from stalling writers, and the disk has space for two
 *    copies of the larger levels 0 and 1. So a disk that fills has the usual sizes again before its
 *    space is low (disk_space.h).
 *
 * Any thread.
 */
#ifndef KVI_LSM_LATE_COMPACTION_H
#define KVI_LSM_LATE_COMPACTION_H

#include "engine/lsm/engine.h"

#define KVI_LSM_LATE_FACTOR 2u
#define KVI_LSM_LATE_STALL  3u /* writers stall at this multiple of the larger level 0, at least */
/* Replaces KVI_LSM_READ_COMPACTION_GET, without its factor of eight. */
#define KVI_LSM_LATE_GET    (KVI_LSM_READ_COMPACTION_GET / 8)

static inline bool kvi_lsm_compacts_late(const kvi_lsm *l)
{
    const kvi_lsm_sizes *s = &l->shape;
    uint64_t upper = (uint64_t)s->level0_compact * s->memtable_bytes + s->level1_bytes;

    return l->store.layout == KV_PLACED && !l->ephemeral &&
           s->level0_compact * KVI_LSM_LATE_FACTOR * KVI_LSM_LATE_STALL <= s->level0_stall &&
           atomic_load(&l->disk_space.left) >=
               atomic_load(&l->disk_space.reserve) + upper * KVI_LSM_LATE_FACTOR * 2;
}

#endif
