/*
 * Queues the relayed messages that the transport of a gateway (gateway.h) has refused with
 * KV_EBUSY. The client that sent a message does not see the refusal, and would repeat the message
 * only after a timeout. Without these queues, a transport with small buffers would lose most
 * fragments of every large value.
 *
 * 1. Each member has a queue of its own, which keeps the order. So a slow member delays no other
 *    member.
 * 2. The queues share bytes_max, and no queue may hold more bytes than remain unused of bytes_max.
 *    Further messages are dropped. A queue is also dropped if the transport takes none of its
 *    messages for KVI_RELAY_QUEUE_STALLED_NS.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_RELAY_QUEUE_H
#define KVI_NODE_RELAY_QUEUE_H

#include "cluster/peers/peers.h"

#define KVI_RELAY_QUEUE_PAUSE_NS   KVI_MS_NS /* pause between two attempts to send */
#define KVI_RELAY_QUEUE_STALLED_NS KVI_SECOND_NS

typedef struct kvi_relay_queues {
    /* borrowed; provides the transport, the allocator, the time and the counters. */
    kvi_peers *peers;
    kvi_list queues;
    size_t bytes, bytes_max;
    uint64_t retry_ns; /* when kvi_relay_queues_retry() is due; UINT64_MAX: nothing waits */
} kvi_relay_queues;

void kvi_relay_queues_init(kvi_relay_queues *q, kvi_peers *peers, size_t bytes_max);
void kvi_relay_queues_deinit(kvi_relay_queues *q);

/** Sends a message that is not urgent, or queues a copy. Returns the errors of kv_transport.send;
 *  KV_EBUSY only if the message cannot be queued either. */
int kvi_relay_queues_send(kvi_relay_queues *q, const char *address, kvi_slice message);
/** Sends as many queued messages as the transport accepts. */
void kvi_relay_queues_retry(kvi_relay_queues *q);

#endif
