/*
 * Estimates the data of this node from its Merkle trees; see the header for the contract.
 */
#include "cluster/rebalance/volume.h"

#define SHARE_ONE  840u /* fixed-point 1; divisible by every possible replica count */
/* A keyspace of unknown size is ignored if it has less than 1 / MINOR_PART of all keys. */
#define MINOR_PART 64u

typedef struct role {
    bool owns, gains;
    /* Fraction of the partition's bytes that this node sends; SHARE_ONE means all. */
    unsigned share;
} role;

static role role_of(const kvi_cluster *c, uint32_t partition, unsigned placement)
{
    uint64_t nodes[KVI_RING_HOLDERS_MAX];
    unsigned old, count = kvi_ring_holders(c->ring, partition, placement, nodes, &old);
    unsigned donors = 0, receivers = 0;
    role r = {false, false, 0};

    for (unsigned i = 0; i < count; i++) {
        if (nodes[i] == c->self)
            *(i < old ? &r.owns : &r.gains) = true;
        if (count > old && !kvi_ring_is_lost_or_missed(c->ring, nodes[i]))
            ++*(i < old ? &donors : &receivers);
    }
    if (r.owns && donors > 0)
        r.share = receivers * SHARE_ONE / donors;
    return r;
}

/* Returns this node's share of a partition's data (role.share), averaged over the partitions that
 * it owns. */
static unsigned mean_share(const kvi_cluster *c, unsigned placement)
{
    uint64_t owned = 0, shares = 0;

    for (uint32_t p = 0; p >> kvi_ring_bits(c->ring) == 0; p++) {
        role r = role_of(c, p, placement);

        owned += r.owns;
        shares += r.share;
    }
    return owned > 0 ? (unsigned)(shares / owned) : 0;
}

static void add_summaries(kvi_volume *v, const kvi_trees *t)
{
    const kvi_ring *ring = t->cluster->ring;
    uint64_t bytes[KVI_RING_PLACEMENTS] = {0}, subject = kvi_ring_plan_id(ring);
    const kvi_ring_member *self = kvi_ring_member_of(ring, t->cluster->self);
    bool plans, newcomer = self && kvi_ring_target(ring) && kvi_ring_is_newcomer(ring, self);

    for (uint32_t i = 0; i < t->count; i++) {
        const kvi_trees_space *space = &t->spaces[i];

        v->partial = v->partial || (space->summarized && !space->whole.known);
        if (space->summarized && space->whole.known) {
            bytes[space->placement] += space->whole.tree.bytes;
            subject = kvi_mix64(subject + space->space);
        }
    }
    plans = kvi_ring_target(ring) && v->summarized_for != subject;
    if (plans || !kvi_ring_target(ring)) {
        v->summarized = 0;
        v->summarized_for = plans ? subject : 0;
    }
    for (unsigned placement = 1; placement < KVI_RING_PLACEMENTS; placement++) {
        *(newcomer ? &v->gained : &v->owned) += bytes[placement];
        if (plans && bytes[placement] > 0)
            v->summarized += bytes[placement] * mean_share(t->cluster, placement) / SHARE_ONE;
    }
    v->outgoing += v->summarized;
}

static uint64_t count_keys(const kvi_trees_space *space)
{
    uint64_t keys = space->summarized && space->whole.known ? space->whole.tree.keys : 0;

    for (uint32_t i = 0; i < space->count; i++)
        keys += space->slots[i].known ? space->slots[i].tree.keys : 0;
    return keys;
}

static bool is_minor(const kvi_trees *t, const kvi_trees_space *space)
{
    uint64_t all = 0;

    for (uint32_t i = 0; i < t->count; i++)
        all += count_keys(&t->spaces[i]);
    return count_keys(space) < all / MINOR_PART;
}

/* Schedules the building of enough Merkle trees, from slot `first` on, to estimate the average size
 * per key. */
static void build_sample(kvi_trees *t, const kvi_trees_space *space, uint32_t first)
{
    uint64_t end = kvi_min_u64(space->count, first + KVI_TREES_RUN_MAX), keys = 0;

    for (uint32_t i = first; i < end && keys < KVI_TREES_PAGE_KEYS; i++) {
        keys += space->slots[i].tree.keys;
        kvi_trees_verify_soon(t, &space->slots[i]);
    }
}

/* Returns the mean size of a key with its object. If no Merkle tree of the keyspace has a byte
 * count yet, asks for some of the trees to be built, and returns 0. */
static uint64_t size_of_key(kvi_volume *v, kvi_trees *t, uint32_t index)
{
    const kvi_trees_space *space = &t->spaces[index];
    uint64_t keys = 0, bytes = 0;
    uint32_t unsized = space->count;

    for (uint32_t i = space->count; i-- > 0;) {
        const kvi_tree *tree = &space->slots[i].tree;

        if (space->slots[i].known && !tree->lacks_bytes) {
            keys += tree->keys;
            bytes += tree->bytes;
        } else if (space->slots[i].known && tree->keys > 0) {
            unsized = i;
        }
    }
    if (keys == 0 && unsized < space->count) {
        v->partial = v->partial || !is_minor(t, space);
        build_sample(t, space, unsized);
    }
    return keys > 0 ? bytes / keys : 0;
}

static void add_slots(kvi_volume *v, kvi_trees *t, uint32_t index)
{
    const kvi_trees_space *space = &t->spaces[index];
    uint64_t key_bytes = size_of_key(v, t, index), owned = 0, outgoing = 0;
    uint64_t known = 0, unknown = 0, unknown_shares = 0, mean;

    for (uint32_t i = 0; i < space->count; i++) {
        const kvi_trees_slot *slot = &space->slots[i];
        uint64_t bytes = slot->tree.lacks_bytes ? slot->tree.keys * key_bytes : slot->tree.bytes;
        role r = kvi_ring_target(t->cluster->ring)
                     ? role_of(t->cluster, slot->partition, space->placement)
                     : (role){.owns = true};

        if (slot->known && r.gains) {
            v->gained += bytes;
        } else if (slot->known) {
            known++;
            owned += bytes;
            outgoing += bytes * r.share / SHARE_ONE;
        } else if (r.owns) {
            unknown++;
            unknown_shares += r.share;
        }
    }
    mean = known > 0 ? owned / known : 0;
    v->owned += owned + mean * unknown;
    v->outgoing += outgoing + mean * unknown_shares / SHARE_ONE;
    /* With a single replica there are no Merkle trees, so the size is unknown. */
    v->partial = v->partial || (known == 0 && unknown > 0) ||
                 kvi_ring_effective_n(t->cluster->ring, space->placement) == 1;
}

void kvi_volume_update(kvi_volume *v, kvi_trees *t)
{
    const kvi_cluster *c = t->cluster;
    uint64_t before = v->epoch == kvi_ring_epoch(c->ring) ? v->outgoing : 0;

    if (v->epoch == kvi_ring_epoch(c->ring) && c->now_ns < v->until_ns)
        return;
    v->owned = v->outgoing = v->gained = 0;
    v->partial = !kvi_trees_match_ring(t);
    if (v->partial)
        return;
    v->epoch = kvi_ring_epoch(c->ring);
    v->until_ns = c->now_ns + KVI_VOLUME_AGE_NS;
    for (uint32_t i = 0; i < t->count; i++)
        if (!t->spaces[i].summarized)
            add_slots(v, t, i);
    add_summaries(v, t);
    /* If the size of some keyspace is unknown, do not lower the total. That happens, for example,
     * while the per-partition trees of a grown keyspace are being built. */
    if (v->partial)
        v->outgoing = kvi_max_u64(v->outgoing, before);
}
