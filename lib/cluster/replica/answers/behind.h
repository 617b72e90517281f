/*
 * Decides whether this replica is *behind*: it may lack writes that fallback replicas have
 * acknowledged in its place. The replica's answers say so, and readers then do not rely on those
 * answers alone (jobs/certainty.h).
 *
 * 1. Origins use fallback replicas for a primary that refuses writes, is unreachable, or stays
 *    silent for longer than KVI_DISK_STALLED_NS. The replica records each event that can lead to
 *    such writes as an *absence*. These events are a start, a refused write, a stalled disk, a
 *    suspension of the process, being suspected by gossip, a time without messages, and the return
 *    from the minority side of a network partition (node/absence.c).
 * 2. After an absence the replica is behind until all members have said that they keep no hints
 *    (hint_poll.h), but at most for KVI_BEHIND_NS. A backlog of hints counts as another absence.
 * 3. A replica whose disk is full or has failed is always behind, because it cannot take hints.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_BEHIND_H
#define KVI_REPLICA_BEHIND_H

#include "cluster/port/cluster.h"

/* The longest time for which a replica that has missed writes waits for their hints. It must exceed
 * KVI_HANDOFF_PAUSE_MAX_NS. */
#define KVI_BEHIND_NS KVI_MINUTE_NS

/** Returns true if other nodes can take the place of a primary in the writes of this keyspace. */
static inline bool kvi_behind_has_fallbacks(const kvi_cluster *c, uint32_t space_id)
{
    const kvi_ring_space *space = c->ring ? kvi_ring_space_of(c->ring, space_id) : NULL;
    uint32_t members = 0;

    if (!space || space->policy.mode != KV_AP)
        return false;
    (void)kvi_ring_members(c->ring, &members);
    return members > space->policy.n;
}

static inline void kvi_replica_note_absence(kvi_cluster *c)
{
    c->behind_until_ns = c->now_ns + KVI_BEHIND_NS;
    c->caught_up_ns = 0;
}

/** Returns true if this replica may have lacked hints at some time from since_ns on. */
static inline bool kvi_replica_awaits_hints(const kvi_cluster *c, uint64_t since_ns)
{
    return c->now_ns < c->behind_until_ns && (c->caught_up_ns == 0 || since_ns < c->caught_up_ns);
}

/** Returns true if a read that began at began_ns may lack acknowledged writes of a keyspace. The
 *  last hint may have arrived while a slow read was in progress. */
static inline bool kvi_replica_is_behind(const kvi_cluster *c, uint32_t space, uint64_t began_ns)
{
    return (kvi_replica_awaits_hints(c, began_ns) && kvi_behind_has_fallbacks(c, space)) ||
           kvi_cluster_refuses_puts(c);
}

#endif
