/*
 * Decides to which nodes the orphaned data of a batch (orphans.h) must be sent, and which members
 * must have adopted the ring before that. Runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_ORPHAN_OWNERS_H
#define KVI_REBALANCE_ORPHAN_OWNERS_H

#include "cluster/rebalance/orphans.h"

/** Returns true if this node has to send the data of a partition to this owner. */
bool kvi_orphans_go_to(const kvi_orphans *s, uint32_t space, uint32_t partition, uint64_t owner);
/** Returns the lowest node id above s->owner among the owners that must be sent orphaned partitions
 *  of the batch; 0: none. */
uint64_t kvi_orphans_next_owner(const kvi_orphans *s);
/** Returns the next member that must be asked whether it has adopted the ring: the one with the
 *  lowest id above s->owner. Returns 0 if there is none. */
uint64_t kvi_orphans_next_member(const kvi_orphans *s);

#endif
