/*
 * The effect of a member's loss on a plan that has not turned.
 *
 * 1. The plan is aborted if the member is a newcomer, or if it is the last new owner of keys that
 *    still have an old one. Any other plan goes on without the member.
 * 2. The plan also goes on if a new owner may have the only copy of a write, because a majority of
 *    the key's old owners is lost.
 * 3. One document has both the loss and the abort, so the plan cannot turn in between. It is an
 *    ordinary document, which members of any version follow.
 * 4. Other members that waited for their weight get it by a new plan.
 *
 * Pure: any thread.
 */
#ifndef KVI_RING_LOSS_H
#define KVI_RING_LOSS_H

#include "cluster/ring/ring.h"

/** Returns true if the loss of this node aborts a plan. */
bool kvi_ring_loss_aborts(const kvi_ring *ring, uint64_t node_id);

/** Like kvi_ring_mark_lost(), but aborts the plan if these rules say so. */
int kvi_ring_lose(const kvi_ring *ring, uint64_t node_id, kvi_ring **out) KVI_NODISCARD;

#endif
