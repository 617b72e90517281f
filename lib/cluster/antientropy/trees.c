/*
 * The trees of a replica, and how they follow its updates; see the header for the contract.
 */
#include "cluster/antientropy/trees.h"

#include "cluster/replica/answers/digests.h"
#include "system/base/check.h"
#include "system/base/error.h"

void kvi_trees_init(kvi_trees *t, const kvi_mem *mem, kvi_effects *effects, kvi_cluster *cluster,
                    kvi_budget *budget)
{
    memset(t, 0, sizeof *t);
    t->mem = mem;
    t->effects = effects;
    t->cluster = cluster;
    t->budget = budget;
    t->run_max = KVI_TREES_RUN_MAX;
    t->balance_ns = cluster->now_ns + KVI_SCAN_VERIFY_FIRST_NS;
    t->pass_ns = t->balance_ns + KVI_SCAN_VERIFY_PERIOD_NS;
    kvi_pager_init(&t->run.pager, mem);
}

void kvi_trees_deinit(kvi_trees *t)
{
    kvi_trees_stop(t);
    kvi_trees_free_spaces(t);
    kvi_pager_deinit(&t->run.pager);
}

/* --- updates --------------------------------------------------------------------------------- */

/* Returns the tree that covers a token: the Merkle tree of the token's partition or, if the
 * keyspace has only a summary, the single tree of the whole keyspace. NULL: there is none. */
static kvi_trees_slot *slot_for(const kvi_trees *t, kvi_trees_space *space, uint64_t token)
{
    if (!space)
        return NULL;
    return space->summarized ? &space->whole
                             : kvi_trees_find_slot(space, kvi_trees_partition(t, token));
}

static void note_due(kvi_trees *t)
{
    if (!t->maybe_due)
        kvi_timers_invalidate(t->cluster);
    t->maybe_due = true;
}

void kvi_trees_verify_soon(kvi_trees *t, kvi_trees_slot *slot)
{
    slot->awaited = true;
    note_due(t);
}

KVI_NOINLINE static void change_summary(kvi_trees *t, kvi_trees_space *space, uint64_t token,
                                        kvi_sum old, kvi_sum new)
{
    bool had_shares = !space->summary.lacks_shares;

    kvi_trees_summary_change(t, &space->summary, space->placement, token, old, new);
    if (space->whole.tree.keys == 0)
        kvi_trees_summary_clear(t, &space->summary);
    if (had_shares && space->summary.lacks_shares && !kvi_trees_match_ring(t))
        space->rescan = true;
    if (!t->maybe_due && kvi_trees_wants_slots(space))
        note_due(t);
}

void kvi_trees_changed(kvi_trees *t, uint32_t space_id, uint64_t token, kvi_slice physical,
                       kvi_slice found, kvi_slice bytes, uint64_t seq)
{
    kvi_trees_space *space = kvi_trees_find_space(t, space_id);
    kvi_trees_slot *slot = slot_for(t, space, token);
    kvi_tree *building;
    uint64_t growth = kvi_trees_size_of(physical, bytes) - kvi_trees_size_of(physical, found);
    uint64_t key_seed;
    kvi_sum old, new;
    int transient;

    if (!slot)
        return;
    building = kvi_trees_building(t, space, slot);
    if (building && seq <= t->run.snapshot.seq)
        building = NULL;
    if (!building && (!slot->known || seq <= slot->since))
        return;
    key_seed = kvi_sum_key_seed(t->seed, physical);
    old = kvi_sum_with(key_seed, found);
    new = kvi_sum_with(key_seed, bytes);
    transient = kvi_transient_is(bytes);
    if (building || slot->tree.transient > 0)
        transient -= kvi_transient_is(found);
    if (slot->known && seq > slot->since) {
        kvi_tree_change(&slot->tree, token, old, new);
        slot->tree.bytes += growth;
        if (transient != 0)
            kvi_tree_add_transient(&slot->tree, token, transient);
        if (space->summarized)
            change_summary(t, space, token, old, new);
        else if (kvi_tree_is_too_coarse(&slot->tree) && !slot->low_memory)
            note_due(t);
    }
    if (building && space->summarized)
        kvi_trees_summary_change(t, &t->run.summary, space->placement, token, old, new);
    if (building) {
        kvi_tree_change(building, token, old, new);
        building->bytes += growth;
        kvi_tree_add_transient(building, token, transient);
    }
}

KVI_NOINLINE static void note_ingested(kvi_trees *t, uint32_t space_id, uint64_t token)
{
    kvi_trees_space *space = t->run.active ? kvi_trees_find_space(t, space_id) : NULL;
    const kvi_trees_slot *slot = slot_for(t, space, token);

    if (slot && kvi_trees_building(t, space, slot))
        t->run.stale = t->run.met_ingestion = true;
}

KVI_FLATTEN void kvi_trees_updated(void *user, const kvi_update *u)
{
    kvi_trees *t = user;

    for (uint32_t i = 0; i < u->count; i++) {
        const kvi_update_item *item = &u->items[i];

        if (!item->changed && !item->drop)
            continue;
        if (u->ingested)
            note_ingested(t, item->space, u->token);
        if (u->write.err == KV_EIO || item->lost)
            kvi_trees_invalidate(t, item->space, u->token);
        else if (!u->write.err)
            kvi_trees_changed(t, item->space, u->token, kvi_buf_slice(&item->physical),
                              kvi_buf_slice(&item->found), kvi_buf_slice(&item->bytes),
                              u->write.seq);
    }
}

void kvi_trees_expect(kvi_trees *t, uint32_t space_id, uint64_t token, uint64_t weight)
{
    kvi_trees_space *space = kvi_trees_find_space(t, space_id);
    kvi_trees_slot *slot = space && !space->summarized ? slot_for(t, space, token) : NULL;
    unsigned depth = kvi_tree_depth_for(weight);
    kvi_tree deeper;

    if (!slot || !slot->known || slot->tree.keys > 0 || !kvi_sum_none(slot->tree.root) ||
        depth <= slot->tree.depth)
        return;
    depth = kvi_trees_reserve(t, kvi_trees_fair_depth(t, space, depth));
    if (depth <= slot->tree.depth || kvi_tree_init(&deeper, t->mem, t->bits, depth) != KV_OK) {
        kvi_trees_release(t, kvi_tree_bytes(depth));
        return;
    }
    kvi_trees_release(t, kvi_tree_bytes(slot->tree.depth));
    kvi_tree_deinit(&slot->tree, t->mem);
    slot->tree = deeper;
}

KVI_NOINLINE void kvi_trees_invalidate(kvi_trees *t, uint32_t space_id, uint64_t token)
{
    kvi_trees_space *space = kvi_trees_find_space(t, space_id);
    kvi_trees_slot *slot = slot_for(t, space, token);

    if (!slot)
        return;
    if (slot->known)
        t->unknown += space->summarized ? t->placements[space->placement].count : 1;
    slot->known = false;
    note_due(t);
    if (kvi_trees_building(t, space, slot))
        t->run.stale = true;
}

void kvi_trees_invalidate_between(kvi_trees *t, uint32_t space_id, uint64_t first, uint64_t last)
{
    uint64_t rest = UINT64_MAX >> t->bits; /* mask of a token's offset within its partition */

    for (uint64_t token = first; token <= last; token = (token | rest) + 1) {
        kvi_trees_invalidate(t, space_id, token);
        if ((token | rest) == UINT64_MAX)
            break;
    }
}
