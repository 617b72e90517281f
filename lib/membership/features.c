/*
 * The features of other nodes; see the header for the contract.
 */
#include "membership/features.h"

#include "membership/impl.h"
#include "membership/neighbours.h"

static uint64_t own(const kvi_membership *m)
{
    return KVI_FEATURES | (m->ephemeral ? KVI_FEATURE_IN_MEMORY : 0);
}

/** Returns the features that every member has, by the ring document. */
static uint64_t proved(const kvi_membership *m)
{
    bool large = m->ring && (kvi_ring_splits(m->ring) > 0 || kvi_neighbours_are_chosen(m->ring));

    return large ? KVI_FEATURES_OF_LARGE_RINGS : 0;
}

static void announce(kvi_membership *m, uint64_t member, bool answer)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_FEATURES, .u.features = {own(m), answer}};

    kvi_membership_send(m, member, &msg);
}

void kvi_features_announce(kvi_membership *m, kvi_peer *peer)
{
    uint64_t now = m->cluster->now_ns;

    if (peer->features_known || now < peer->features_at)
        return;
    peer->features_pause = peer->features_pause == 0
                               ? KVI_FEATURES_PAUSE_NS
                               : kvi_min_u64(2 * peer->features_pause, KVI_FEATURES_PAUSE_MAX_NS);
    peer->features_at = now + peer->features_pause;
    announce(m, peer->node, false);
}

void kvi_features_poll(kvi_membership *m)
{
    uint64_t now = m->cluster->now_ns;
    uint32_t asked = 0;

    if (now < m->peers->features_poll_at || !kvi_voters_has_self(m))
        return;
    m->peers->features_poll_at = now + KVI_FEATURES_POLL_NS;
    for (uint32_t i = 0; i < m->peers->map.count && asked < KVI_FEATURES_POLL_MEMBERS; i++) {
        kvi_peer *peer = kvi_map_at(&m->peers->map, i)->value;

        if (!peer->distant || peer->features_known || now < peer->features_at ||
            kvi_gossip_state(m->gossip, peer->node) != KVI_GOSSIP_ALIVE)
            continue;
        kvi_features_announce(m, peer);
        asked++;
    }
}

void kvi_features_receive(kvi_membership *m, uint64_t from, const kvi_wire_features *features)
{
    kvi_peer *peer = kvi_peers_find(m->peers, from);

    if (!peer)
        return;
    peer->features = features->features;
    peer->features_known = true;
    m->port->met(m->user, peer);
    if (!features->answer)
        announce(m, from, true);
}

bool kvi_features_has(const kvi_membership *m, uint64_t member, uint64_t features)
{
    const kvi_peer *peer;

    if (member == m->identity.node_id)
        return (own(m) & features) == features;
    peer = kvi_peers_find(m->peers, member);
    if (peer && peer->member && !peer->features_known)
        features &= ~proved(m);
    return peer && (peer->features & features) == features;
}

bool kvi_features_known(const kvi_membership *m, uint64_t member)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, member);

    return member == m->identity.node_id || (peer && peer->features_known);
}

bool kvi_features_unanswered(const kvi_membership *m, uint64_t member)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, member);

    return peer && !peer->features_known && peer->features_pause > 0 && proved(m) == 0;
}
