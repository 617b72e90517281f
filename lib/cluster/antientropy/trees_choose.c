/* Chooses the Merkle trees that the next scan builds; see trees.h. A tree has priority if it is not
 * built, was requested for early verification, or has outgrown its buckets. All others are verified
 * in turn. */
#include "cluster/antientropy/trees.h"

#define DEPTH_FIRST 3u /* the depth of a Merkle tree while nothing is known about its data */

/* Returns true if a tree is due: to be verified if `verifies` is set, otherwise to be built. */
static bool is_due(const kvi_trees_slot *slot, bool verifies)
{
    if (verifies)
        return slot->known && !slot->verified;
    return !slot->known || slot->doubted || slot->awaited ||
           (kvi_tree_is_too_coarse(&slot->tree) && !slot->low_memory);
}

unsigned kvi_trees_depth_wanted(const kvi_trees_slot *slot)
{
    if (slot->wanted_depth > 0)
        return slot->wanted_depth;
    if (!slot->known)
        return DEPTH_FIRST;
    /* A tree that was loaded from the disk lacks the sizes of its objects, so it would seem to need
     * fewer buckets than it does. Keep at least its present depth. */
    return (unsigned)kvi_max_size(kvi_tree_depth_for(kvi_tree_weight(&slot->tree)),
                                  slot->tree.lacks_bytes ? slot->tree.depth : 0);
}

static void choose(kvi_trees *t, uint32_t space_at, uint32_t i, bool verifies)
{
    kvi_trees_space *space = &t->spaces[space_at];
    kvi_trees_run *run = &t->run;
    size_t buckets = 0;

    run->space_at = space_at;
    run->first = i;
    run->count = run->done = 0;
    run->summarizes = space->summarized;
    run->verifies = verifies;
    for (; i < space->count && run->count < t->run_max; i++) {
        const kvi_trees_slot *slot = &space->slots[i];

        buckets += (size_t)1 << kvi_trees_depth_wanted(slot);
        if (run->count > 0 && (buckets > KVI_TREES_RUN_BUCKETS || !is_due(slot, verifies)))
            break;
        run->count++;
    }
}

/* Returns true if the summary of a keyspace (one hash per peer, in place of Merkle trees) has to be
 * built. If the keyspace has outgrown its summary, or had a tree per partition before the restart,
 * gives it a tree per partition instead. `slot` is the scan position that was saved before the
 * restart. It is above 0 only if the keyspace then had a tree per partition. */
static bool is_summary_due(kvi_trees *t, kvi_trees_space *space, uint32_t slot, bool verifies)
{
    bool wants_slots = kvi_trees_wants_slots(space) || (slot > 0 && !space->whole.known);

    if (verifies)
        return is_due(&space->whole, true);
    if (!space->summarized || (wants_slots && kvi_trees_give_slots(t, space)))
        return false;
    return !space->whole.known || space->whole.doubted || space->rescan;
}

/* Chooses the next Merkle trees that are due to be built or verified. Starts where the last scan of
 * the same kind, building or verifying, has ended. So a tree that fails repeatedly does not block
 * the others. */
static bool choose_next(kvi_trees *t, bool verifies)
{
    kvi_trees_position *next = verifies ? &t->verify_at : &t->due_at, from = *next;

    for (uint32_t turn = 0; t->count > 0 && turn <= t->count; turn++, from.slot = 0) {
        uint32_t s = (from.space + turn) % t->count;
        kvi_trees_space *space = &t->spaces[s];

        if (is_summary_due(t, space, from.slot, verifies) && from.slot == 0) {
            choose(t, s, 0, verifies);
            return true;
        }
        for (uint32_t at = from.slot % (space->count + 1); at < space->count; at++)
            if (is_due(&space->slots[at], verifies)) {
                choose(t, s, at, verifies);
                return true;
            }
    }
    *next = (kvi_trees_position){0, 0};
    return false;
}

/* If a Merkle tree's token range cannot be read, its build is retried forever, which could starve
 * the verification of other trees. So verification gets a turn after each failed build. */
bool kvi_trees_choose_run(kvi_trees *t)
{
    bool may_verify = t->maybe_unverified &&
                      t->cluster->now_ns >= kvi_scan_budget_due_ns(t->cluster, KVI_SCAN_VERIFY);

    if (t->failed && !t->run.verifies && t->maybe_unverified && choose_next(t, true))
        return true;
    t->failed = false;
    t->maybe_due = t->maybe_due && choose_next(t, false);
    if (t->maybe_due || !may_verify)
        return t->maybe_due;
    t->maybe_unverified = choose_next(t, true);
    return t->maybe_unverified;
}

void kvi_trees_poll_pass(kvi_trees *t)
{
    t->maybe_unverified = true; /* a partition split may have added unverified trees */
    if (t->cluster->now_ns < t->pass_ns || choose_next(t, true))
        return;
    t->pass_ns = t->cluster->now_ns + KVI_SCAN_VERIFY_PERIOD_NS;
    for (kvi_trees_space *space = t->spaces; space < t->spaces + t->count; space++) {
        space->whole.verified = false;
        for (uint32_t i = 0; i < space->count; i++)
            space->slots[i].verified = false;
    }
}
