/*
 * Chooses the neighbours of this node; see the header for the contract.
 */
#include "cluster/peers/neighbours.h"

#include "system/base/error.h"
#include "system/base/sort.h"

/** A member of the ring that has not been declared permanently lost. */
typedef struct candidate {
    uint64_t node;
    struct candidate *watcher; /* the neighbour that is responsible for probing this member */
    uint32_t wards;
    bool neighbour; /* true if it is a neighbour of choice.node */
} candidate;

typedef struct choice {
    candidate *all; /* sorted by node id */
    uint32_t count;
    uint64_t node; /* the node whose neighbours are being chosen */
} choice;

bool kvi_neighbours_are_chosen(const kvi_ring *ring)
{
    uint32_t count;

    (void)kvi_ring_members(ring, &count);
    return count > KVI_NEIGHBOURS_ALL_MAX;
}

static candidate *find(const choice *c, uint64_t node)
{
    size_t low = KVI_LOWER_BOUND(candidate, node, c->all, c->count, node);

    return low < c->count && c->all[low].node == node ? &c->all[low] : NULL;
}

/** Makes a and b neighbours. If `a` has no watcher yet, `b` becomes its watcher: the node that
 *  pings `a` in every period. To balance the load, `b` also replaces a watcher that pings at least
 *  two members more than `b` does. */
static void link_pair(const choice *c, candidate *a, candidate *b)
{
    a->neighbour |= b->node == c->node;
    b->neighbour |= a->node == c->node;
    if (a->watcher && a->watcher->wards <= b->wards + 1)
        return;
    if (a->watcher)
        a->watcher->wards--;
    a->watcher = b;
    b->wards++;
}

static void link_owners(const choice *c, const kvi_ring *ring)
{
    for (uint32_t p = 0; p < UINT32_C(1) << kvi_ring_bits(ring); p++) {
        uint64_t nodes[2];
        candidate *owner, *next;

        if (kvi_ring_walk(ring, p, 1, nodes, 2) < 2)
            return;
        owner = find(c, nodes[0]);
        next = find(c, nodes[1]);
        if (owner && next)
            link_pair(c, owner, next);
    }
}

static void link_others(const choice *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->all[i].watcher)
            continue;
        for (uint32_t step = 1; step <= c->count / 2; step *= 2) {
            link_pair(c, &c->all[i], &c->all[(i + step) % c->count]);
            link_pair(c, &c->all[i], &c->all[(i + c->count - step) % c->count]);
        }
    }
}

int kvi_neighbours_find(const kvi_mem *mem, const kvi_ring *ring, uint64_t node,
                        kvi_gossip_neighbour **out, uint32_t *count)
{
    uint32_t member_count, found = 0;
    const kvi_ring_member *members = kvi_ring_members(ring, &member_count);
    choice c = {.all = kvi_mem_zalloc(mem, member_count, sizeof *c.all), .node = node};
    kvi_gossip_neighbour *list = kvi_mem_alloc(mem, member_count * sizeof *list);

    if (!c.all || !list) {
        kvi_mem_free(mem, c.all);
        kvi_mem_free(mem, list);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of %u members",
                             (unsigned)member_count);
    }
    for (uint32_t i = 0; i < member_count; i++)
        if (!members[i].lost)
            c.all[c.count++].node = members[i].node_id;
    if (find(&c, node)) {
        link_owners(&c, ring);
        link_others(&c);
    }
    for (uint32_t i = 0; i < c.count; i++)
        if (c.all[i].neighbour)
            list[found++] = (kvi_gossip_neighbour){c.all[i].node, c.all[i].watcher->node == node};
    kvi_mem_free(mem, c.all);
    *out = list;
    *count = found;
    return KV_OK;
}

int kvi_neighbours_update(kvi_local *local)
{
    bool chosen = kvi_neighbours_are_chosen(local->cluster->ring);
    kvi_gossip_neighbour *list = NULL;
    uint32_t count = 0;
    int err = chosen ? kvi_neighbours_find(local->mem, local->cluster->ring, local->cluster->self,
                                           &list, &count)
                     : KV_OK;

    if (!err)
        err = kvi_gossip_set_neighbours(local->gossip, list, count);
    for (uint32_t i = 0; !err && i < local->peers->map.count; i++) {
        kvi_peer *peer = kvi_map_at(&local->peers->map, i)->value;

        peer->distant = chosen && peer->member;
    }
    for (uint32_t i = 0; !err && i < count; i++) {
        kvi_peer *peer = kvi_peers_find(local->peers, list[i].node);

        if (peer)
            peer->distant = false;
    }
    kvi_mem_free(local->mem, list);
    return err;
}
