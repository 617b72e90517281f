/*
 * Which objects this node may store. In a ring with bounded preference lists (ring/preference.h),
 * deletions are confirmed only by the nodes that may hold the key (tombstones/holders.h). So the
 * other nodes must not store the key.
 *
 * 1. A node stores objects of a partition only while it is in the partition's preference list, in
 *    the current ring or in the target of a ring change (a plan). It may still read and delete the
 *    objects that it has.
 * 2. A node that a plan adds to a preference list stores nothing of that partition before it has
 *    the partition's tombstone generation (tombstones/handover.h).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_PLACEMENT_H
#define KVI_REPLICA_PLACEMENT_H

#include "cluster/replica/hints.h"
#include "cluster/ring/preference.h"
#include "system/base/error.h"

/** Returns true if a ring change is in progress, and this node might still lack the tombstone
 *  generations of the partitions that it gains. Generations received in the previous epoch still
 *  count, because two consecutive ring documents that both have a target ring belong to the same
 *  ring change. */
static inline bool kvi_placement_awaits_handover(const kvi_updates *all)
{
    const kvi_ring *ring = all->cluster->ring;

    return ring && kvi_preference_is_bounded(ring) && kvi_ring_target(ring) &&
           !kvi_ring_is_turned(ring) &&
           (all->handed_epoch == 0 || kvi_ring_epoch(ring) - all->handed_epoch > 1);
}

/** Returns true if this node may store objects with this token. */
static inline bool kvi_placement_allows(const kvi_updates *all, uint64_t token)
{
    const kvi_cluster *c = all->cluster;
    uint32_t partition;

    if (!c->ring || !kvi_preference_is_bounded(c->ring))
        return true;
    partition = kvi_ring_partition(c->ring, token);
    return kvi_placement_awaits_handover(all) ? kvi_preference_names(c->ring, partition, c->self)
                                              : kvi_preference_admits(c->ring, partition, c->self);
}

/** Returns KV_EBUSY if this node may not store objects with this token. The sender tries again,
 *  because either node may be about to adopt another ring document. */
static inline int kvi_placement_check(const kvi_updates *all, uint64_t token)
{
    if (kvi_placement_allows(all, token))
        return KV_OK;
    return kvi_error_set(KV_EBUSY, "cannot store the key: the ring known here does not place it on "
                                   "this node, or has just begun to");
}

#endif
