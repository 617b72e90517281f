/*
 * Which replica a read asks next, and how long it waits for that one before it asks another.
 *
 * 1. The order is: this node, the nodes of its zone, the others. Nodes of the same rank keep the
 *    order of the preference list, which spreads the load. But a node of another zone goes first
 *    if its round trip is less than half as long. A node without a zone ranks all others equally.
 * 2. A replica is late if it takes longer than it usually does, and longer than its own round trip.
 *    One in this node's zone gets several times as long, because the next one may be far away.
 *
 * Lookups only. Thread: the node's owner.
 */
#ifndef KVI_JOBS_NEAREST_H
#define KVI_JOBS_NEAREST_H

#include "cluster/port/cluster.h"

#define KVI_NEAREST_NONE 32u

/** Returns the index of the first reachable node by rule 1; KVI_NEAREST_NONE: there is none. among:
 *  a bit for each of `nodes` that may be chosen. There is a ring. */
unsigned kvi_nearest(const kvi_cluster *cluster, const uint64_t *nodes, uint32_t among);

/** Returns the time after which a node's answer is late (2). usual_ns: its 95th percentile. */
uint64_t kvi_nearest_patience_ns(const kvi_cluster *cluster, uint64_t node, uint64_t usual_ns);

#endif
