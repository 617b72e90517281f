/*
 * Plans and lost members. A plan "gives keys to a lost member" if it moves them from a live owner
 * to a lost one, or if all their new owners are lost. Such a plan is refused.
 *
 * 1. Declaring a member lost may abort a plan whose reads have not cut over to the new owners
 *    (turned) yet. The plan is aborted if the member is joining by that plan, or if the plan now
 *    gives keys to a lost member. Other plans go on without the member.
 * 2. As an exception, the plan goes on if a majority of some key's old owners is lost, because a
 *    new owner may then have the only copy of a write.
 * 3. One document has both the loss and the abort, so the plan cannot turn in between. It is an
 *    ordinary document, which members of any version follow.
 * 4. After the abort, a new plan gives the other joining members their weight.
 *
 * These functions are pure, and run on any thread.
 */
#ifndef KVI_RING_LOSS_H
#define KVI_RING_LOSS_H

#include "cluster/ring/ring.h"

/** Returns a member that was declared lost but still has weight; 0: there is none, or ring is
 *  NULL. */
uint64_t kvi_ring_find_lost_owner(const kvi_ring *ring);

/** Returns KV_EINVAL if the change from `ring` to `target` gives keys to a member that was declared
 *  lost. target may be NULL. */
int kvi_ring_check_receivers(const kvi_ring *ring, const kvi_ring *target) KVI_NODISCARD;

/** Extends the plan of *ring so that it also removes the lost members whose weight is not 0. *ring
 *  must not be adopted yet. It is replaced by a document of the same epoch, in which reads still
 *  use the old owners. After KV_ENOMEM, *ring is NULL. */
int kvi_ring_remove_lost(kvi_ring **ring) KVI_NODISCARD;

bool kvi_ring_loss_aborts(const kvi_ring *ring, uint64_t node_id);

/** Like kvi_ring_mark_lost(), but also aborts the plan if kvi_ring_loss_aborts() says so. */
int kvi_ring_lose(const kvi_ring *ring, uint64_t node_id, kvi_ring **out) KVI_NODISCARD;

#endif
