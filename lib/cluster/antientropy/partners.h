/*
 * Chooses the nodes with which this one compares its replicas in a round of regular exchanges
 * (exchange.h).
 *
 * 1. In a ring of up to KVI_PARTNERS_ALL_MAX members, every node that shares a partition is a
 *    partner in every round.
 * 2. In a larger ring, the reachable primaries of a partition form a chain, in the order of its
 *    preference list. Two nodes that follow each other in any chain are partners in every round. So
 *    a version reaches all n primaries within n - 1 rounds, and a node needs half the connections.
 * 3. Other nodes that share a partition are partners in one of KVI_PARTNERS_RARE_ROUNDS rounds.
 *    These rounds bridge a gap in a chain, which occurs if two reachable neighbours fail to
 *    exchange.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_ANTIENTROPY_PARTNERS_H
#define KVI_ANTIENTROPY_PARTNERS_H

#include "cluster/antientropy/trees.h"

#define KVI_PARTNERS_ALL_MAX     64u
#define KVI_PARTNERS_RARE_ROUNDS 30u

/** Returns the reachable node with the lowest id above `after` that this node compares data with in
 *  this anti-entropy round, or 0 if there is none. `after` must be at least the id of this node. */
uint64_t kvi_partners_next(const kvi_trees *t, uint64_t after, uint64_t round);

#endif
