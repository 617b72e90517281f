/*
 * Replication: the node's replica, and the modules that keep it equal to the other replicas. This
 * file creates them and connects them to each other. Their users call them directly.
 *
 *   replica/      reads and writes of this node's objects, for the coordinator and for other nodes
 *   handoff/      hinted handoff: writes that this node keeps for nodes that were unreachable
 *   antientropy/  finds and repairs differences between replicas by their Merkle trees
 *   tombstones/   removes deleted and expired keys when no node can bring them back
 *   rebalance/    moves partitions to their new owners when the ring changes
 *
 * It uses the node only through port/effects.h. Runs on the node's owner thread.
 */
#ifndef KVI_NODE_REPLICATION_H
#define KVI_NODE_REPLICATION_H

#include "cluster/handoff/handoff.h"
#include "cluster/rebalance/donor_floors.h"
#include "cluster/rebalance/incoming.h"
#include "cluster/rebalance/orphans.h"
#include "cluster/rebalance/purge.h"
#include "cluster/rebalance/volume.h"
#include "cluster/replica/answers/hint_poll.h"
#include "cluster/tombstones/gc.h"
#include "system/base/budget.h"

typedef struct kvi_replication {
    kvi_replica replica;
    kvi_handoff handoff;
    kvi_hint_poll hint_poll;
    kvi_trees trees;
    kvi_exchanges exchange;
    kvi_gc gc;
    kvi_relay relay;
    kvi_incoming incoming;
    kvi_donor_floors donor_floors, restored_floors;
    kvi_orphans orphans;
    kvi_purge purge;
    kvi_volume volume;
    kvi_timers timers;
} kvi_replication;

typedef struct kvi_replication_config {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_budget *budget; /* pays for Merkle trees and repair pages in flight; NULL: unlimited */
    uint64_t hints_count_max, hints_bytes_max; /* 0: the defaults of replica/hints.h */
    int64_t hints_age_max_ms;
    /** The period of comparisons with all other replicas. 0 means KVI_EXCHANGE_PERIOD_NS.
     *  UINT64_MAX means never, and then there are no Merkle trees. */
    uint64_t sync_period_ns;
    uint64_t transfer_rate; /* kv_options.transfer_rate */
    /** If true, the node leads tombstone collections. It always takes part in those of other
     *  nodes. */
    bool collects;
} kvi_replication_config;

/** Creates the replication modules, and starts to count the stored hints. Handoff begins after that
 *  count. */
int kvi_replication_new(const kvi_replication_config *config, kvi_replication **out) KVI_NODISCARD;
/** Ends all repairs with KV_ECANCELED, and starts no more work, because the node closes. */
void kvi_replication_cancel(kvi_replication *r);
/** Frees r. All its storage requests must have completed, or been canceled. */
void kvi_replication_free(kvi_replication *r);

/** Runs the timers that are due. Also called when a member returns or the ring changes. */
void kvi_replication_tick(kvi_replication *r);
/** Returns when tick is next due, monotonic ns; UINT64_MAX: never. */
uint64_t kvi_replication_deadline(const kvi_replication *r);

void kvi_replication_rebalance_progress(const kvi_replication *r, kvi_rebalance_progress *out);

#endif
