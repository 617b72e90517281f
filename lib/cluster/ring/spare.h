/*
 * Sparing joins, which add no data to existing members. An ordinary join (assign.c) may make an
 * existing member a primary of more partitions, especially with zones. That member must store the
 * new partitions before it may delete others, so with a full disk the join would never end.
 *
 * 1. A sparing join gives replicas only to the newcomers.
 * 2. A newcomer takes partitions from the members of its own zone, or from all members if its zone
 *    is new. It may therefore own fewer partitions than its share of the whole ring.
 * 3. The result is an ordinary document, which members of any release can apply.
 *
 * These functions are pure, and run on any thread.
 */
#ifndef KVI_RING_SPARE_H
#define KVI_RING_SPARE_H

#include "cluster/ring/ring.h"

/** Returns a member that has weight, passes `test`, and gains a replica by the plan in progress; 0:
 *  there is none. */
uint64_t kvi_ring_find_gainer(const kvi_ring *ring, kvi_ring_member_test *test, const void *user);

/** Returns the same document, but with a plan in which only the joining members gain replicas. *out
 *  is NULL if the plan is more than a join, or a joining member would own nothing. KV_ENOMEM. */
int kvi_ring_spare(const kvi_ring *ring, kvi_ring **out) KVI_NODISCARD;

#endif
