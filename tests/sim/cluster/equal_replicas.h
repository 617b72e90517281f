/*
 * Checks whether the replicas of a cluster have converged. It reads the engines and the Merkle
 * trees of the machines between the steps of their stores, and makes no request.
 */
#ifndef KVT_SIM_EQUAL_REPLICAS_H
#define KVT_SIM_EQUAL_REPLICAS_H

#include "cluster/antientropy/exchange.h"
#include "sim/cluster/swarm/cluster.h"

/** Simulated time in which each pair of nodes runs anti-entropy three times. */
#define REPAIR_ROUNDS_NS (3 * KVI_EXCHANGE_PERIOD_NS + KVI_EXCHANGE_RECENT_MS * SWARM_MS)

/** Runs the simulation while a collection removes tombstones or prunes version vectors. That can
 *  begin at any moment, and changes one replica after the other (tombstones/gc.h). */
void replicas_await_removals(swarm_cluster *c);

/** Requires that all machines are up. Calls replicas_await_removals(). Returns true if every object
 *  of every machine is then byte for byte the same at all primaries of its key, if the Merkle trees
 *  of any two machines agree about the data that they share, and if no hints are left. Otherwise
 *  writes the first difference to why, which has size bytes. */
bool replicas_are_equal(swarm_cluster *c, char *why, size_t size);

/** Returns the number of objects that differ between the primaries of their key. */
unsigned replicas_count_differences(swarm_cluster *c);

/** Returns true if a primary still has an expired value that another one has stripped. Each node
 *  does that in its own time (tombstones/sweep.h). */
bool replicas_is_stripping(swarm_cluster *c);

#endif
