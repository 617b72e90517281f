/*
 * Decides which keyspaces have slots, and which only a summary; see trees.h for the contract.
 */
#include "cluster/antientropy/trees.h"

#define DISPLACE_FACTOR 2u /* a keyspace displaces one that is smaller by this factor */

/* Returns the weight of a keyspace that could give up its slots. Returns UINT64_MAX for the default
 * keyspace, and for one that has no slots or an unknown weight. */
static uint64_t weight_in_slots(const kvi_trees_space *space)
{
    uint64_t weight = 0;

    if (space->summarized || space->count == 0 || space->space == KVI_RING_SPACE_DEFAULT)
        return UINT64_MAX;
    for (uint32_t i = 0; i < space->count; i++) {
        if (!space->slots[i].known || space->slots[i].tree.lacks_bytes)
            return UINT64_MAX;
        weight += kvi_tree_weight(&space->slots[i].tree);
    }
    return weight;
}

/* Replaces the slots of keyspaces that have become small by summaries. Returns the smallest
 * remaining keyspace that could give up its slots, and sets *weight to its weight; NULL: there is
 * none. */
static kvi_trees_space *shrink(kvi_trees *t, uint64_t *weight)
{
    kvi_trees_space *smallest = NULL;

    *weight = UINT64_MAX;
    for (kvi_trees_space *space = t->spaces; space < t->spaces + t->count; space++) {
        uint64_t has = weight_in_slots(space);

        if (has < KVI_TREES_SUMMARY_KEYS / 2) {
            kvi_trees_take_slots(t, space);
        } else if (has < *weight) {
            *weight = has;
            smallest = space;
        }
    }
    return smallest;
}

void kvi_trees_balance(kvi_trees *t)
{
    uint64_t weight;
    kvi_trees_space *smallest = shrink(t, &weight), *largest = NULL;
    size_t shares = 0;

    for (kvi_trees_space *space = t->spaces; space < t->spaces + t->count; space++) {
        if (!space->summarized)
            continue;
        space->whole.low_memory = false;
        if (space->summary.lacks_shares && kvi_trees_summary_has_space(t, shares += KVI_RING_N_MAX))
            space->rescan = true;
        if (kvi_trees_wants_slots(space) && (!largest || kvi_tree_weight(&space->whole.tree) >
                                                             kvi_tree_weight(&largest->whole.tree)))
            largest = space;
    }
    t->maybe_due = true;
    if (!largest || kvi_trees_give_slots(t, largest) || !smallest ||
        weight >= kvi_tree_weight(&largest->whole.tree) / DISPLACE_FACTOR)
        return;
    kvi_trees_take_slots(t, smallest);
    largest->whole.low_memory = false;
    (void)kvi_trees_give_slots(t, largest);
}
