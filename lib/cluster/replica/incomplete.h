/*
 * Decides whether this replica marks its answers to reads as incomplete. Such answers alone form no
 * read quorum (coordinator/read/read.h, 7), because they may lack acknowledged writes:
 *
 * 1. A replica whose disk is full or has failed cannot store the writes that it has missed.
 * 2. A replica whose disk hangs or lags still answers reads from memory, while fallback replicas
 *    acknowledge writes in its place. They do so if it refuses the writes (apply.c, 4 and 5), or if
 *    it is silent for longer than KVI_DISK_STALLED_NS.
 * 3. After its last refusal, the replica lacks these writes until their hints arrive.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_INCOMPLETE_H
#define KVI_REPLICA_INCOMPLETE_H

#include "cluster/port/cluster.h"

/* The time for the hints to arrive. It must exceed KVI_HANDOFF_PAUSE_MAX_NS. */
#define KVI_INCOMPLETE_NS KVI_MINUTE_NS

/** Returns true if other nodes can take the place of a primary in the writes of this keyspace. */
static inline bool kvi_incomplete_has_fallbacks(const kvi_cluster *c, uint32_t space_id)
{
    const kvi_ring_space *space = c->ring ? kvi_ring_space_of(c->ring, space_id) : NULL;
    uint32_t members = 0;

    if (!space || space->policy.mode == KV_STRONG)
        return false;
    (void)kvi_ring_members(c->ring, &members);
    return members > space->policy.n;
}

/** Returns true if this replica may lack acknowledged writes of a keyspace because of its disk. */
static inline bool kvi_replica_is_incomplete(const kvi_cluster *c, uint32_t space)
{
    uint64_t shed_ns = c->backpressure.shedding_until_ns;
    bool lags = kvi_cluster_is_stalled(c) ||
                (KVI_UNLIKELY(shed_ns != 0) && c->now_ns < shed_ns + KVI_INCOMPLETE_NS);

    return (lags && kvi_incomplete_has_fallbacks(c, space)) || kvi_cluster_refuses_puts(c);
}

#endif
