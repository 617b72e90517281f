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
 *    Those checks apply to the inner envelope.
 * 3. The gateway names the role of the client's credential, but at most KV_ROLE_ADMIN. So nothing
 *    that arrives at its listener can join, vote or speak for a member (roles.h).
 * 4. A member accepts a RELAY only from a member, and a gateway relays only to the addresses of
 *    members. So a client can neither choose its role, nor reach anything else on the members'
 *    network.
 * 5. Every member, including the gateway, knows the client by an address that has the gateway's
 *    node id and the client's name: "(via 597fbe5620d88d76)127.0.0.1:50712#3".
 * 6. A client first sends plain envelopes to its seeds. A gateway wraps everything that it sends to
 *    a client in a RELAY, so the client learns that it must relay, too. The client keeps to one
 *    gateway. It switches only if that gateway fails or is silent for KVI_CLIENT_SUSPECT_NS, and
 *    another seed answers.
 * 7. A RELAY without an envelope does what kv_unreachable() does on a direct connection. So a
 *    client suspects a stopped member at once, and the members end a client's sessions when the
 *    client disconnects.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_GATEWAY_H
#define KVI_NODE_GATEWAY_H

#include "cluster/node/listener.h"
#include "cluster/node/node.h"
#include "cluster/node/relay_queue.h"

typedef struct kvi_gateway {
    kvi_listener *listener;   /* accepts the clients; NULL: this node is no gateway */
    kvi_relay_queues refused; /* messages that the transport refused as busy; only at a gateway */
    /* At a client: the address of its gateway, and the time until which the client does not switch
     * to another one. Valid if kvi_peers.gateway_max is set. */
    char address[KVI_PEERS_ADDRESS_MAX + 1];
    uint64_t until_ns;
} kvi_gateway;

/** Enables relaying. At a gateway, also starts the listener. The node's transport must have
 *  started. */
int kvi_gateway_open(kvi_node *n, const kvi_node_config *config, void (*wake)(void *node))
    KVI_NODISCARD;
/** Stops the listener, if there is one. The node's transport must still run, because the listener's
 *  thread wakes that transport. */
void kvi_gateway_close(kvi_gateway *g);

/** If a message from the node's own transport begins with a RELAY, handles it and returns true. */
bool kvi_gateway_receive(kvi_node *n, const kvi_mail *mail);
/** At a gateway, handles the messages that its listener has received from clients. Returns true if
 *  there were any. */
bool kvi_gateway_serve_clients(kvi_node *n);

#endif
