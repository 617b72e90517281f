/*
 * Refuses the reads of a new owner that is cut off; see the header for the contract.
 */
#include "cluster/replica/answers/cut_off.h"

#include "system/base/error.h"

static bool reaches_majority(const kvi_cluster *c)
{
    uint32_t count, there = 0;
    const uint64_t *voters = kvi_ring_voters(c->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        there += voters[i] == c->self || c->reachable(c->user, voters[i]);
    return there > count / 2;
}

int kvi_cut_off_check(const kvi_cluster *c, uint32_t space, uint64_t first, uint64_t last)
{
    const kvi_ring_space *s = kvi_cut_off_is_possible(c) ? kvi_ring_space_of(c->ring, space) : NULL;

    if (!s || (reaches_majority(c) && !c->may_be_abandoned))
        return KV_OK;
    for (uint32_t p = kvi_ring_partition(c->ring, first); p <= kvi_ring_partition(c->ring, last);
         p++)
        if (kvi_ring_must_compare(c->ring, p, s->placement, c->self))
            return kvi_error_set(
                KV_EUNAVAILABLE,
                "cannot read at this node: the voters may have aborted the plan that "
                "gives it the key, and %s",
                c->may_be_abandoned ? "its disk fails" : "it reaches no majority of them");
    return KV_OK;
}
