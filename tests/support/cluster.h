/*
 * A cluster of coordinators with their replicas, for tests. It runs in virtual time, over a network
 * that delays, loses, duplicates and reorders messages, with nodes that crash and restart. One seed
 * decides everything.
 *
 *     cl = kvt_cluster_new(seed, nodes, n, mem);
 *     kvt_cluster_begin(cl, node, &request);       any number of times
 *     while (kvt_cluster_step(cl)) …               one event, in drawn order
 *     kvt_cluster_free(cl);
 *
 * 1. A message to one session of a node never reaches a later session.
 * 2. A node learns which others are reachable, and their session ids, from kvt_cluster_notice() and
 *    from received messages. In between, its view may be wrong.
 * 3. A crash loses all writes that were not synced, and all requests of the node.
 *
 * A failed setup ends the test.
 */
#ifndef KVT_SUPPORT_CLUSTER_H
#define KVT_SUPPORT_CLUSTER_H

#include "cluster/coordinator/coordinator.h"
#include "cluster/vclock/object.h"
#include "support/fake_effects.h"
#include "support/receive.h"

#define CL_NODES_MAX 6u
#define CL_LWW       16u /* id of a space with last-write-wins */
#define CL_NONE      ((unsigned)-1)

typedef struct cl_parcel {
    kvt_sent sent;
    unsigned from, to;
    uint64_t from_session_id, to_session_id, at_ns;
    unsigned copies;
} cl_parcel;

struct kvt_cluster;

typedef struct cl_node {
    struct kvt_cluster *cluster;
    unsigned index;
    kvt_effects fx;
    kvi_coordinator *c;
    kvi_replication *r;
    kvi_budget budget; /* of the coordinator; unlimited, unless a test lowers its limit */
    bool up, dying;
    bool believes[CL_NODES_MAX];
    uint64_t known_session_ids[CL_NODES_MAX];
} cl_node;

typedef struct kvt_cluster {
    kvt_rng rng;
    kvi_mem mem; /* allocator of the coordinators and replicas */
    unsigned count;
    cl_node nodes[CL_NODES_MAX];
    bool cut[CL_NODES_MAX][CL_NODES_MAX]; /* [from][to]: messages are dropped */
    kvi_ring *ring;
    cl_parcel *parcels;
    size_t parcel_count, parcel_cap;
    uint64_t now_ns, opens;
    unsigned loss_ppm, double_ppm;
    uint64_t delay_max_ns;
    int64_t ahead_ms[CL_NODES_MAX]; /* of the nodes' clocks */
    uint64_t delivered[KVI_WIRE_KINDS];
    unsigned wanted; /* number of calls of want_serving */
    bool compares;   /* replicas run anti-entropy and rebalancing */
    bool collects;   /* nodes that are opened from now on collect tombstones */
} kvt_cluster;

/* --- starting and stopping -------------------------------------------------------------------- */

/** Starts count nodes that know each other, with a ring that serves with n replicas. mem is copied;
 *  its allocator is borrowed. NULL: the process's allocator. */
kvt_cluster *kvt_cluster_new(uint64_t seed, unsigned count, uint8_t n, const kvi_mem *mem);

/** Ends everything that still runs. All requests must be done. The rings are not used again. */
void kvt_cluster_stop(kvt_cluster *cl);
/** Calls kvt_cluster_stop() first. */
void kvt_cluster_free(kvt_cluster *cl);

/** Returns a ring of all nodes, with n replicas and a last-write-wins space. The caller owns it. */
kvi_ring *cl_ring(kvt_cluster *cl, uint8_t n, bool serve);

/** Makes this the ring of the cluster and of all nodes. */
void cl_set_ring(kvt_cluster *cl, kvi_ring *ring);

/* --- nodes ------------------------------------------------------------------------------------ */

void kvt_cluster_crash(kvt_cluster *cl, unsigned node);
void kvt_cluster_reopen(kvt_cluster *cl, unsigned node);

/** Tells the node the true state of the others. */
void kvt_cluster_notice(kvt_cluster *cl, unsigned node);

/** Makes n believe this about another node, true or not. */
void cl_set_view(cl_node *n, unsigned other, bool up, uint64_t session_id);

/** Cuts a node off from the others and tells them, or connects it again. */
void cl_isolate(kvt_cluster *cl, unsigned node, bool away);

/** Tells the node this generation of the key's partition (replica/stored/generations.h). */
void cl_set_generation(kvt_cluster *cl, unsigned node, const char *key, uint64_t generation);

/* --- time and the network --------------------------------------------------------------------- */

/** Runs one event, and advances the time to it if none is due. Returns false if there is none until
 *  until_ns. */
bool cl_step(kvt_cluster *cl, uint64_t until_ns);
bool kvt_cluster_step(kvt_cluster *cl);
void kvt_cluster_run_ns(kvt_cluster *cl, uint64_t ns);

/** Runs events until a message of this kind is in flight, and returns the first such one. */
cl_parcel *cl_run_until_sent(kvt_cluster *cl, enum kvi_wire_kind kind);

/** Puts the messages that a node has sent on the network. */
void cl_post(kvt_cluster *cl, unsigned from);

/** Sets the clocks of all nodes to cl->now_ns. */
void cl_time(kvt_cluster *cl);

/* --- requests --------------------------------------------------------------------------------- */

typedef struct cl_request {
    kvi_request r;
    unsigned node;
    unsigned dones;
    bool lost; /* lost because its node crashed */
    char key[32], value[32];
    kvi_buf context;
    kvt_cluster *cluster;
    void (*check)(struct cl_request *q); /* called from done; may be NULL */
} cl_request;

/** Prepares a request. key and value are copied; value may be NULL. */
void cl_request_init(kvt_cluster *cl, cl_request *q, enum kvi_request_call call, const char *key,
                     const char *value);
/** Prepares an addition. */
void cl_addition_init(kvt_cluster *cl, cl_request *q, const char *key, int64_t delta);
void cl_request_deinit(cl_request *q);
/** Appends a write to a batch. ops holds its bytes until the request is done. */
void cl_batch_add(kvi_buf *ops, kvi_request *r, uint8_t op, uint32_t space, const char *key,
                  const char *value);

/** Sets the context that says that the writer has seen no value of the key. */
void cl_empty_context(kvt_cluster *cl, cl_request *q);

/** Starts a request. q must not move until it is done. */
void kvt_cluster_begin(kvt_cluster *cl, unsigned node, cl_request *q);

/** Runs events until the request is done. Returns its error. */
int cl_await(kvt_cluster *cl, cl_request *q);

/** Starts the request and runs events until it is done. */
int kvt_cluster_call(kvt_cluster *cl, unsigned node, cl_request *q);

/* --- contents of stores ----------------------------------------------------------------------- */

/** Reads the object that the node's store has for the key. Returns false if there is none. o is
 *  initialized. */
bool cl_object(kvt_cluster *cl, unsigned node, uint32_t space, kvi_slice key, kvi_object *o);

/** Returns how many siblings of o have this value. */
unsigned cl_copies(const kvi_object *o, const char *value);

/** Returns how many nodes have a sibling with this value in their store. */
unsigned cl_holders(kvt_cluster *cl, uint32_t space, kvi_slice key, const char *value);

/** Writes the indexes of the key's nodes, primaries first. Returns their number. */
unsigned cl_preflist(const kvt_cluster *cl, const char *key, unsigned n, unsigned *nodes);

#endif
