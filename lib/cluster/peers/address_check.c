/*
 * Checks the addresses of members; see the header for the contract.
 */
#include "cluster/peers/address_check.h"

#include <string.h>

static const kvi_backoff FREQUENT = {.first_ns = KVI_ADDRESS_CHECK_PAUSE_NS,
                                     .max_ns = KVI_ADDRESS_CHECK_FREQUENT_NS};

static const kvi_backoff RARE = {.first_ns = KVI_ADDRESS_CHECK_PAUSE_NS,
                                 .max_ns = KVI_ADDRESS_CHECK_PERIOD_NS};

/** Returns a number that no other node can guess, not 0. */
static uint64_t draw_token(kvi_local *local)
{
    kvi_os_rand *rand = local->rand;
    uint64_t token = 0;

    if (kvi_os_rand_numbers(rand, &token, 1) || token == 0)
        token = kvi_rng_next(&local->cluster->rng) | 1;
    return token;
}

/** Returns true if the member is not alive, and a living member now has the same address. The
 *  connection to that address then serves the living member, and must not be reset. */
static bool is_taken(const kvi_local *local, const kvi_peer *peer)
{
    if (kvi_gossip_state(local->gossip, peer->node) == KVI_GOSSIP_ALIVE)
        return false;
    KVI_MAP_EACH(i, &local->peers->map) {
        const kvi_peer *other = kvi_map_at(&local->peers->map, i)->value;

        if (other != peer && other->member && strcmp(other->address, peer->address) == 0 &&
            kvi_gossip_state(local->gossip, other->node) == KVI_GOSSIP_ALIVE)
            return true;
    }
    return false;
}

void kvi_address_check_send(kvi_local *local, kvi_peer *peer)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_IDENTIFY};
    uint64_t now = local->cluster->now_ns;

    if (!kvi_address_check_is_due(peer, now) || !kvi_address_check_is_possible(local) ||
        !peer->member)
        return;
    if (is_taken(local, peer)) {
        /* Forgets the token of the pending check, so a late answer is ignored. */
        kvi_peer_recheck_address(peer);
        peer->address_check.due_ns = now + KVI_ADDRESS_CHECK_PERIOD_NS;
        return;
    }
    if (peer->address_check_token == 0) {
        peer->address_check_token = draw_token(local);
        kvi_retry_reset(&peer->address_check);
    } else {
        local->peers->transport->reroute(local->peers->transport->self, peer->address, false);
    }
    kvi_retry_tried(&peer->address_check,
                    peer->address_check.tries < KVI_ADDRESS_CHECK_FREQUENT ? FREQUENT : RARE, now);
    msg.u.identify.token = peer->address_check_token;
    kvi_peers_send_urgent(local->peers, peer->address, peer->node, &msg);
}

static void answer(kvi_local *local, const kvi_wire_header *h, const char *address, uint64_t token)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_IDENTIFY, .u.identify = {token, true}};
    const kvi_peer *peer = kvi_peers_find(local->peers, h->from_node);

    if (!peer || !peer->member) {
        if (local->cluster->now_ns < local->peers->address_check_answer_at)
            return;
        local->peers->address_check_answer_at = local->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    }
    if (address[0] == '\0' && peer)
        address = peer->address;
    kvi_peers_send_to_session(local->peers, address, h->from_session_id, &msg);
}

static void reroute(kvi_local *local, kvi_peer *peer, uint64_t other)
{
    if (!peer->misrouted)
        kvi_local_log(local, KV_LOG_INFO, "address-of-other-node", kvi_log_id("node", peer->node),
                      kvi_log_text("address", peer->address), kvi_log_id("reached", other));
    peer->misrouted = true;
    kvi_peer_recheck_address(peer);
    local->peers->transport->reroute(local->peers->transport->self, peer->address, true);
}

static void answered(kvi_local *local, uint64_t from, uint64_t token)
{
    KVI_MAP_EACH(i, &local->peers->map) {
        kvi_peer *peer = kvi_map_at(&local->peers->map, i)->value;

        if (peer->address_check_token != token)
            continue;
        if (peer->node != from) {
            reroute(local, peer, from);
            return;
        }
        kvi_peer_recheck_address(peer); /* clears the token, which is valid only once */
        peer->address_check.due_ns = local->cluster->now_ns + KVI_ADDRESS_CHECK_PERIOD_NS;
        peer->misrouted = false;
        return;
    }
}

void kvi_address_check_receive(kvi_local *local, const kvi_wire_header *h, const char *address,
                               const kvi_wire_identify *msg)
{
    if (local->cluster->status == KVI_STATUS_DUPLICATE || local->closing)
        return;
    if (h->from_node == local->cluster->self || msg->answer) {
        if (msg->token != 0 && local->peers->transport && local->peers->transport->reroute)
            answered(local, h->from_node, msg->token);
    } else {
        answer(local, h, address, msg->token);
    }
}
