/*
 * This node as a client that is not a member; see client_session.h for the contract.
 *
 * Like a member, the client keeps the states of the members in the gossip table. But the table
 * never ticks here, and no gossip is sent: instead of each message to a member, the client sends a
 * SESSION that asks which members are alive.
 */
#include <string.h>

#include "base/check.h"
#include "membership/features.h"
#include "membership/impl.h"

_Static_assert(KVI_WIRE_CONTACT_MAX <= KVI_PEERS_ADDRESS_MAX, "an address is copied whole");

/* --- sources ---------------------------------------------------------------------------------- */

static bool is_source(const kvi_client *c, uint64_t node)
{
    for (unsigned i = 0; i < KVI_CLIENT_SOURCES; i++)
        if (c->hosts[i].node == node)
            return true;
    return false;
}

/** Chooses a random member with data that is not a source yet, if possible one that is not known to
 *  be away. Returns 0 if all are sources. */
static uint64_t choose_source(kvi_membership *m)
{
    uint32_t count, first;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);
    uint64_t away = 0;

    first = (uint32_t)(kvi_rng_next(&m->cluster->rng) % count);
    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_member *member = &members[(first + i) % count];
        enum kvi_gossip_state state = kvi_gossip_state(m->gossip, member->node_id);

        if (member->lost || member->weight == 0 || is_source(&m->client, member->node_id))
            continue;
        if (state == KVI_GOSSIP_ALIVE || state == KVI_GOSSIP_UNKNOWN)
            return member->node_id;
        away = member->node_id;
    }
    return away;
}

/** Asks the next source. If that has not answered since the last time, it is suspected and
 *  replaced. */
static void ask_next(kvi_membership *m)
{
    kvi_client *c = &m->client;
    kvi_client_source *host = &c->hosts[c->turn++ % KVI_CLIENT_SOURCES];
    const kvi_peer *peer;

    if (host->waits)
        kvi_client_suspect(m, host->node);
    if (host->waits || host->node == 0 || !kvi_peers_find(m->peers, host->node)) {
        uint64_t node = choose_source(m);

        if (node != 0)
            host->node = node;
    }
    peer = kvi_peers_find(m->peers, host->node);
    if (!peer)
        return;
    host->waits = true;
    kvi_client_request_list(m, host->node, peer->address);
}

/* --- what members say ------------------------------------------------------------------------- */

void kvi_client_sign_of_life(kvi_membership *m, const kvi_wire_header *h)
{
    kvi_peer *peer = kvi_peers_find(m->peers, h->from_node);
    kvi_gossip_member known;

    m->client.unmet = false;
    m->cluster->astray = NULL;
    if (!peer || !kvi_gossip_find(m->gossip, h->from_node, &known))
        return;
    if (peer->session_id == 0)
        kvi_peer_set_session(m->peers, peer, h->from_session_id);
    if (known.session_id != h->from_session_id) { /* one of the two is outdated: asks the member */
        if (m->cluster->now_ns >= peer->hello_at) {
            peer->hello_at = m->cluster->now_ns + KVI_CLIENT_SESSION_RESEND_NS;
            kvi_client_request_list(m, h->from_node, peer->address);
        }
        return;
    }
    peer->doubt_until = 0;
    known.state = KVI_GOSSIP_ALIVE;
    kvi_gossip_set_member(m->gossip, m->cluster->now_ns, &known, m->gossip_port);
}

void kvi_client_list_received(kvi_membership *m, uint64_t from,
                              const kvi_wire_session_answer *answer)
{
    kvi_client *c = &m->client;
    kvi_wire_items_iter it;
    kvi_wire_contact contact;
    bool whole = true;

    if (!c->is) /* the first ring document has not arrived yet */
        return;
    for (unsigned i = 0; i < KVI_CLIENT_SOURCES; i++)
        c->hosts[i].waits = c->hosts[i].waits && c->hosts[i].node != from;
    kvi_wire_items_begin(&it, answer->items);
    while (kvi_wire_contacts_next(&it, &contact)) {
        kvi_peer *peer = kvi_peers_find(m->peers, contact.node);
        char address[KVI_PEERS_ADDRESS_MAX + 1];
        kvi_gossip_member member = {.node = contact.node,
                                    .session_id = contact.session_id,
                                    .address = address,
                                    .incarnation = contact.incarnation,
                                    .state = (enum kvi_gossip_state)contact.state};

        if (!peer || !kvi_client_restore_check_session(m, from, peer, &contact) ||
            (contact.node != from && m->cluster->now_ns < peer->doubt_until &&
             (peer->session_id == 0 || peer->session_id == contact.session_id))) {
            whole = false;
            continue;
        }
        if (contact.address.len > 0)
            memcpy(address, contact.address.data, contact.address.len);
        address[contact.address.len] = '\0';
        kvi_gossip_set_member(m->gossip, m->cluster->now_ns, &member, m->gossip_port);
    }
    if (answer->items.count > 0)
        c->known = whole ? answer->known : 0;
    kvi_client_restore_ask(m, from);
}

void kvi_client_suspect(kvi_membership *m, uint64_t node)
{
    kvi_peer *peer = kvi_peers_find(m->peers, node);

    if (peer)
        peer->doubt_until = m->cluster->now_ns + KVI_CLIENT_SUSPECT_NS;
    m->client.known = 0;
    kvi_gossip_suspect(m->gossip, m->cluster->now_ns, node, m->gossip_port);
}

void kvi_client_refused_by(kvi_membership *m, uint64_t node)
{
    kvi_peer *peer = kvi_peers_find(m->peers, node);

    if (peer && !kvi_features_has(m, node, KVI_FEATURE_SESSIONS))
        peer->refuses = true;
}

/* --- time ------------------------------------------------------------------------------------- */

void kvi_client_ring_adopted(kvi_membership *m)
{
    bool is = !kvi_ring_member_of(m->ring, m->identity.node_id);

    KVI_ASSERT(!is || m->client.is || m->client.wants);
    if (m->client.wants && is) {
        m->client.is = true;
        m->client.ask_at = m->cluster->now_ns;
    }
    m->client.wants = false;
    m->peers->is_client = m->cluster->outside = m->client.is;
}

static bool any_alive(const kvi_membership *m)
{
    for (uint32_t i = 0; i < kvi_gossip_count(m->gossip); i++) {
        kvi_gossip_member member;

        kvi_gossip_at(m->gossip, i, &member);
        if (member.state == KVI_GOSSIP_ALIVE)
            return true;
    }
    return false;
}

bool kvi_client_searches_cluster(const kvi_membership *m)
{
    if (!m->client.is || m->seed_count == 0 || m->cluster->now_ns < m->client.seek_at)
        return false;
    return m->client.unmet || (!kvi_membership_is_used(m->ring) && !any_alive(m));
}

/** Returns true if a key has the same token in both rings, and each keyspace of `ring` has the same
 *  id and name in `other`, or was dropped there. */
static bool has_data_of(const kvi_ring *other, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);

    if (kvi_ring_token_seed(other) != kvi_ring_token_seed(ring))
        return false;
    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_space *space = kvi_ring_space_of(other, spaces[i].id);

        if (space ? strcmp(space->name, spaces[i].name) != 0
                  : !kvi_ring_is_dropped(other, spaces[i].id))
            return false;
    }
    return true;
}

bool kvi_client_may_follow(kvi_membership *m, const kvi_ring *other)
{
    if (!kvi_client_searches_cluster(m))
        return false;
    if (kvi_ring_first_bits(other) == kvi_ring_first_bits(m->ring) &&
        (!kvi_membership_is_used(m->ring) || has_data_of(other, m->ring)))
        return true;
    if (!m->cluster->astray)
        kvi_membership_log(m, KV_LOG_WARN, "seeds-of-another-cluster",
                           kvi_log_id("node", m->identity.node_id));
    m->cluster->astray =
        "; the seeds are of another cluster: to use that one, open the client with an "
        "empty directory";
    return false;
}

/** Asks the next seed if no member is alive: all members may have moved, and the seed may know
 *  their addresses. Also asks it if this client searches its cluster. */
static void ask_seed(kvi_membership *m)
{
    const char *seed;

    if (m->seed_count == 0)
        return;
    seed = m->seeds[m->seed_next];
    m->seed_next = (m->seed_next + 1) % m->seed_count;
    if (!any_alive(m))
        kvi_client_request_list(m, 0, seed);
    if (kvi_client_searches_cluster(m))
        kvi_membership_send_join(m, seed);
}

void kvi_client_tick(kvi_membership *m)
{
    unsigned count = m->client.known == 0 ? KVI_CLIENT_SOURCES : 1; /* no valid list: all of them */

    m->client.ask_at = m->cluster->now_ns + KVI_CLIENT_ASK_NS;
    kvi_gossip_advance(m->gossip, m->cluster->now_ns);
    ask_seed(m);
    for (unsigned i = 0; i < count; i++)
        ask_next(m);
}

uint64_t kvi_client_deadline(const kvi_membership *m)
{
    return m->client.is && m->ring && !m->gone ? m->client.ask_at : UINT64_MAX;
}
