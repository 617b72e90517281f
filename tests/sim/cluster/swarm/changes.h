/*
 * Changes the ring of the swarm's cluster while it serves: members get other weights and zones,
 * leave, die permanently, are replaced, and join again. Plans are requested up to two at a time,
 * and some are aborted.
 *
 * 1. Each request goes to a random machine. If it fails, another random one follows.
 * 2. Enough members with weight remain that each key has all its replicas. At most one machine per
 *    run dies permanently, and none if disks corrupt data or n or w may be 1. So at most one
 *    replica of a write is lost, and it has another.
 * 3. A machine whose node has left the ring loses its disk and joins as a new node, at the same
 *    address. At the end all machines are members.
 * 4. If machines change addresses (SWARM_DAY_MOVES), a new one may take the place of one that is
 *    down for a while. That counts as the death in 2.
 * 5. In an impatient run the voters abort plans after seconds, and the machine that dies is a
 *    newcomer. No request declares it lost during its plan, so the run ends only by that abort.
 */
#ifndef KVT_SIM_SWARM_CHANGES_H
#define KVT_SIM_SWARM_CHANGES_H

#include "cluster/node/node.h"
#include "sim/cluster/swarm/cluster.h"

#define SWARM_ASKS_MAX 3u

/** A request to a node. It may end before it has begun. */
typedef struct swarm_asking {
    kvi_post post;
    kvi_plan_request ask;
    kvi_buf steps;
    bool busy;
} swarm_asking;

typedef struct swarm_changes {
    swarm_cluster *cluster;
    kvt_rng rng;
    swarm_asking asks[SWARM_ASKS_MAX];
    bool ends;      /* only requests that are needed to finish */
    bool impatient; /* 5 */
    bool died;      /* a machine has died in this run */
    uint64_t
        joins_at[SWARM_MACHINES_MAX]; /* when a machine whose node has left starts again; 0: not
                                           planned */
    uint64_t watch_until;             /* of the plan of the last node that has joined (5) */
    uint64_t epoch;                   /* the newest one seen */
    bool moving;                      /* that document had a plan */
    uint64_t asked_epoch;             /* the newest one for which a policy was requested */
    unsigned asked_n;                 /* the highest n of those requests */
    uint64_t plans, aborts, leaves, deaths, joins, heirs;
} swarm_changes;

void swarm_changes_init(swarm_changes *x, swarm_cluster *c, uint64_t seed);
/** All stores must be closed. */
void swarm_changes_deinit(swarm_changes *x);

/** Makes random changes. Returns the time until the next call; UINT64_MAX: the run has failed, and
 *  the cluster has the reason. */
uint64_t swarm_changes_step(swarm_changes *x);

/** Counts the members that keep data, and are neither lost nor missed. */
unsigned swarm_changes_keepers(const swarm_changes *x, const kvi_ring *ring);
/** Returns true if no request is pending, and no plan is in progress. */
bool swarm_changes_are_idle(const swarm_changes *x, const kvi_ring *ring);
/** Requests a plan for policies with one n. It begins only if no other document follows ring. */
void swarm_changes_begin_policies(swarm_changes *x, const kvi_ring *ring,
                                  const kvi_wire_step *steps, uint32_t count, uint64_t plan);
void swarm_changes_abort(swarm_changes *x, uint64_t plan);

/** Ends the faults and new changes. Those in progress complete. */
void swarm_changes_end(swarm_changes *x);
/** Returns true if all machines are members with the same ring document, no plan is in progress,
 *  and no machine has data that it does not own. Otherwise writes the reason to why. */
bool swarm_changes_settled(swarm_changes *x, char *why, size_t size);

/** Returns true if the node has data of a partition that it does not own. */
bool swarm_has_orphans(kvi_node *n);

#endif
