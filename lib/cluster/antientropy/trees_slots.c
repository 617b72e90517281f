/*
 * A replica has a slot with a Merkle tree for each partition that it shares with other nodes. This
 * file adapts the slots to the ring, and adds up their hashes for comparisons. See trees.h for the
 * contract.
 */
#include "cluster/antientropy/trees.h"

#include "cluster/replica/answers/digests.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/sort.h"

/* --- memory ---------------------------------------------------------------------------------- */

static bool reserve(kvi_trees *t, size_t bytes)
{
    if (!t->budget)
        return true;
    return kvi_budget_held(t->budget, KVI_BUDGET_TREE) - t->share_bytes + bytes <=
               t->budget->limit / KVI_TREES_BUDGET_DIVISOR &&
           kvi_budget_reserve(t->budget, KVI_BUDGET_TREE, bytes) == KV_OK;
}

void kvi_trees_release(kvi_trees *t, size_t bytes)
{
    if (t->budget && bytes > 0)
        kvi_budget_release(t->budget, KVI_BUDGET_TREE, bytes);
}

unsigned kvi_trees_reserve(kvi_trees *t, unsigned depth)
{
    while (depth > 0 && !reserve(t, kvi_tree_bytes(depth)))
        depth--;
    return depth;
}

unsigned kvi_trees_fair_depth(const kvi_trees *t, const kvi_trees_space *space, unsigned depth)
{
    size_t share =
        t->budget ? t->budget->limit / KVI_TREES_BUDGET_DIVISOR / space->count : SIZE_MAX;

    while (depth > 0 && sizeof *space->slots + kvi_tree_bytes(depth) > share)
        depth--;
    return depth;
}

static void free_slot(kvi_trees *t, kvi_trees_slot *slot)
{
    kvi_trees_release(t, kvi_tree_bytes(slot->tree.depth));
    kvi_tree_deinit(&slot->tree, t->mem);
}

static void free_space(kvi_trees *t, kvi_trees_space *space)
{
    for (uint32_t i = 0; i < space->count; i++)
        free_slot(t, &space->slots[i]);
    kvi_trees_release(t, space->count * sizeof *space->slots);
    kvi_mem_free(t->mem, space->slots);
    kvi_trees_summary_clear(t, &space->summary);
    *space = (kvi_trees_space){.space = space->space, .placement = space->placement};
}

static void free_placements(kvi_trees *t, kvi_trees_placement *placements)
{
    for (unsigned placement = 0; placement < KVI_RING_PLACEMENTS; placement++)
        kvi_mem_free(t->mem, placements[placement].partitions);
}

void kvi_trees_free_spaces(kvi_trees *t)
{
    for (uint32_t i = 0; i < t->count; i++)
        free_space(t, &t->spaces[i]);
    kvi_mem_free(t->mem, t->spaces);
    free_placements(t, t->placements);
}

/* --- slots ----------------------------------------------------------------------------------- */

kvi_trees_space *kvi_trees_find_space(const kvi_trees *t, uint32_t id)
{
    size_t low;

    if (t->count > 0 && t->spaces->space == id) /* most writes are to the first keyspace */
        return t->spaces;
    low = KVI_LOWER_BOUND(kvi_trees_space, space, t->spaces, t->count, id);
    return low < t->count && t->spaces[low].space == id ? &t->spaces[low] : NULL;
}

/* Returns the index of the first slot whose partition is `partition` or higher. */
static uint32_t slot_from(const kvi_trees_space *space, uint64_t partition)
{
    return (uint32_t)KVI_LOWER_BOUND(kvi_trees_slot, partition, space->slots, space->count,
                                     partition);
}

kvi_trees_slot *kvi_trees_find_slot(const kvi_trees_space *space, uint64_t partition)
{
    /* In a ring of at most n nodes every partition has a slot, so the partition's number is the
     * index of its slot. */
    bool direct = partition < space->count && space->slots[partition].partition == partition;
    uint32_t i = direct ? (uint32_t)partition : slot_from(space, partition);

    return i < space->count && space->slots[i].partition == partition ? &space->slots[i] : NULL;
}

/* Returns true if this node keeps a Merkle tree for the partition, which it does if it shares the
 * partition with another node. */
static bool has_tree(const kvi_trees *t, const kvi_ring *ring, unsigned placement,
                     uint32_t partition)
{
    uint64_t holders[KVI_RING_HOLDERS_MAX];
    unsigned primaries, count = kvi_ring_holders(ring, partition, placement, holders, &primaries);
    bool mine = false;

    for (unsigned i = 0; i < count; i++)
        mine = mine || holders[i] == t->cluster->self;
    return mine && count > 1;
}

/* Adds a partition and its primaries to `hash`. Nothing else in the ring affects which trees this
 * node has, or with which nodes it shares a key. */
static uint64_t hash_nodes(const kvi_ring *ring, unsigned placement, uint32_t partition,
                           uint64_t hash)
{
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned count = kvi_ring_primaries(kvi_ring_for_reads(ring), partition, placement, nodes);

    hash = kvi_mix64(hash + partition);
    for (unsigned i = 0; i < count; i++)
        hash = kvi_mix64(hash ^ nodes[i]);
    return hash;
}

/* Lists the partitions that have a tree in keyspaces with this placement. Returns false if there is
 * no memory. */
static bool make_placement(kvi_trees *t, const kvi_ring *ring, unsigned placement,
                           kvi_trees_placement *out)
{
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(ring), cap = 0;
    uint64_t hash = partitions;

    for (uint32_t p = 0; p < partitions; p++) {
        if (!has_tree(t, ring, placement, p))
            continue;
        if (out->count == cap) {
            uint32_t *grown;

            cap = cap > 0 ? 2 * cap : 64;
            grown = kvi_mem_resize(t->mem, out->partitions, cap * sizeof *grown);
            if (!grown)
                return false;
            out->partitions = grown;
        }
        out->partitions[out->count++] = p;
        hash = hash_nodes(ring, placement, p, hash);
    }
    out->hash = hash | 1;
    return true;
}

/* Returns true if a built tree is kept although its partition now belongs to other nodes. Until the
 * data is deleted (rebalance/orphans.h), the tree lets this node compare sums with the new owners,
 * instead of all keys. splits: how often the partitions were split since `old` was made. */
static bool is_kept(const kvi_trees_space *old, uint32_t partition, unsigned splits)
{
    const kvi_trees_slot *slot = old ? kvi_trees_find_slot(old, partition >> splits) : NULL;

    return slot && slot->known && slot->tree.keys > 0;
}

/* Allocates a slot for each partition of a keyspace that needs a tree in this ring. The trees are
 * not built. Returns false if there is no memory. old: the slots for the previous ring, or NULL. */
static bool make_slots(kvi_trees *t, const kvi_ring *ring, const kvi_trees_space *old,
                       unsigned splits, kvi_trees_space *out)
{
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(ring), count = 0;

    if (!old)
        count = t->placements[out->placement].count;
    for (uint32_t p = 0; p < partitions && old; p++)
        count += has_tree(t, ring, out->placement, p) || is_kept(old, p, splits);
    if (count == 0)
        return true;
    if (!reserve(t, count * sizeof *out->slots))
        return false;
    out->slots = kvi_mem_zalloc(t->mem, count, sizeof *out->slots);
    if (!out->slots) {
        kvi_trees_release(t, count * sizeof *out->slots);
        return false;
    }
    for (uint32_t p = 0; p < partitions; p++)
        if (has_tree(t, ring, out->placement, p) || is_kept(old, p, splits))
            out->slots[out->count++].partition = p;
    return true;
}

static bool still_fits(const kvi_trees *t, const kvi_ring *ring, const kvi_ring_space *from,
                       const kvi_trees_space *old)
{
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(ring), at = 0;

    if (old->placement != from->placement)
        return false;
    for (uint32_t p = 0; p < partitions; p++) {
        bool had = at < old->count && old->slots[at].partition == p;

        if (had != (has_tree(t, ring, old->placement, p) || is_kept(old, p, 0)))
            return false;
        at += had;
    }
    return true;
}

/* After a split of the partitions, gives each new partition its part of the old tree's buckets. If
 * the old tree has too few buckets, the new trees are built again from the store. */
static void split_trees(kvi_trees *t, const kvi_trees_space *old, unsigned splits,
                        kvi_trees_space *new)
{
    for (uint32_t i = 0; i < new->count; i++) {
        kvi_trees_slot *slot = &new->slots[i];
        const kvi_trees_slot *from = kvi_trees_find_slot(old, slot->partition >> splits);
        uint32_t index = slot->partition & ((UINT32_C(1) << splits) - 1);
        unsigned depth, reserved;

        if (!from || !from->known || (from->tree.depth < splits && !kvi_sum_none(from->tree.root)))
            continue;
        depth = kvi_tree_part_depth(&from->tree, splits);
        reserved = kvi_trees_reserve(t, depth);
        slot->known = reserved == depth &&
                      kvi_tree_part(&from->tree, t->mem, splits, index, &slot->tree) == KV_OK;
        slot->since = from->since;
        slot->doubted = from->doubted;
        if (!slot->known)
            kvi_trees_release(t, kvi_tree_bytes(reserved));
    }
}

static void take_over(const kvi_trees_space *old, kvi_trees_space *new)
{
    for (uint32_t i = 0; i < new->count; i++) {
        kvi_trees_slot *slot = kvi_trees_find_slot(old, new->slots[i].partition);

        if (!slot)
            continue;
        new->slots[i] = *slot;
        slot->tree = (kvi_tree){0};
    }
}

static void count_unknown(kvi_trees *t)
{
    t->unknown = 0;
    for (uint32_t i = 0; i < t->count; i++) {
        if (t->spaces[i].summarized && !t->spaces[i].whole.known)
            t->unknown += t->placements[t->spaces[i].placement].count;
        for (uint32_t k = 0; k < t->spaces[i].count; k++)
            t->unknown += !t->spaces[i].slots[k].known;
    }
}

kvi_trees_slot *kvi_trees_slot_of(const kvi_trees *t, uint32_t space_id, uint32_t partition)
{
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);

    return space ? kvi_trees_find_slot(space, partition) : NULL;
}

bool kvi_trees_give_slots(kvi_trees *t, kvi_trees_space *space)
{
    kvi_trees_space with = {.space = space->space, .placement = space->placement};

    KVI_ASSERT(space->summarized && kvi_trees_match_ring(t));
    if (space->whole.low_memory || !make_slots(t, t->cluster->ring, NULL, 0, &with)) {
        space->whole.low_memory = true;
        return false;
    }
    t->unknown += space->whole.known ? with.count : 0;
    free_space(t, space);
    *space = with;
    t->maybe_due = true;
    return true;
}

void kvi_trees_take_slots(kvi_trees *t, kvi_trees_space *space)
{
    for (uint32_t i = 0; i < space->count; i++)
        t->unknown -= !space->slots[i].known;
    t->unknown += t->placements[space->placement].count;
    free_space(t, space);
    space->summarized = t->maybe_due = true;
}

/* Sets up the hash trees of a keyspace for the new ring. old: the trees for the previous ring, or
 * NULL. moved: true if some partitions of the keyspace have changed their replicas. */
static void follow_space(kvi_trees *t, const kvi_ring_space *from, kvi_trees_space *old, bool moved,
                         kvi_trees_space *out)
{
    const kvi_ring *ring = t->cluster->ring;
    /* The number of partitions never shrinks, except at a client that follows another cluster, and
     * a client has no trees. */
    unsigned splits = kvi_ring_bits(ring) > t->bits ? kvi_ring_bits(ring) - t->bits : 0;

    if (old && (old->summarized || !moved || (splits == 0 && still_fits(t, ring, from, old)))) {
        *out = *old;
        *old = (kvi_trees_space){.space = out->space};
        out->placement = from->placement;
        if (moved && out->summarized && out->whole.tree.keys > 0) {
            kvi_trees_summary_drop_shares(t, &out->summary);
            out->rescan = true;
        }
        return;
    }
    *out = (kvi_trees_space){.space = from->id, .placement = from->placement};
    if (old || from->id == KVI_RING_SPACE_DEFAULT)
        out->whole.low_memory = !make_slots(t, ring, old, splits, out);
    out->summarized = out->whole.low_memory || (!old && from->id != KVI_RING_SPACE_DEFAULT);
    if (!old)
        return;
    if (splits > 0)
        split_trees(t, old, splits, out);
    else
        take_over(old, out);
    free_space(t, old); /* free the old trees now: the next keyspace may need the memory */
}

void kvi_trees_follow_ring(kvi_trees *t)
{
    const kvi_ring *ring = t->cluster->ring;
    kvi_trees_placement placements[KVI_RING_PLACEMENTS] = {0};
    bool moved[KVI_RING_PLACEMENTS], good;
    const kvi_ring_space *from;
    kvi_trees_space *spaces;
    uint32_t count;

    if (t->closing || !ring || kvi_ring_stage(ring) != KVI_RING_SERVING || kvi_trees_match_ring(t))
        return;
    from = kvi_ring_spaces(ring, &count);
    spaces = kvi_mem_zalloc(t->mem, count, sizeof *spaces);
    good = spaces != NULL;
    for (uint32_t i = 0; i < count && good; i++)
        if (placements[from[i].placement].hash == 0)
            good = make_placement(t, ring, from[i].placement, &placements[from[i].placement]);
    if (!good) { /* out of memory: all Merkle trees count as not built until the next attempt */
        free_placements(t, placements);
        kvi_mem_free(t->mem, spaces);
        t->unknown = kvi_max_u64(t->unknown, 1);
        return;
    }
    for (unsigned placement = 0; placement < KVI_RING_PLACEMENTS; placement++)
        moved[placement] = placements[placement].hash != t->placements[placement].hash;
    free_placements(t, t->placements);
    memcpy(t->placements, placements, sizeof placements);
    for (uint32_t i = 0; i < count; i++) {
        kvi_trees_space *old = kvi_trees_find_space(t, from[i].id);

        follow_space(t, &from[i], old,
                     old && (old->placement != from[i].placement || moved[old->placement]),
                     &spaces[i]);
    }
    for (uint32_t i = 0; i < t->count; i++)
        free_space(t, &t->spaces[i]);
    kvi_mem_free(t->mem, t->spaces);
    t->spaces = spaces;
    t->count = count;
    /* After a ring change, start building at the first tree again. With the session's first ring,
     * continue where the last session stopped. */
    if (t->epoch != 0)
        t->due_at = (kvi_trees_position){0, 0};
    t->epoch = kvi_ring_epoch(ring);
    t->bits = kvi_ring_bits(ring);
    t->seed = kvi_digests_seed(ring);
    t->run.stale = true;
    t->maybe_due = true;
    count_unknown(t);
}

/* --- sums ------------------------------------------------------------------------------------ */

/* Returns true if this node and `with` are both primaries of the partition for reads. */
static bool is_shared(const kvi_trees *t, uint64_t with, unsigned placement, uint32_t partition)
{
    const kvi_ring *reads = kvi_ring_for_reads(t->cluster->ring);

    return kvi_ring_is_primary(reads, partition, placement, with) &&
           kvi_ring_is_primary(reads, partition, placement, t->cluster->self);
}

bool kvi_trees_compares(const kvi_trees *t, uint64_t with, uint32_t space_id, uint32_t partition)
{
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);

    return space && is_shared(t, with, space->placement, partition);
}

/* Adds up the hash sums of the partitions that this node shares with `with`, from `first` up to,
 * but not including, `end`. */
static enum kvi_trees_say sum_partitions(const kvi_trees *t, uint64_t with,
                                         const kvi_trees_space *space, uint64_t first, uint64_t end,
                                         kvi_sum *sum)
{
    for (uint32_t i = slot_from(space, first); i < space->count; i++) {
        const kvi_trees_slot *slot = &space->slots[i];

        if (slot->partition >= end)
            break;
        if (!is_shared(t, with, space->placement, slot->partition))
            continue;
        if (!slot->known)
            return KVI_TREES_UNKNOWN;
        *sum = kvi_sum_add(*sum, slot->tree.root);
    }
    return KVI_TREES_KNOWN;
}

static enum kvi_trees_say sum_buckets(const kvi_trees *t, const kvi_trees_space *space,
                                      unsigned level, uint64_t index, kvi_sum *sum)
{
    const kvi_trees_slot *slot = kvi_trees_find_slot(space, index >> (level - t->bits));

    if (!slot || !slot->known)
        return KVI_TREES_UNKNOWN;
    if (level > (unsigned)slot->tree.bits + slot->tree.depth)
        return KVI_TREES_COARSE;
    *sum = kvi_tree_range(&slot->tree, level, index);
    return KVI_TREES_KNOWN;
}

enum kvi_trees_say kvi_trees_sum(const kvi_trees *t, uint64_t with, uint32_t space_id,
                                 unsigned level, uint64_t index, kvi_sum *sum)
{
    const kvi_trees_space *space;
    enum kvi_trees_say say = KVI_TREES_KNOWN;
    unsigned bits;

    *sum = (kvi_sum){0, 0};
    if (!kvi_trees_match_ring(t))
        return KVI_TREES_UNKNOWN;
    bits = t->bits;
    for (uint32_t i = 0; space_id == 0 && i < t->count && say == KVI_TREES_KNOWN; i++)
        say = t->spaces[i].summarized ? kvi_trees_summary_sum(t, &t->spaces[i], with, 0, 0, sum)
                                      : sum_partitions(t, with, &t->spaces[i], 0, UINT64_MAX, sum);
    if (space_id == 0)
        return say;
    space = kvi_trees_find_space(t, space_id);
    if (!space)
        return KVI_TREES_UNKNOWN;
    if (space->summarized)
        return kvi_trees_summary_sum(t, space, with, level, index, sum);
    if (level >= bits)
        return sum_buckets(t, space, level, index, sum);
    return sum_partitions(t, with, space, index << (bits - level), (index + 1) << (bits - level),
                          sum);
}

unsigned kvi_trees_leaf_level(const kvi_trees *t, uint32_t space_id, unsigned level, uint64_t index)
{
    unsigned bits = t->bits;
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);
    const kvi_trees_slot *slot = space ? kvi_trees_find_slot(space, index >> (level - bits)) : NULL;

    return slot && slot->known ? bits + slot->tree.depth : level;
}

bool kvi_trees_compares_any(const kvi_trees *t, uint64_t with)
{
    for (unsigned placement = 1; placement < KVI_RING_PLACEMENTS; placement++)
        for (uint32_t k = 0; k < t->placements[placement].count; k++)
            if (is_shared(t, with, placement, t->placements[placement].partitions[k]))
                return true;
    return false;
}

bool kvi_trees_is_summarized(const kvi_trees *t, uint32_t space_id)
{
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);

    return space && space->summarized;
}

bool kvi_trees_is_empty(const kvi_trees *t, uint32_t space_id, uint64_t first, uint64_t last)
{
    const kvi_trees_space *space = kvi_trees_find_space(t, space_id);

    return space && space->whole.known && kvi_trees_summary_is_empty(&space->summary, first, last);
}
