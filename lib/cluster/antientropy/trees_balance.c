/*
 * Decides which keyspaces have a Merkle tree for each partition, and which have only hash sums for
 * the whole keyspace (a summary); see trees.h.
 */
#include "cluster/antientropy/trees.h"

/* If memory is short, a keyspace may take the memory of another keyspace's trees. The keyspace that
 * takes the memory must be larger than the other by this factor. */
#define DISPLACE_FACTOR 2u

/* Returns the scan cost (kvi_tree_weight()) of a keyspace whose per-partition trees could be freed.
 * Returns UINT64_MAX if the keyspace is the default one, has no such trees, or has an unknown
 * size. */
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

/* Replaces the per-partition trees of keyspaces that have become small by summaries. Returns the
 * smallest keyspace whose trees could still be freed, or NULL, and sets *weight to its scan
 * cost. */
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
