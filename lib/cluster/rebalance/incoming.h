/*
 * Incoming partitions: when a plan to change the ring gives partitions to this node, it fetches
 * them from the nodes that own them now, the donors.
 *
 * 1. This node starts when it is told that every member has adopted the plan. From then on each
 *    write is also acknowledged by the new owners; writes acknowledged earlier are on the old ones.
 * 2. A partition is complete when this node durably has all data of each old owner that was neither
 *    declared lost nor replaced while absent. So each acknowledged write is on at least as many new
 *    owners as it was on old ones. If this node cannot reach an old owner, another one relays the
 *    comparison (relay.h). If all other old owners are lost, this node does wait for a replaced
 *    owner, because reads would otherwise find the partition empty. A sole owner is marked as
 *    replaced only if a copy of its directory takes its place (decisions/missed.c).
 * 3. There are two passes, each with many donors at once. The first pass is only an optimization.
 *    It copies each partition from one donor, so that the data crosses the network once. The second
 *    pass compares with all donors. An incomplete exchange is repeated for its unfinished
 *    partitions.
 * 4. After a crash, or for a new plan, this node starts from the beginning. That is cheap, because
 *    the Merkle trees show which data it already has. The node waits only briefly for a tree that
 *    is not built yet, because there may be no memory to build that tree.
 * 5. The progress is not stored, because it follows from the ring.
 * 6. If the policy of a keyspace changes, a primary that stays also compares with the old owners,
 *    because it may have missed a write (rule 2 in ring/policy.h).
 *
 * The data is copied and compared by anti-entropy exchanges (antientropy/exchange.h).
 *
 * Only replication uses this module. It runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_INCOMING_H
#define KVI_REBALANCE_INCOMING_H

#include "cluster/antientropy/exchange.h"
#include "cluster/rebalance/relay.h"
#include "system/base/retry.h"

#define KVI_INCOMING_PAUSE_NS     (20 * KVI_MS_NS) /* first pause after a failure; it doubles */
#define KVI_INCOMING_PAUSE_MAX_NS (2 * KVI_SECOND_NS)
/** After this many tries without progress with one old owner (donor), its partitions are copied
 *  from the other old owners. */
#define KVI_INCOMING_COPY_TRIES   8u
#define KVI_INCOMING_SET_BITS     1024u

/** The progress of a plan: partitions that this node fetches, and those that it has to send if it
 *  leaves. */
typedef struct kvi_rebalance_progress {
    uint64_t epoch; /* epoch of the ring that this progress refers to */
    bool complete;  /* this node has moved its data, so the plan need not wait for it */
    uint64_t bytes_done;
    uint64_t partitions_done, partitions_all; /* summed over all keyspaces */
    int err;            /* why no data moves, such as KV_EUNAVAILABLE; KV_OK: there is progress */
    uint64_t unreached; /* the member whose error or silence causes `err`; 0: this node */
} kvi_rebalance_progress;

/** A set of partitions of some keyspaces. It may have false positives. A zeroed set is empty. */
typedef struct kvi_incoming_set {
    uint32_t space_first, space_last;
    /** A bitmap, indexed by a partition's lowest bits. */
    uint64_t partitions[KVI_INCOMING_SET_BITS / 64];
} kvi_incoming_set;

enum kvi_donor_pass { KVI_DONOR_COPY, KVI_DONOR_COMPARE, KVI_DONOR_DONE };

typedef struct kvi_donor {
    struct kvi_incoming *incoming;
    uint64_t node;
    enum kvi_donor_pass pass;
    kvi_exchange *exchange;  /* the exchange in progress, or NULL */
    kvi_incoming_set wanted; /* the partitions that the current pass still needs */
    kvi_incoming_set left;   /* the partitions that `exchange` could not complete */
    bool again; /* the pass restarted after `exchange` began, so another exchange is needed */
    /* This donor keeps failing, so its partitions are copied from other donors. */
    bool absent;
    bool without_trees; /* compare key by key, because a needed Merkle tree was not built in time */
    kvi_exchange_problem problem; /* why the last try has failed */
    uint64_t problem_ns;          /* since when the tries have failed with `problem` */
    kvi_retry retry;
} kvi_donor;

typedef struct kvi_incoming {
    kvi_replica *replica;
    kvi_exchanges *sync;
    kvi_relay *relay;
    uint64_t start_epoch; /* ring epoch for which fetching is allowed to start; 0: none */
    uint64_t epoch;       /* epoch of the ring that the fields below are for; 0: none */
    bool listed;          /* the old owners have been listed; false: there was no memory for that */
    uint64_t resume_ns;   /* when to try again to list the old owners that send the data */
    kvi_donor *donors;
    uint32_t donor_count, running;
    /* Number of old owners (donors) in each phase of the transfer. */
    uint32_t in_pass[KVI_DONOR_DONE + 1];
    /* Partitions that this node gains, for each placement (replica count). */
    uint32_t gained[KVI_RING_PLACEMENTS];
    uint64_t passed, bytes; /* partitions and bytes completed by the exchanges that have ended */
} kvi_incoming;

void kvi_incoming_init(kvi_incoming *m, kvi_replica *r, kvi_exchanges *sync, kvi_relay *relay);
/** Frees the memory of m. Its exchanges must have been freed. */
void kvi_incoming_deinit(kvi_incoming *m);

extern const kvi_timer kvi_incoming_timer;

/** Lets this node start to fetch its incoming partitions, because every member has adopted the ring
 *  document with the plan. Called again after each restart; repeated calls do no harm. */
void kvi_incoming_start(kvi_incoming *m);
void kvi_incoming_progress(const kvi_incoming *m, kvi_rebalance_progress *out);
/** Resumes the fetch after a reachable old owner has fetched, on this node's behalf, the data of an
 *  unreachable one (relay.h). */
void kvi_incoming_relayed(kvi_incoming *m);

#endif
