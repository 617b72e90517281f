/*
 * The receivers of orphaned data; see the header for the contract.
 */
#include "cluster/rebalance/orphan_owners.h"

/* Returns the ring that names the future owners: the target of a plan, if there is one. */
static const kvi_ring *final_ring(const kvi_ring *ring)
{
    const kvi_ring *target = kvi_ring_target(ring);

    return target ? target : ring;
}

/* Returns true if the ring change in progress gives the partition to `owner` while this node still
 * owns that partition. If so, `owner` fetches the data itself (incoming.h). */
static bool takes_over(const kvi_orphans *s, uint32_t partition, unsigned placement, uint64_t owner)
{
    const kvi_ring *ring = s->replica->cluster->ring;

    return kvi_ring_is_primary(ring, partition, placement, s->replica->cluster->self) &&
           !kvi_ring_is_primary(ring, partition, placement, owner);
}

bool kvi_orphans_go_to(const kvi_orphans *s, uint32_t space, uint32_t partition, uint64_t owner)
{
    const kvi_ring *ring = s->replica->cluster->ring;
    unsigned placement = kvi_ring_space_of(ring, space)->placement;

    return kvi_ring_is_primary(final_ring(ring), partition, placement, owner) &&
           !takes_over(s, partition, placement, owner);
}

/* Returns true if this node need not wait for `node`. That requires that `node` was declared lost,
 * or was replaced while absent. If `node` owns partitions of the batch (`owns`), this node skips it
 * only when leaving the ring, and otherwise keeps the data until `node` returns or is replaced. If
 * `node` owns no partition of the batch, it is always skipped, because it must adopt the newest
 * ring before its messages are accepted again (decisions/missed.c). */
static bool is_passed_over(const kvi_ring *ring, uint64_t node, bool owns, bool leaving)
{
    return kvi_ring_is_lost_or_missed(ring, node) && (leaving || !owns);
}

uint64_t kvi_orphans_next_owner(const kvi_orphans *s)
{
    const kvi_cluster *c = s->replica->cluster;
    uint64_t lowest = 0;

    for (uint32_t i = 0; i < s->batch.count; i++) {
        const kvi_orphan *o = &s->batch.entries[i];
        uint64_t nodes[KVI_RING_N_MAX];
        unsigned placement = kvi_ring_space_of(c->ring, o->space)->placement;
        unsigned count = kvi_ring_primaries(final_ring(c->ring), o->partition, placement, nodes);

        for (unsigned k = 0; k < count; k++)
            if (nodes[k] > s->owner && (lowest == 0 || nodes[k] < lowest) && nodes[k] != c->self &&
                !takes_over(s, o->partition, placement, nodes[k]) &&
                !is_passed_over(c->ring, nodes[k], true, kvi_cluster_leaves(c, c->self)))
                lowest = nodes[k];
    }
    return lowest;
}

uint64_t kvi_orphans_next_member(const kvi_orphans *s)
{
    const kvi_cluster *c = s->replica->cluster;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        uint64_t node = members[i].node_id;

        if (node > s->owner && node != c->self && !is_passed_over(c->ring, node, false, false))
            return node;
    }
    return 0;
}
