/*
 * Chooses the partners of regular exchanges; see the header for the contract.
 */
#include "antientropy/partners.h"

#include "base/hash.h"

/* Returns true if this node and the other are primaries of a partition, and no reachable primary
 * stands between them. */
static bool is_link(const kvi_cluster *c, uint64_t node, unsigned n, uint32_t partition)
{
    uint64_t list[KVI_RING_N_MAX];
    unsigned count = kvi_ring_walk(kvi_ring_for_reads(c->ring), partition, n, list, n), ends = 0;

    for (unsigned i = 0; i < count && ends < 2; i++) {
        if (list[i] == node || list[i] == c->self)
            ends++;
        else if (ends == 1 && c->reachable(c->user, list[i]))
            return false;
    }
    return ends == 2;
}

static bool has_link(const kvi_trees *t, uint64_t node)
{
    for (uint32_t i = 0; i < t->count; i++)
        for (uint32_t k = 0; k < t->spaces[i].count; k++)
            if (is_link(t->cluster, node, t->spaces[i].n, t->spaces[i].slots[k].partition))
                return true;
    return false;
}

bool kvi_partners_include(const kvi_trees *t, uint64_t node, uint64_t round)
{
    const kvi_cluster *c = t->cluster;
    /* Spreads the rare exchanges over the rounds, differently after each restart. */
    uint64_t turn = kvi_mix64(c->session_id ^ node) % KVI_PARTNERS_RARE_ROUNDS;
    uint32_t members;

    (void)kvi_ring_members(c->ring, &members);
    if (members <= KVI_PARTNERS_ALL_MAX)
        return c->reachable(c->user, node) && kvi_trees_compares_any(t, node);
    /* The question whether a node is reachable may ping it, so it is not asked of every member. */
    return kvi_trees_compares_any(t, node) && c->reachable(c->user, node) &&
           (round % KVI_PARTNERS_RARE_ROUNDS == turn || has_link(t, node));
}
