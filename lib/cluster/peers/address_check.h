/*
 * Checks that the address of a member leads to that member.
 *
 * Addresses change hands: a container gets the former address of another one, a name service has
 * old data, or a host name stands for several nodes. A connection made at such a time leads to the
 * wrong node. That connection would stay open, because both ends work. So a node asks each member
 * that it sends to for its node id (IDENTIFY). The node asks after a lost connection, a new address
 * or a restart of the member, and otherwise every KVI_ADDRESS_CHECK_PERIOD_NS. If another node
 * answers, the transport is told to reconnect (kv_transport.reroute).
 *
 * 1. Only the node that has received a request can answer it, because its token is random. So no
 *    node can end the connection between two others, and a late answer does not end a later
 *    connection.
 * 2. Every node answers, even if it belongs to another cluster or to none. The answer is as long as
 *    the request.
 * 3. A missing answer proves nothing: the answer may have gone to a wrong node, if several nodes
 *    have exchanged their addresses. The transport then only checks whether the host name still
 *    leads to the connected node.
 * 4. A member that is away is not checked if another living member has its address. The living
 *    member would answer, and the reconnect would break its working connection.
 * 5. The pause between requests that get no answer grows.
 */
#ifndef KVI_PEERS_ADDRESS_CHECK_H
#define KVI_PEERS_ADDRESS_CHECK_H

#include "cluster/peers/local.h"
#include "cluster/wire/envelope.h"

/* Pause before an unanswered request is repeated. The pause doubles each time. Its limit is
 * KVI_ADDRESS_CHECK_FREQUENT_NS for the first KVI_ADDRESS_CHECK_FREQUENT requests, and
 * KVI_ADDRESS_CHECK_PERIOD_NS after that. */
#define KVI_ADDRESS_CHECK_PAUSE_NS    (250 * KVI_MS_NS)
#define KVI_ADDRESS_CHECK_FREQUENT    20u
#define KVI_ADDRESS_CHECK_FREQUENT_NS (5 * KVI_SECOND_NS)
#define KVI_ADDRESS_CHECK_PERIOD_NS   KVI_MINUTE_NS /* pause after an answer */

static inline bool kvi_address_check_is_due(const kvi_peer *peer, uint64_t now_ns)
{
    return kvi_retry_is_due(&peer->address_check, now_ns);
}

/** Returns true if the transport offers reroute(), which a check of an address needs. */
static inline bool kvi_address_check_is_possible(const kvi_local *local)
{
    return local->peers->transport && local->peers->transport->reroute;
}

/** If a check is due, sends IDENTIFY to the address of a peer, to see whether the address still
 *  leads to that peer. Called whenever something is sent to the peer. */
void kvi_address_check_send(kvi_local *local, kvi_peer *peer);

/** Handles an IDENTIFY from any node, including this one. address: where the sender can be reached,
 *  or "" if that is unknown. */
void kvi_address_check_receive(kvi_local *local, const kvi_wire_header *h, const char *address,
                               const kvi_wire_identify *msg);

#endif
