/*
 * Watches in the swarm, on every seed: at a node and at a client that may only read, in the
 * available and the strong keyspace, on a prefix, on a hash tag or on one key. Their hosts are slow
 * at times, and the links of the client break. The watches have keys and writers of their own,
 * because their reads would repair the replicas that the oracle wants to find unequal. To
 * save time, most seeds begin with them in the last fifth of the faults.
 *
 * 1. The rules of watcher.h.
 * 2. An event has only values that were put to its key, by a request that was not refused.
 * 3. In the strong keyspace, each event counts as a get that began at the previous event of its
 *    key, and the history is linearizable. So no version is undecided, or older than the last one.
 * 4. After the faults each copy becomes equal to the store, without a further write. It does so
 *    again after writes during which only messages to and from the client are lost. A watch whose
 *    store cannot read has reported an error instead.
 * 5. While the client is cut off from some nodes, its copies become equal in the keys that it can
 *    still get. That holds for keys that change meanwhile, and for a watch that opens meanwhile.
 *    It is checked if the keys have no hash tag, because otherwise all have the same replicas.
 */
#ifndef KVT_SIM_SWARM_WATCHES_H
#define KVT_SIM_SWARM_WATCHES_H

#include "sim/cluster/swarm/oracle.h"
#include "sim/cluster/watches/watcher.h"

#define SWARM_WATCHERS     4u
#define SWARM_WATCHED_KEYS 4u /* in each keyspace; the values of the last one expire */
#define SWARM_WATCHED_OPS  256u

typedef struct swarm_watched_op {
    struct swarm_watches *all;
    bool strong, refused, shown;
    unsigned key;
    uint64_t recorded; /* in the history; 0: it is not */
} swarm_watched_op;

typedef struct swarm_watcher {
    kvt_watcher host;
    struct swarm_watches *all;
    unsigned machine;
    uint64_t due_ns;                    /* when it opens, or wakes */
    uint64_t reads[SWARM_WATCHED_KEYS]; /* in the history (3) */
} swarm_watcher;

typedef struct swarm_watches {
    swarm_cluster *cluster;
    swarm_oracle *oracle;
    kvt_rng rng;
    const char *prefix;
    unsigned client; /* its machine */
    kv *db, *strong; /* of the client; NULL: it is closed */
    uint64_t write_at, cut_until;
    swarm_watcher watchers[SWARM_WATCHERS];
    swarm_watched_op ops[SWARM_WATCHED_OPS];
    unsigned count;
    kv_history *history;
} swarm_watches;

void swarm_watches_init(swarm_watches *x, swarm_cluster *c, swarm_oracle *o, uint64_t seed);
/** Called after swarm_watches_end(), and after the cluster has ended its requests. */
void swarm_watches_deinit(swarm_watches *x);

/** Starts the client. The cluster has formed, and has no faults yet. */
void swarm_watches_begin(swarm_watches *x);
/** Does what is due, and reports violations. Called often while the faults go on. */
void swarm_watches_step(swarm_watches *x);
/** Checks 3 to 5, and ends the watches. All faults have ended. */
void swarm_watches_finish(swarm_watches *x);
/** Closes the watches and the client, if they are still open. */
void swarm_watches_end(swarm_watches *x);

#endif
