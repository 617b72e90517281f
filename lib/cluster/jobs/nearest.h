/*
 * Which replica a read asks next, and how long it waits for that one before it asks another.
 *
 * 1. The order is: this node, the nodes of its zone, the others. Nodes of the same rank keep the
 *    order of the preference list, which spreads the load.
 * 2. The *delay* of a node is its latency for reads (latency.h). Without samples, the delay is the
 *    node's round-trip time, so a node that is no longer asked gets another chance. This node's
 *    delay is at least the time for which its disk has been stalled.
 * 3. A node is skipped if its delay exceeds twice the lowest delay plus a margin. The margin is
 *    wider for this node and its zone, because reads from other zones cost more.
 * 4. A replica is late if it takes longer than it usually does, and longer than its own round trip.
 *    A replica in this node's zone is always given at least the wider margin of rule 3.
 *
 * The functions change nothing, and run on the node's owner thread.
 */
#ifndef KVI_JOBS_NEAREST_H
#define KVI_JOBS_NEAREST_H

#include "cluster/jobs/job.h"

#define KVI_NEAREST_NONE 32u

/** Returns the index of the reachable node to ask first, or KVI_NEAREST_NONE. Prefers this node and
 *  then its zone, but skips slow nodes. among: a bit for each of `nodes` that may be chosen.
 *  Requires a ring. */
unsigned kvi_nearest(const kvi_jobs *jobs, const uint64_t *nodes, uint32_t among);

/** Returns how long a read waits for a node before it asks another. usual_ns: the node's usual
 *  latency. */
uint64_t kvi_nearest_patience_ns(const kvi_cluster *cluster, uint64_t node, uint64_t usual_ns);

#endif
