/*
 * Chooses the neighbours of this node: the members with which it exchanges gossip and compares its
 * clock while it is idle. All other members are distant. A node sends to a distant member only when
 * a request, a hint or a change of the ring needs that member.
 *
 * 1. In a ring of up to KVI_NEIGHBOURS_ALL_MAX members, all members are neighbours.
 * 2. In a larger ring, the owners of adjacent partitions are neighbours. They usually share
 *    replicas, so they are connected anyway.
 * 3. A member without partitions is the neighbour of the members that stand 1, 2, 4, 8, … places
 *    before and after it in the order of node ids. So any number of members may wait for
 *    partitions, and no member gets more than its share of their probes.
 * 4. The choice depends on the ring document alone, and is mutual. Each member has exactly one
 *    neighbour that pings it in every gossip period. That neighbour is the member's *watcher*, and
 *    the member is the watcher's *ward*. Lost members take no part.
 * 5. To a client that is not a member, all members of a larger ring are distant.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_PEERS_NEIGHBOURS_H
#define KVI_PEERS_NEIGHBOURS_H

#include "cluster/peers/local.h"

/* In a ring of up to this size, all members are neighbours. */
#define KVI_NEIGHBOURS_ALL_MAX 64u

bool kvi_neighbours_are_chosen(const kvi_ring *ring);

/** Finds the neighbours that a node has in a large ring, sorted by node id. The caller frees *out
 *  with mem. KV_ENOMEM. */
int kvi_neighbours_find(const kvi_mem *mem, const kvi_ring *ring, uint64_t node,
                        kvi_gossip_neighbour **out, uint32_t *count) KVI_NODISCARD;

/** Passes the neighbours under the current ring document to gossip, and marks all other members as
 *  distant. On KV_ENOMEM nothing changes. */
int kvi_neighbours_update(kvi_local *local) KVI_NODISCARD;

#endif
