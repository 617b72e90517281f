/* The summary of a keyspace, which replaces its per-partition hash trees. A summary has one hash
 * sum for each other replica, and a bitmap of the token ranges in use. See trees.h for the
 * contract. */
#include "cluster/antientropy/trees.h"

#define WORD_BITS 64u

static uint32_t cell_of(uint64_t token)
{
    return (uint32_t)(token >> (64 - KVI_TREES_CELL_BITS));
}

void kvi_trees_summary_drop_shares(kvi_trees *t, kvi_trees_summary *s)
{
    size_t bytes = s->count * sizeof *s->shares;

    t->share_bytes -= bytes;
    if (t->budget && bytes > 0)
        kvi_budget_release(t->budget, KVI_BUDGET_TREE, bytes);
    kvi_mem_free(t->mem, s->shares);
    s->shares = NULL;
    s->count = 0;
    s->lacks_shares = true;
}

void kvi_trees_summary_clear(kvi_trees *t, kvi_trees_summary *s)
{
    kvi_trees_summary_drop_shares(t, s);
    *s = (kvi_trees_summary){0};
}

bool kvi_trees_summary_has_space(const kvi_trees *t, size_t shares)
{
    return !t->budget || t->share_bytes + shares * sizeof(kvi_trees_share) <=
                             t->budget->limit / KVI_TREES_BUDGET_DIVISOR;
}

static kvi_trees_share *find_share(const kvi_trees_summary *s, uint64_t node)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (s->shares[i].node == node)
            return &s->shares[i];
    return NULL;
}

static kvi_trees_share *add_share(kvi_trees *t, kvi_trees_summary *s, uint64_t node)
{
    kvi_trees_share *grown;

    if (!kvi_trees_summary_has_space(t, 1) ||
        (t->budget && kvi_budget_reserve(t->budget, KVI_BUDGET_TREE, sizeof *grown)))
        return NULL;
    grown = kvi_mem_resize(t->mem, s->shares, (s->count + (size_t)1) * sizeof *grown);
    if (!grown) {
        if (t->budget)
            kvi_budget_release(t->budget, KVI_BUDGET_TREE, sizeof *grown);
        return NULL;
    }
    t->share_bytes += sizeof *grown;
    s->shares = grown;
    grown[s->count] = (kvi_trees_share){.node = node};
    return &grown[s->count++];
}

/* If this node is a primary of the token, adds `change` to the Merkle hash sums that this node
 * keeps, one for each primary of the token. Returns false if memory is short, or the trees do not
 * match the ring. */
static bool change_shares(kvi_trees *t, kvi_trees_summary *s, unsigned placement, uint64_t token,
                          kvi_sum change)
{
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned count, own = 0;

    if (!kvi_trees_match_ring(t))
        return false;
    count = kvi_ring_primaries(kvi_ring_for_reads(t->cluster->ring), kvi_trees_partition(t, token),
                               placement, nodes);
    while (own < count && nodes[own] != t->cluster->self)
        own++;
    for (unsigned i = 0; i < count && own < count && count > 1; i++) {
        kvi_trees_share *share = find_share(s, nodes[i]);

        if (!share)
            share = add_share(t, s, nodes[i]);
        if (!share)
            return false;
        share->sum = kvi_sum_add(share->sum, change);
    }
    return true;
}

void kvi_trees_summary_change(kvi_trees *t, kvi_trees_summary *s, unsigned placement,
                              uint64_t token, kvi_sum old, kvi_sum new)
{
    uint32_t cell = cell_of(token);

    s->used[cell / WORD_BITS] |= UINT64_C(1) << cell % WORD_BITS;
    if (!s->lacks_shares && !change_shares(t, s, placement, token, kvi_sum_sub(new, old)))
        kvi_trees_summary_drop_shares(t, s);
}

bool kvi_trees_summary_is_empty(const kvi_trees_summary *s, uint64_t first, uint64_t last)
{
    uint32_t from = cell_of(first), to = cell_of(last);

    for (uint32_t word = from / WORD_BITS; word <= to / WORD_BITS; word++) {
        uint64_t used = s->used[word];

        if (word == from / WORD_BITS)
            used &= UINT64_MAX << from % WORD_BITS;
        if (word == to / WORD_BITS)
            used &= UINT64_MAX >> (WORD_BITS - 1 - to % WORD_BITS);
        if (used != 0)
            return false;
    }
    return true;
}

enum kvi_trees_say kvi_trees_summary_sum(const kvi_trees *t, const kvi_trees_space *space,
                                         uint64_t with, unsigned level, uint64_t index,
                                         kvi_sum *sum)
{
    uint64_t first = level > 0 ? index << (64 - level) : 0;
    bool whole = level == 0 && t->bits > 0;
    const kvi_trees_share *share;

    if (whole && t->placements[space->placement].count == 0)
        return KVI_TREES_KNOWN;
    if (!space->whole.known)
        return KVI_TREES_UNKNOWN;
    if (kvi_trees_summary_is_empty(&space->summary, first, first | UINT64_MAX >> level))
        return KVI_TREES_KNOWN;
    if (!whole || space->summary.lacks_shares)
        return KVI_TREES_COARSE;
    share = find_share(&space->summary, with);
    if (share)
        *sum = kvi_sum_add(*sum, share->sum);
    return KVI_TREES_KNOWN;
}
