/*
 * Makes a document whose epoch and next keyspace id are far above those of the previous one
 * (decisions/skip.h). The ids in between count as those of dropped keyspaces.
 */
#ifndef KVI_RING_SKIP_H
#define KVI_RING_SKIP_H

#include "ring/ring.h"

/** Returns the same ring, with its plan, with this epoch and this id for the next keyspace. Neither
 *  may be lower than that of ring. KV_ENOMEM. */
int kvi_ring_skip(const kvi_ring *ring, uint64_t epoch, uint32_t next_space_id, kvi_ring **out)
    KVI_NODISCARD;

#endif
