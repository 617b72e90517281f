/*
 * A transport over ENet, which many games use already. Addresses are "1.2.3.4:port".
 *
 * ENet neither authenticates nor encrypts. So a store must be opened with KV_TRUSTED_NETWORK, and
 * only the nodes may be able to reach its port. Call enet_initialize() first.
 */
#ifndef EXAMPLES_RECIPES_ENET_TRANSPORT_H
#define EXAMPLES_RECIPES_ENET_TRANSPORT_H

#include <enet/enet.h>
#include <kv.h>

#define ENET_END_PEERS 64 /* two for each other node */

/** The endpoint of one store. It begins zeroed, and must outlive the store. */
typedef struct enet_end {
    ENetHost *host; /* NULL: not started */
    kv_inbox *inbox;
    int wake_fd, all; /* an eventfd for wake; an epoll descriptor over it and the socket */
    size_t queued[ENET_END_PEERS]; /* bytes that each peer has not acknowledged */
} enet_end;

/** Fills out, which was set up by KV_TRANSPORT_INIT, for kv_options.transport. */
void enet_end_transport(enet_end *e, kv_transport *out);

#endif
