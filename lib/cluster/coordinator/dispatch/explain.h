/*
 * Explains the result of a get: lists the nodes that should store the key according to the ring,
 * and the versions that each of them stores.
 *
 * 1. The list has the primaries, in the order of the ring. They are followed by the first fallback
 *    replicas, at most as many as there are primaries.
 * 2. Each reachable node, including this one, is asked for the whole object. The request waits for
 *    slow nodes until its timeout. It does not wait for an unreachable node, unless that node
 *    returns meanwhile. Any answer that arrives in time counts.
 * 3. The request has no side effects: it repairs nothing and updates no latency. Like a get, it
 *    waits until the cluster serves, but it does not make a new cluster start serving.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_EXPLAIN_H
#define KVI_COORDINATOR_EXPLAIN_H

#include "cluster/coordinator/coordinator.h"

#define KVI_EXPLAIN_MAX   KVI_RING_LIST_MAX /* most nodes that are reported for one key */
#define KVI_EXPLAIN_SENDS 4u                /* most requests to one node while it is reachable */

typedef struct kvi_explained {
    uint64_t node;
    bool primary;
    int err; /* KV_OK, KV_ENOTFOUND, KV_EUNAVAILABLE (no answer), or the node's error */
    /* The next fields are valid only if err is KV_OK. */
    uint32_t values; /* number of current values; 0: deleted or expired */
    bool expired;    /* no value is left because of expiry, not because of a delete */
    uint64_t digest; /* see kvi_object_digest() */
    uint64_t bytes;
    int64_t written_ms; /* when the newest sibling was written */
} kvi_explained;

/** A request with its result. The caller owns the struct and the key, and must not change either
 *  from kvi_explain_begin() until `done` is called. */
typedef struct kvi_explain {
    uint32_t space;
    uint32_t flags; /* KV_PRIMARIES_ONLY, or 0 */
    kvi_slice key;
    size_t capacity; /* number of nodes to ask, in the order of the ring; the others are skipped */
    uint64_t timeout_ns; /* counted from kvi_explain_begin(); not 0 */

    /** After an error the other results are not set. KV_EUNAVAILABLE: the cluster did not begin to
     *  serve requests before the timeout. KV_ENOENT: the ring lacks the keyspace. KV_ECANCELED,
     *  KV_ENOMEM. */
    int err;
    unsigned count;                          /* number of nodes that are responsible for the key */
    kvi_explained replicas[KVI_EXPLAIN_MAX]; /* only the first `capacity` are filled in */

    /** Called once, by kvi_coordinator_tick(). After an error, kvi_error_detail() has its text. */
    void (*done)(struct kvi_explain *e);
    void *user;
} kvi_explain;

/** Starts a request, which belongs to the coordinator until its done is called. On failure nothing
 *  has begun. KV_EBUSY: KVI_REQUESTS_MAX requests are running. KV_ECANCELED: the store closes.
 *  KV_ENOMEM. */
int kvi_explain_begin(kvi_coordinator *c, kvi_explain *e) KVI_NODISCARD;

#endif
