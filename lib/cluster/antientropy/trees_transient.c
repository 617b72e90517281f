/* Uses the Merkle trees as an index of transient objects, which are those that may become garbage.
 * See tombstones/transient.h for the contract. */
#include "cluster/antientropy/trees.h"

static bool has_counts(const kvi_trees_slot *slot)
{
    return slot && slot->known && !slot->doubted && !slot->tree.lacks_bytes;
}

/* Returns true if objects at `token` may become garbage. Sets *last to the last token for which
 * this function returns the same result. */
static bool may_have(const kvi_trees *t, const kvi_trees_space *space, uint64_t token,
                     uint64_t *last)
{
    const kvi_trees_slot *slot = kvi_trees_find_slot(space, kvi_trees_partition(t, token));

    *last = token | UINT64_MAX >> t->bits;
    if (!has_counts(slot))
        return true;
    if (slot->tree.transient == 0)
        return false;
    *last = token | UINT64_MAX >> (t->bits + slot->tree.depth);
    return kvi_tree_transient_at(&slot->tree, token) > 0;
}

static bool find_span(void *user, uint32_t space_id, uint64_t *first, uint64_t *last)
{
    const kvi_trees *t = user;
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);
    uint64_t token = *first, end, further;

    if (!space)
        return true;
    if (space->summarized)
        return !has_counts(&space->whole) ||
               (space->whole.tree.transient > 0 &&
                !kvi_trees_summary_is_empty(&space->summary, *first, *last));
    for (; !may_have(t, space, token, &end); token = end + 1)
        if (end >= *last)
            return false;
    while (end < *last && may_have(t, space, end + 1, &further))
        end = further;
    *first = token;
    *last = kvi_min_u64(*last, end);
    return true;
}

/* Returns true if the Merkle tree that covers the token has not yet counted its objects that may
 * become garbage. Counting them requires a rebuild of the tree. With `needed`, schedules that
 * rebuild early. If the tree's range could not be read, the tree is marked as verified. The result
 * is then false, so that no garbage scan waits for the tree forever. */
static bool is_pending(void *user, uint32_t space, uint64_t token, bool needed)
{
    kvi_trees *t = user;
    kvi_trees_slot *slot = kvi_trees_slot_of(t, space, kvi_trees_partition(t, token));

    if (!slot || slot->verified || has_counts(slot))
        return false;
    if (needed)
        kvi_trees_verify_soon(t, slot);
    return true;
}

kvi_transient_index kvi_trees_transient_index(kvi_trees *t)
{
    return (kvi_transient_index){t, find_span, is_pending};
}
