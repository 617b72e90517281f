/*
 * Prevents stale reads at a new owner that loses contact with the cluster after a ring change (a
 * plan) has switched reads over to that node. The other members may abort the plan without that
 * node (decisions/abandon.c), and then write to the old owners alone. So such a node answers no
 * reads of the partitions that it has gained, or whose policy changes. The node notices within
 * seconds that it is cut off, whereas the others abort only after KVI_ABANDON_HOSTAGE_NS. A joining
 * node that cannot write ring documents refuses these reads too (kvi_cluster.may_be_abandoned).
 *
 * Strong keyspaces do not need this check, because they also ask the old owners during a plan.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_CUT_OFF_H
#define KVI_REPLICA_CUT_OFF_H

#include "cluster/port/cluster.h"

/** Returns whether kvi_cut_off_check() may fail, which requires that a plan has switched reads to
 *  the new owners. */
static inline bool kvi_cut_off_is_possible(const kvi_cluster *c)
{
    return KVI_UNLIKELY(c->ring && kvi_ring_is_turned(c->ring));
}

/** Returns KV_EUNAVAILABLE if this node must not answer a read of the tokens from first to last. */
int kvi_cut_off_check(const kvi_cluster *c, uint32_t space, uint64_t first, uint64_t last)
    KVI_NODISCARD;

#endif
