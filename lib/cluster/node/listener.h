/*
 * The listener of a gateway (gateway.h): a second transport, for clients only, on a thread of its
 * own. The node's owner waits inside the application's transport, which may have no descriptor to
 * poll, so the owner cannot wait for both transports. The thread also keeps TLS handshakes out of
 * the application's event loop.
 *
 * 1. Received messages wait in a mailbox of their own, so clients cannot displace the messages of
 *    members. A full mailbox pauses the client's connection.
 * 2. Messages to send wait in a queue of at most kv_host.memory bytes, but an empty queue accepts
 *    any message. The transport's own queues have the same limit.
 * 3. A client that has disconnected is reported as unreachable in the mailbox.
 *
 * The functions run on the node's owner thread.
 */
#ifndef KVI_NODE_LISTENER_H
#define KVI_NODE_LISTENER_H

#include "cluster/node/mailbox.h"

typedef struct kvi_listener kvi_listener;

typedef struct kvi_listener_config {
    const kv_transport *transport; /* copied; none of its methods is NULL */
    const char *address;
    kv_host host;
    const kvi_mem *mem; /* borrowed; must be usable on any thread */
    size_t inbox_bytes;
    void (*wake)(void *user); /* called on the listener's thread when something has arrived */
    void *user;
} kvi_listener_config;

/** Starts the transport and the thread. Returns the errors of the transport's start; KV_EACCES if
 *  its credential is not that of a node; KV_ENOMEM. */
int kvi_listener_open(const kvi_listener_config *config, kvi_listener **out) KVI_NODISCARD;
/** Passes the queued messages to the transport, stops it, and frees l. */
void kvi_listener_close(kvi_listener *l);

/** Returns the listener's mailbox. The caller must take its messages only by
 *  kvi_listener_take(). */
kvi_mailbox *kvi_listener_mailbox(kvi_listener *l);
/** Moves the received messages to out, and resumes the clients that were paused. */
void kvi_listener_take(kvi_listener *l, kvi_list *out);
/** Queues a copy of a message. KV_EBUSY: the queue is full; KV_ENOMEM. */
int kvi_listener_send(kvi_listener *l, const char *client, kvi_slice message, int urgency);

#endif
