/*
 * The senders of envelopes; see the header for the contract.
 */
#include "cluster/node/senders.h"

#include <string.h>

#include "cluster/node/impl.h"

static bool uuid_is_zero(const uint8_t *uuid)
{
    static const uint8_t ZERO[KVI_WIRE_UUID_LEN];

    return memcmp(uuid, ZERO, sizeof ZERO) == 0;
}

static bool is_foreign(const kvi_node *n, const kvi_wire_header *h)
{
    return n->cluster.ring && !uuid_is_zero(h->uuid) &&
           memcmp(h->uuid, kvi_ring_uuid(n->cluster.ring), KVI_WIRE_UUID_LEN) != 0;
}

/** Returns true if the sender's address, as reported by the transport, is the member's address or
 *  is unknown. */
static bool address_fits(const kvi_node *n, const kvi_ring_member *member, const kvi_sender *from)
{
    return from->address[0] == '\0' ||
           strcmp(from->address, kvi_local_address_of(&n->local, member)) == 0;
}

/** Returns true if this node may still switch to another cluster: it is a member of a cluster that
 *  has served no requests yet, or a client that is searching for its cluster. */
static bool may_change_cluster(const kvi_node *n)
{
    return kvi_bootstrap_is_unused(&n->membership) || kvi_client_searches_cluster(&n->client);
}

enum kvi_wire_sender kvi_sender_standing(const kvi_node *n, const kvi_sender *from)
{
    const kvi_wire_header *h = &from->header;
    const kvi_ring *ring = n->cluster.ring;
    const kvi_ring_member *member;

    if (from->role != KV_ROLE_NODE) /* without a node's credential the sender cannot be a member */
        return ring && uuid_is_zero(h->uuid) ? KVI_WIRE_FROM_APPLICANT : KVI_WIRE_FROM_STRANGER;
    if (!ring && uuid_is_zero(h->uuid)) /* neither node is in a cluster; both may be creating one */
        return n->membership.bootstrap.at != 0 ? KVI_WIRE_FROM_APPLICANT : KVI_WIRE_FROM_STRANGER;
    if (!ring)
        return KVI_WIRE_FROM_HOST;
    if (uuid_is_zero(h->uuid))
        return KVI_WIRE_FROM_APPLICANT;
    if (is_foreign(n, h))
        return may_change_cluster(n) ? KVI_WIRE_FROM_HOST : KVI_WIRE_FROM_STRANGER;
    if (kvi_local_is_switching(&n->local))
        return KVI_WIRE_FROM_STRANGER;
    member = kvi_ring_member_of(ring, h->from_node);
    if (!member || member->lost)
        return KVI_WIRE_FROM_STRANGER;
    if (member->missed && h->epoch < kvi_ring_epoch(ring) && address_fits(n, member, from))
        return KVI_WIRE_FROM_RETURNING;
    return address_fits(n, member, from) ? KVI_WIRE_FROM_MEMBER : KVI_WIRE_FROM_ELSEWHERE;
}

static bool meets_condition(const kvi_node *n, const kvi_sender *from, const kvi_wire_message *m)
{
    if (from->standing == KVI_WIRE_FROM_HOST && m->kind == KVI_WIRE_WATERMARKS)
        return !n->cluster.ring || m->u.watermarks.to != n->cluster.self;
    if (from->standing == KVI_WIRE_FROM_NEWER && m->kind == KVI_WIRE_JOIN_ANSWER)
        return kvi_rejoin_is_asking(&n->membership);
    if (from->standing != KVI_WIRE_FROM_ELSEWHERE)
        return true;
    if (m->kind == KVI_WIRE_WATERMARKS)
        return m->u.watermarks.ask;
    if (m->kind == KVI_WIRE_SESSION_ANSWER)
        return n->cluster.outside;
    return m->kind != KVI_WIRE_GOSSIP || kvi_gossip_is_from(m->u.gossip.body, from->address);
}

bool kvi_sender_may_send(const kvi_node *n, const kvi_sender *from, const kvi_wire_message *m)
{
    if (from->standing == KVI_WIRE_FROM_MEMBER)
        return true;
    if (from->standing == KVI_WIRE_FROM_CLIENT)
        return kvi_client_session_may_send(&n->local, m->kind, from->header.epoch);
    /* After a restore from a backup, members still send to the session that this node had before
     * the restore. They stop only when this node has seen the old session in their gossip, and has
     * refuted it. Accept that gossip from unknown members too, because all current members may have
     * joined after the backup. */
    if (from->standing == KVI_WIRE_FROM_NEWER && m->kind == KVI_WIRE_GOSSIP)
        return n->watermarks.restored || n->cluster.status == KVI_STATUS_BEHIND;
    return kvi_wire_may_send(m->kind, from->standing) && meets_condition(n, from, m);
}

void kvi_sender_refuse(kvi_node *n, const kvi_sender *from, uint64_t *counter)
{
    ++*counter;
    memcpy(n->refused_from, from->address, strlen(from->address) + 1);
}

/** Returns true if `node` has just left the cluster, and may not know that yet. */
static bool has_just_left(const kvi_node *n, uint64_t node)
{
    const kvi_membership *m = &n->membership;

    for (uint32_t i = 0; i < KVI_RING_STEPS_MAX && n->cluster.now_ns < m->departed_until; i++)
        if (m->departed[i] == node)
            return true;
    return false;
}

/** Returns the counter for a refused envelope. Three harmless cases count as misdirected, not as
 *  from strangers: this node is still joining; the sender is a new member whose ring document has
 *  not arrived here; or the sender has just left, and does not know that yet. */
static uint64_t *counter_of(kvi_node *n, const kvi_wire_header *h)
{
    const kvi_ring *ring = n->cluster.ring;

    if (is_foreign(n, h))
        return &n->local.counters.foreign;
    if (!ring || (h->epoch > kvi_ring_epoch(ring) && !kvi_ring_member_of(ring, h->from_node)))
        return &n->local.counters.misdirected;
    return has_just_left(n, h->from_node) ? &n->local.counters.misdirected
                                          : &n->local.counters.strangers;
}

void kvi_sender_refuse_unknown(kvi_node *n, const kvi_sender *from)
{
    kvi_sender_refuse(n, from, counter_of(n, &from->header));
}
