/*
 * Passes on what gossip knows (gossip/gossip.h): addresses and sessions to the peers, and changes
 * of the members' states to the log and to kv_stats().
 */
#include "base/check.h"
#include "membership/impl.h"

static void member_changed(kvi_membership *m, kvi_peer *peer, enum kvi_gossip_state state)
{
    static const char *const events[] = {
        [KVI_GOSSIP_UNKNOWN] = "member-unknown",
        [KVI_GOSSIP_ALIVE] = "member-alive",
        [KVI_GOSSIP_SUSPECT] = "member-suspect",
        [KVI_GOSSIP_DEAD] = "member-dead",
    };

    m->members_changed = true;
    m->counters.suspicions += state == KVI_GOSSIP_SUSPECT;
    m->counters.deaths += state == KVI_GOSSIP_DEAD;
    m->counters.returns += state == KVI_GOSSIP_ALIVE && peer->state != KVI_GOSSIP_UNKNOWN;
    peer->state = (uint8_t)state;
    kvi_membership_log(m, KV_LOG_INFO, events[state], kvi_log_id("node", peer->node),
                       kvi_log_text("address", peer->address));
}

void kvi_members_report_change(kvi_membership *m, kvi_peer *peer)
{
    enum kvi_gossip_state state = kvi_gossip_state(m->gossip, peer->node);

    KVI_ASSERT(peer->member);
    if (peer->state != (uint8_t)state)
        member_changed(m, peer, state);
}

void kvi_members_follow_gossip(kvi_membership *m, kvi_peer *peer)
{
    const char *address = kvi_gossip_address(m->gossip, peer->node);
    uint64_t session_id = kvi_gossip_session_id(m->gossip, peer->node), last;
    uint32_t incarnation;

    if (address && address[0] != '\0')
        kvi_peer_set_address(peer, address);
    if (peer->member && kvi_gossip_last_session(m->gossip, peer->node, &last, &incarnation) &&
        incarnation != peer->incarnation) {
        peer->incarnation = incarnation;
        kvi_last_sessions_changed(m);
    }
    if (peer->member && session_id != 0 && peer->session_id != 0 &&
        peer->session_id != session_id) {
        m->cluster->restarts++;
        if (m->client.is)
            peer->epoch = 0;
    }
    if (session_id != 0)
        kvi_peer_set_session(m->peers, peer, session_id);
    if (peer->member)
        kvi_members_report_change(m, peer);
}

const char *kvi_addresses_current(const kvi_membership *m, const kvi_ring_member *member)
{
    const char *known = member->node_id == m->identity.node_id && !m->transport
                            ? NULL
                            : kvi_gossip_address(m->gossip, member->node_id);

    return known && known[0] != '\0' ? known : member->address;
}
