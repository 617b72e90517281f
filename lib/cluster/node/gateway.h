/*
 * Relaying between clients and members. A *gateway* is a member with a second transport for
 * clients (kv_options.client_listen, listener.h). Its clients cannot use the cluster's transport,
 * so it passes their envelopes on, and the answers back:
 *
 *   client  -- RELAY(member's address) -->  gateway  -- RELAY(client's name, role) -->  member
 *   client  <-- RELAY(member's address) --  gateway  <-- RELAY(client's name) --------  member
 *
 * 1. The gateway keeps no state of clients, and changes no envelope. Sessions, retransmission and
 *    fragments work from end to end. Both ends keep their envelopes short enough to be relayed in
 *    one message of the cluster's transport.
 * 2. A RELAY is the only message of its envelope, and is unwrapped before the checks of receive.c.
 *    These apply to the inner envelope.
 * 3. The gateway names the role of the client's credential, but at most KV_ROLE_ADMIN. So nothing
 *    that arrives at its listener can join, vote or speak for a member (roles.h).
 * 4. A member accepts a RELAY only from a member, and a gateway relays only to the addresses of
 *    members. So a client can neither choose its role, nor reach anything else on their network.
 * 5. Every member, including the gateway, knows the client by an address that has the gateway's
 *    node id and the client's name: "(via 597fbe5620d88d76)127.0.0.1:50712#3".
 * 6. A client first sends plain envelopes to its seeds. A gateway wraps all that it sends to a
 *    client, which so learns that it must relay. The client uses one gateway, until that fails or
 *    is silent for KVI_CLIENT_SUSPECT_NS, and another seed answers.
 * 7. A RELAY without an envelope does what kv_unreachable() does on a direct connection. So a
 *    client suspects a stopped member at once, and the sessions of a client end with it.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_GATEWAY_H
#define KVI_NODE_GATEWAY_H

#include "cluster/node/listener.h"
#include "cluster/node/node.h"
#include "cluster/node/relay_queue.h"

typedef struct kvi_gateway {
    kvi_listener *listener;   /* NULL: this node is no gateway */
    kvi_relay_queues refused; /* valid with a listener */
    /* At a client: the address of its gateway, if kvi_peers.gateway_max is set, and until when it
     * keeps that one. */
    char address[KVI_PEERS_ADDRESS_MAX + 1];
    uint64_t until_ns;
} kvi_gateway;

/** Enables relaying, and starts the listener of a gateway. The node's transport has started. */
int kvi_gateway_open(kvi_node *n, const kvi_node_config *config, void (*wake)(void *node))
    KVI_NODISCARD;
/** Stops the listener, if there is one. Its thread wakes the transport, so that must still run. */
void kvi_gateway_close(kvi_gateway *g);

/** Handles a message of the node's own transport if it begins with a RELAY, and returns true. */
bool kvi_gateway_receive(kvi_node *n, const kvi_mail *mail);
/** At a gateway, handles what its listener has received. Returns true if there was anything. */
bool kvi_gateway_serve_clients(kvi_node *n);

#endif
