/*
 * How much data this node has, and how much of it a plan moves. The sizes are those of keys and
 * objects without compression, as they cross the network. They come from the Merkle trees, so they
 * include no overwritten versions, and need no disk access.
 *
 * 1. Each old owner of a partition counts an equal share of what the new owners fetch. So the sum
 *    over all members is the size of the plan, before any data has moved.
 * 2. A tree that was saved by the last session knows only its number of keys. The bytes of such a
 *    tree are estimated from newly built trees of the keyspace. If there are no new trees, some are
 *    built. Until they are ready, the result is partial, unless that keyspace has only a tiny part
 *    of all keys.
 * 3. A partition without a tree counts like the mean of the others. A keyspace that has only a
 *    summary in place of trees (antientropy/trees.h) counts as evenly spread over its partitions.
 * 4. A keyspace with a summary adds to `gained` only on a joining node, where all data is gained.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_VOLUME_H
#define KVI_REBALANCE_VOLUME_H

#include "cluster/antientropy/trees.h"

#define KVI_VOLUME_AGE_NS (200 * KVI_MS_NS) /* how long a result is reused */

/** The cached estimate of how much data a plan moves. The caller zeroes it before the first use. */
typedef struct kvi_volume {
    uint64_t owned; /* bytes in the partitions that this node owns before the planned ring change */
    uint64_t outgoing; /* this node's share of the bytes that the plan moves */
    /* Bytes already stored here in the partitions that the plan gives to this node. */
    uint64_t gained;
    bool partial; /* the size of some keyspace is unknown, and is left out */

    /** The ring epoch that the result is for, and when the result expires. */
    uint64_t epoch, until_ns;
    /* `summarized` is the part of `outgoing` in keyspaces without per-partition trees. The sizes of
     * these keyspaces grow by the objects that arrive during the ring change. So `summarized` is
     * cached, and recomputed only when `summarized_for`, a hash of the plan and of these keyspaces,
     * changes. */
    uint64_t summarized, summarized_for;
} kvi_volume;

/** Updates the cached estimate *v of this node's data volume. Requires a ring. */
void kvi_volume_update(kvi_volume *v, kvi_trees *t);

#endif
