/*
 * Chooses the partners of regular exchanges; see the header for the contract.
 */
#include "cluster/antientropy/partners.h"

#include "system/base/hash.h"

/* Returns true if no reachable node lies between positions a and b of a preference list. */
static bool is_link(const kvi_cluster *c, const uint64_t *list, unsigned a, unsigned b)
{
    for (unsigned i = (a < b ? a : b) + 1; i < (a < b ? b : a); i++)
        if (c->reachable(c->user, list[i]))
            return false;
    return true;
}

/* Returns true if this node compares with `node` in this round. The two nodes are not adjacent in
 * any preference list, so they compare only in a few rounds. The hash spreads these exchanges over
 * the rounds, differently after each restart. */
static bool is_rare_round(const kvi_cluster *c, uint64_t node, uint64_t round)
{
    return kvi_mix64(c->session_id ^ node) % KVI_PARTNERS_RARE_ROUNDS ==
           round % KVI_PARTNERS_RARE_ROUNDS;
}

/* Finds the next node to run anti-entropy with, in a large ring. It searches the preference lists
 * of this node's partitions, which name far fewer nodes than the ring has. */
static uint64_t next_in_chains(const kvi_trees *t, uint64_t after, uint64_t round)
{
    const kvi_cluster *c = t->cluster;
    uint64_t least = 0;

    for (unsigned placement = 1; placement < KVI_RING_PLACEMENTS; placement++) {
        for (uint32_t k = 0; k < t->placements[placement].count; k++) {
            uint64_t list[KVI_RING_N_MAX];
            unsigned own = 0, count = kvi_ring_primaries(kvi_ring_for_reads(c->ring),
                                                         t->placements[placement].partitions[k],
                                                         placement, list);

            while (own < count && list[own] != c->self)
                own++;
            for (unsigned i = 0; i < count && own < count; i++)
                if (i != own && list[i] > after && (least == 0 || list[i] < least) &&
                    (is_rare_round(c, list[i], round) || is_link(c, list, own, i)) &&
                    c->reachable(c->user, list[i]))
                    least = list[i];
        }
    }
    return least;
}

uint64_t kvi_partners_next(const kvi_trees *t, uint64_t after, uint64_t round)
{
    const kvi_cluster *c = t->cluster;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    if (count > KVI_PARTNERS_ALL_MAX)
        return t->count > 0 ? next_in_chains(t, after, round) : 0;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t node = members[i].node_id;

        if (node > after && c->reachable(c->user, node) && kvi_trees_compares_any(t, node))
            return node;
    }
    return 0;
}
