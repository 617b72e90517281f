/*
 * A service: one end of the channels (channel.h) that a node runs for the layer above it. The node
 * passes the messages of the channels to the service. It ticks the service at the end of each
 * iteration of its loop, whatever the node's status.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_CHANNEL_SERVICE_H
#define KVI_CHANNEL_SERVICE_H

#include "cluster/commits/commit_log.h"

/* A member probes a channel after this much silence, and may end it after twice as much. */
#define KVI_CHANNEL_PROBE_NS (3 * KVI_SECOND_NS)

/** The sender of a message. */
typedef struct kvi_service_peer {
    uint64_t node, session_id;
    uint8_t role; /* KV_ROLE_… of its credential */
} kvi_service_peer;

typedef struct kvi_service kvi_service;

typedef struct kvi_service_ops {
    void (*receive)(kvi_service *self, const kvi_service_peer *from, const kvi_wire_message *m);
    void (*tick)(kvi_service *self);
    /* A ring document has come into force. May be NULL. */
    void (*adopted)(kvi_service *self);
    /* Called when the node closes. Messages sent from here are still transmitted. */
    void (*stop)(kvi_service *self);
} kvi_service_ops;

struct kvi_service {
    const kvi_service_ops *ops;
    uint64_t due_ns; /* the latest time for the next tick; each tick computes it again */
    /* kvi_node_open() sets the remaining fields. */
    kvi_cluster *cluster;
    kvi_effects *effects;
    kvi_storage *storage;
    kvi_commit_log *log; /* NULL at a client */
    uint64_t *denied;    /* counts the messages that the role of their sender does not allow */
};

static inline void kvi_service_due(kvi_service *s, uint64_t at_ns)
{
    s->due_ns = kvi_min_u64(s->due_ns, at_ns);
}

#endif
