/*
 * Bounded preference lists: which nodes may store the keys of a partition at all.
 *
 * A ring that was never split has few members, and any member may store a write as a fallback
 * replica for the key's primaries. In a ring that was split, only the KVI_PREFERENCE_MAX nodes of
 * the partition's preference list may store it. Tombstone collection then need not wait for the
 * other members (tombstones/holders.h).
 *
 * 1. The list is the same for all keyspaces. For every n it begins with the n primaries; the other
 *    nodes are the fallback replicas.
 * 2. In a serving ring the nodes of a bounded list change only by a plan with all its stages
 *    (kvi_ring_plan()). A split changes no list.
 * 3. A ring whose lists are bounded stays so.
 *
 * These functions are pure, and run on any thread.
 */
#ifndef KVI_RING_PREFERENCE_H
#define KVI_RING_PREFERENCE_H

#include "cluster/ring/ring.h"

/* Most nodes in a preference list. Even the largest n leaves two fallback replicas. */
#define KVI_PREFERENCE_MAX (KVI_RING_N_MAX + 2u)

typedef struct kvi_preference {
    uint64_t nodes[KVI_PREFERENCE_MAX];
    unsigned count;
} kvi_preference;

static inline bool kvi_preference_is_bounded(const kvi_ring *ring)
{
    return kvi_ring_splits(ring) > 0;
}

/** Returns a partition's preference list: the only nodes that may store its keys. `ring` is a ring
 *  whose partitions were split, or the target of such a ring's plan. */
static inline kvi_preference kvi_preference_of(const kvi_ring *ring, uint32_t partition)
{
    kvi_preference list;

    list.count = kvi_ring_walk(ring, partition, KVI_RING_N_MAX, list.nodes, KVI_PREFERENCE_MAX);
    return list;
}

static inline bool kvi_preference_has(const kvi_preference *list, uint64_t node)
{
    for (unsigned i = 0; i < list->count; i++)
        if (list->nodes[i] == node)
            return true;
    return false;
}

static inline bool kvi_preference_names(const kvi_ring *ring, uint32_t partition, uint64_t node)
{
    kvi_preference list = kvi_preference_of(ring, partition);

    return kvi_preference_has(&list, node);
}

/** Returns true if a node is allowed to store keys of a partition. In a ring that was never split,
 *  any node is. Otherwise it must be in the preference list of the ring or of the plan's target. */
static inline bool kvi_preference_admits(const kvi_ring *ring, uint32_t partition, uint64_t node)
{
    const kvi_ring *target = kvi_ring_target(ring);

    return !kvi_preference_is_bounded(ring) || kvi_preference_names(ring, partition, node) ||
           (target && kvi_preference_names(target, partition, node));
}

#endif
