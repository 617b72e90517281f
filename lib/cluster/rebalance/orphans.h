/*
 * Orphaned data: objects that this node stores although the ring assigns their partitions to other
 * nodes. This node stored these objects before the ring changed, kept them for a node that is no
 * longer a member, or received them in a late message.
 *
 * 1. Orphaned data is deleted only when every owner has it, and every member has adopted this ring,
 *    except members that were declared lost or were replaced while absent. To ensure that an owner
 *    has the data, this node compares with that owner after the adoption, and the owner durably
 *    acknowledges the objects that it lacked. So data stays while its owner is absent. Nothing is
 *    deleted while a plan is in progress. To learn of the adoption, this node asks each member for
 *    its ring. If the ring's partitions were split, this node waits for kvi_cluster.adopted_by_all
 *    instead.
 * 2. A batch of partitions (orphan_batch.h) is compared with all their owners at once. Then each
 *    partition is deleted as a whole, or stays until the next scan.
 * 3. Nothing is remembered. Scans of the ranges that the ring assigns to other nodes find the data,
 *    also after a restart. An empty range costs one read, or none if the summary of its keyspace
 *    (antientropy/trees.h) shows that it is empty.
 * 4. If a plan leaves no partition to this node, the node deletes nothing. Before the plan cuts
 *    over (ring/ring.h), the node sends the future owners all objects that they lack. A new owner
 *    of one of this node's partitions is skipped, because it fetches the data itself (incoming.h).
 *    After a refusal the node repeats only the incomplete partitions. Repeating all partitions
 *    might never finish, because every comparison finds this node's outdated versions different,
 *    and sends them again.
 *
 * The comparisons are exchanges (antientropy/exchange.h) that only send. Copies that this node
 * keeps as a fallback replica are compared like all others. But a partition stays while this node
 * has hints for one of its owners. A comparison is not enough then, because it also finds objects
 * that the owner has failed to sync.
 *
 * Only replication uses this module. It runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_ORPHANS_H
#define KVI_REBALANCE_ORPHANS_H

#include "cluster/antientropy/exchange.h"
#include "cluster/port/pager.h"
#include "cluster/port/timer.h"
#include "cluster/rebalance/orphan_batch.h"

/* The pause between two scans is at least PERIOD_NS, and at least PAUSE_FACTOR times the read time
 * of the quicker of the last two scans. If a scan could not delete all data, the pause instead
 * grows from 2 * RETRY_NS to PERIOD_NS. New orphaned data ends the pause within PERIOD_NS. */
#define KVI_ORPHANS_PERIOD_NS     KVI_MINUTE_NS
#define KVI_ORPHANS_PAUSE_FACTOR  50u
#define KVI_ORPHANS_READ_PAUSE_NS UINT64_C(500000) /* pause between a scan's reads */
#define KVI_ORPHANS_RETRY_NS      KVI_SECOND_NS    /* pause after a failure or while blocked */

/** Returns how soon a scan starts after orphaned data was written. The scan starts sooner just
 *  after a ring change (plan). New orphaned data then comes from a write that was sent under the
 *  previous ring, and the ring change is not over until that data is deleted. */
static inline uint64_t kvi_orphans_arrival_ns(const kvi_cluster *c)
{
    return c->plan_ns != 0 && c->now_ns - c->plan_ns < KVI_ORPHANS_PERIOD_NS
               ? 2 * KVI_ORPHANS_RETRY_NS
               : KVI_ORPHANS_PERIOD_NS;
}

enum kvi_orphans_state {
    KVI_ORPHANS_PAUSED,
    KVI_ORPHANS_SCANNING,
    KVI_ORPHANS_SENDING,
    KVI_ORPHANS_DELETING
};

typedef struct kvi_orphans {
    kvi_replica *replica;
    kvi_exchanges *sync;
    enum kvi_orphans_state state;
    uint64_t epoch; /* epoch of the ring that the scan is for */
    /* The last epoch in which a scan found that all data that this node no longer owns is also
     * stored by its owners; 0: none. */
    uint64_t given;
    uint64_t heard; /* a ring epoch that all members are known to have adopted; 0: unknown */
    uint64_t read_began_ns;   /* when the last read began */
    uint64_t spent_ns;        /* total duration of the reads of this scan */
    uint64_t spent_before_ns; /* total duration of the reads of the previous scan */
    uint64_t resume_ns;
    /* This scan has found data of partitions that this node does not own, but cannot delete yet. */
    bool left;
    /* Data of a partition that this node does not own was written since the last scan began. */
    bool arrived;
    uint64_t retry_ns; /* the pause after a scan that could not delete all data; 0: none */

    uint32_t space_at, partition; /* position of the scan */

    kvi_orphan_batch batch;
    /* The highest node id among the owners that the batch is being, or was, compared with. */
    uint64_t owner;
    uint32_t running; /* number of exchanges in progress */
    /* The lowest id of a member that has not yet confirmed that it has the current ring document;
     * 0: none. */
    uint64_t unheard;

    bool busy; /* a scan or a write is in progress */
    kvi_pager pager;
} kvi_orphans;

void kvi_orphans_init(kvi_orphans *s, kvi_replica *r, kvi_exchanges *sync);
/** Frees the memory of s. No storage operation may be pending. */
void kvi_orphans_deinit(kvi_orphans *s);

extern const kvi_timer kvi_orphans_timer;

/** The listener (kvi_updates_listen()) that notices new orphaned data, and prevents the deletion of
 *  partitions that were just written to. `user` is the kvi_orphans. */
void kvi_orphans_updated(void *user, const kvi_update *u);

/** Returns true if this node may leave without loss of data: it is not leaving, or the other nodes
 *  have all its data. */
bool kvi_orphans_all_sent(const kvi_orphans *s);

#endif
