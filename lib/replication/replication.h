/*
 * Replication: everything that a node does so that all replicas of a key become equal and stay so.
 * This is its one interface to the coordinator and the node; each job has a folder of its own:
 *
 *   replica/      reads and writes of this node's objects, for the coordinator and for other nodes
 *   handoff/      hinted handoff: writes that this node keeps for nodes that were unreachable
 *   antientropy/  finds and repairs differences between replicas by their Merkle trees
 *   tombstones/   removes deleted and expired keys when no node can bring them back
 *   rebalance/    moves partitions to their new owners when the ring changes
 *
 * Step functions of the node's owner thread (port/effects.h).
 */
#ifndef KVI_REPLICATION_REPLICATION_H
#define KVI_REPLICATION_REPLICATION_H

#include "base/budget.h"
#include "rebalance/incoming.h"
#include "replica/replica.h"
#include "tombstones/gc.h"

typedef struct kvi_replication kvi_replication;

typedef struct kvi_replication_config {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_budget *budget;                        /* for the Merkle trees; NULL: unlimited */
    uint64_t hints_count_max, hints_bytes_max; /* 0: the defaults of replica/hints.h */
    int64_t hints_age_max_ms;
    uint64_t
        sync_period_ns; /* between comparisons with all other replicas. 0: KVI_EXCHANGE_PERIOD_NS;
                                UINT64_MAX: never, and there are no trees */
    bool collects; /* leads tombstone collections. A node always takes part in those of others */
} kvi_replication_config;

/** Tombstone collection, in the partitions in which this node leads it. */
typedef struct kvi_replication_gc {
    uint64_t waiting;    /* deleted and expired keys that are still stored; an estimate */
    uint64_t removed;    /* keys removed since kvi_replication_new() */
    uint64_t pruned;     /* keys with a value whose version vector was shortened, since then */
    uint64_t blocked_by; /* the member that the collection waits for; 0: none */
} kvi_replication_gc;

/** Starts to count the stored hints; handoff begins when they are counted. */
int kvi_replication_new(const kvi_replication_config *config, kvi_replication **out) KVI_NODISCARD;
/** No effect may be pending: all must have completed, or been canceled. */
void kvi_replication_free(kvi_replication *r);

/** Returns the updates of this node's own replica, for the coordinator. */
kvi_updates *kvi_replication_updates(kvi_replication *r);

/** Answers a CLAIM of this node's own coordinator: this node is a witness of its clients' writes,
 *  too. */
enum kvi_wire_verdict kvi_replication_claim(kvi_replication *r, const kvi_wire_claim *claim);
/** Sets the proposer for the registers of strong keyspaces, before any other call. */
void kvi_replication_set_proposer(kvi_replication *r, const kvi_replica_proposer *proposer);
/** Starts a refresh of a key in a strong keyspace. On failure `done` is not called. */
int kvi_replication_refresh(kvi_replication *r, kvi_refresh *refresh) KVI_NODISCARD;
/** See kvi_vote_request(). */
int kvi_replication_vote(kvi_replication *r, const kvi_wire_register *m, bool regains)
    KVI_NODISCARD;
/** Returns true if this replica knows that it has taken a write as a witness. Then *dot is the
 *  write's dot, and *context the context for the answer to its client, borrowed until the next
 *  call. */
bool kvi_replication_taken(kvi_replication *r, const kvi_wire_write_id *write, kvi_dot *dot,
                           kvi_slice *context);

/** See kvi_gc_hold_begin(). */
int kvi_replication_hold(kvi_replication *r, uint64_t token, kvi_gc_hold *held) KVI_NODISCARD;
void kvi_replication_release(kvi_replication *r, kvi_gc_hold *held);

/** Does what is due by time, after a member has come back, or after the ring has changed. */
void kvi_replication_tick(kvi_replication *r);
/** Returns when tick is next due, monotonic ns; UINT64_MAX: never. */
uint64_t kvi_replication_deadline(const kvi_replication *r);

/** Every member has adopted the ring document known here, which has a plan: this node may start to
 *  fetch its incoming partitions. Called again after each restart; repeated calls do no harm. */
void kvi_replication_start_incoming(kvi_replication *r);
/** Reports the progress of partitions that move to or from this node. bytes_all is an estimate, 0
 *  while there is none. */
void kvi_replication_rebalance_progress(const kvi_replication *r, kvi_rebalance_progress *out);

/** Starts a repair. On success `done` is called later; on failure never: KV_EUNAVAILABLE,
 *  KV_ECANCELED. */
int kvi_replication_repair(kvi_replication *r, kvi_repair *repair) KVI_NODISCARD;
/** The node closes: ends all repairs with KV_ECANCELED, and starts no more work. */
void kvi_replication_cancel(kvi_replication *r);

/** Counts the hints again as soon as no update is in progress, because the disk may have lost some.
 *  Their owners get the missing objects through anti-entropy. */
void kvi_replication_recount(kvi_replication *r);

/** Returns the number of hints kept for a member; 0: for all members. */
uint64_t kvi_replication_hints(const kvi_replication *r, uint64_t owner);
/** Returns the total size of the objects that hints refer to. */
uint64_t kvi_replication_hint_bytes(const kvi_replication *r);
const kvi_replication_stats *kvi_replication_statistics(const kvi_replication *r);
kvi_replication_gc kvi_replication_gc_stats(const kvi_replication *r);

/** Returns the generation (replica/generations.h) to send with objects of a token that are read
 *  after this call. */
uint64_t kvi_replication_generation(const kvi_replication *r, uint64_t token);
/** See kvi_generations_own_between(). */
uint64_t kvi_replication_generation_between(const kvi_replication *r, uint64_t first,
                                            uint64_t last);
/** Returns the generation of a range of this ring, which the cluster need not know yet; 0: none. */
uint64_t kvi_replication_generation_of(const kvi_replication *r, const kvi_ring *ring,
                                       uint32_t range);
/** Returns the epoch in which this session has last raised that generation; 0: it has not. */
uint64_t kvi_replication_generation_epoch(const kvi_replication *r, const kvi_ring *ring,
                                          uint32_t range);
/** Returns true while the generation of a token's partition is being raised. */
bool kvi_replication_generation_is_rising(const kvi_replication *r, uint64_t token);
int kvi_replication_save_generations(kvi_replication *r, kvi_generations_write *w) KVI_NODISCARD;
/** See kvi_generations_begin_new(). */
int kvi_replication_raise_generations(kvi_replication *r, kvi_generations_write *w, uint64_t first,
                                      uint64_t last) KVI_NODISCARD;
/** Tells the owners of the partitions between two tokens the generations that this node requires,
 *  because objects that were read from them were too old. */
void kvi_replication_send_generations(kvi_replication *r, uint64_t first, uint64_t last);
/** Takes a stored record of KVI_KEYSPACE_GENERATIONS. Called before any other function.
 *  KV_ECORRUPT, KV_ENOMEM. */
int kvi_replication_restore_generation(kvi_replication *r, kvi_slice key, kvi_slice value)
    KVI_NODISCARD;

/** Returns the Merkle trees, which the node saves when it closes. */
kvi_trees *kvi_replication_trees(const kvi_replication *r);
/** Returns true if a hint for an object of this size would be accepted now. */
bool kvi_replication_hint_fits(const kvi_replication *r, uint64_t bytes);

#endif
