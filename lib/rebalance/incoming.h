/*
 * Incoming partitions: when a plan to change the ring gives partitions to this node, it fetches
 * them from the nodes that own them now, the donors.
 *
 * 1. This node starts when it is told that every member has adopted the plan. From then on each
 *    write is also acknowledged by the new owners; writes acknowledged earlier are on the old ones.
 * 2. A partition is complete when this node has been compared with each old owner that is neither
 *    lost nor missed, and has everything that they had, durably. So each acknowledged write is on
 *    at least as many new owners as it was on old ones. If one link is broken, another old owner
 *    compares with the one that this node does not reach (relay.h).
 * 3. Partitions are fetched in order, KVI_EXCHANGE_REQUEST_RANGES at a time. After a crash, or for
 *    a new plan, this node starts from the first one, because data that it already has compares
 *    equal by its Merkle tree. It waits for a tree that is not built yet, but not for long: there
 *    may be no memory for it.
 * 4. The progress is not stored, because it follows from the ring.
 *
 * It uses the exchanges of antientropy/exchange.h, where repairs and regular rounds go first.
 *
 * Used by replication alone; the node's owner thread.
 */
#ifndef KVI_REBALANCE_INCOMING_H
#define KVI_REBALANCE_INCOMING_H

#include "antientropy/exchange.h"
#include "base/retry.h"
#include "rebalance/relay.h"

#define KVI_INCOMING_PAUSE_NS        (20 * KVI_MS_NS) /* after a failure, doubled each time */
#define KVI_INCOMING_PAUSE_MAX_NS    (2 * KVI_SECOND_NS)
#define KVI_INCOMING_STEP_PARTITIONS 16384u /* partitions checked in one step */

/** The progress of a plan: partitions that this node fetches, and those that it has to send if it
 *  leaves. */
typedef struct kvi_rebalance_progress {
    uint64_t epoch; /* of the ring that this is about */
    bool complete;  /* this node does not hold up the next stage of the ring */
    uint64_t bytes_done, bytes_all;
    uint64_t partitions_done, partitions_all; /* summed over all keyspaces */
    int err; /* why there is no progress now: KV_EUNAVAILABLE, KV_EBUSY …; KV_OK: there is */
    uint64_t unreached; /* KV_EUNAVAILABLE: the member that does not answer this node; 0: none */
} kvi_rebalance_progress;

typedef struct kvi_incoming {
    kvi_replica *replica;
    kvi_exchange *sync;
    kvi_relay *relay;
    uint64_t start_epoch; /* epoch for which this node may start; 0: none */
    uint64_t epoch;       /* of the ring that the fields below are for; 0: none */
    uint64_t all, done;
    uint64_t bytes;
    int err;               /* of the last exchange */
    uint64_t unreached;    /* with KV_EUNAVAILABLE: the donor that did not answer */
    uint64_t unreached_ns; /* when that donor began not to answer */
    bool relayed;          /* another owner has compared with it: all donors are asked again */
    bool without_trees;    /* a node has had no tree for a while: compares key by key */

    /* The partitions that are being fetched, and the progress with them. */
    kvi_exchange_range ranges[KVI_EXCHANGE_REQUEST_RANGES];
    uint32_t count;
    uint64_t donor; /* the last one that they were compared with */
    uint32_t next_space, next_partition;
    kvi_retry retry;
} kvi_incoming;

void kvi_incoming_init(kvi_incoming *m, kvi_replica *r, kvi_exchange *sync, kvi_relay *relay);

/** Every member has adopted the ring document known here, which has a plan: this node may start to
 *  fetch its incoming partitions. Called again after each restart; repeated calls do no harm. */
void kvi_incoming_start(kvi_incoming *m);
/** Reports the progress. bytes_all is an estimate, 0 while there is none. */
void kvi_incoming_progress(const kvi_incoming *m, kvi_rebalance_progress *out);
/** Another owner has compared with one that does not answer this node (relay.h). */
void kvi_incoming_relayed(kvi_incoming *m);

#endif
