/*
 * Writes of the swarm besides those of its regular clients: from KV_CLIENT processes that vanish
 * without closing, and with values of the maximum length. Each put has a key of its own, so
 * checking it needs no oracle: an acknowledged value must exist at the end, and a refused one must
 * not.
 *
 * The clients run on machines of their own, whose numbers follow those of the cluster. Their links
 * to single nodes break for moments, which ends the connection of one that does not listen.
 */
#ifndef KVT_SIM_C1_GUESTS_H
#define KVT_SIM_C1_GUESTS_H

#include "sim/cluster/swarm/oracle.h"

#define C1_GUEST_PUTS 256u /* per run */
#define C1_GUEST_KEY  "~"  /* prefix of all their keys */

typedef struct c1_guest_put {
    struct c1_guests *guests;
    uint32_t len;
    bool ended;
    int err;
} c1_guest_put;

typedef struct c1_guests {
    c1_cluster *cluster;
    kvt_rng rng;
    kv *db[C1_GUESTS]; /* NULL: no client is running */
    uint64_t until[C1_GUESTS];
    uint64_t cut_until[C1_GUESTS]; /* when its broken link is repaired; 0: it has none */
    c1_guest_put puts[C1_GUEST_PUTS];
    unsigned count, lives;
    uint8_t *value; /* buffer for the longest value */
} c1_guests;

void c1_guests_init(c1_guests *g, c1_cluster *c, uint64_t seed);
/** Ends the clients that are still running. */
void c1_guests_deinit(c1_guests *g);

/** Starts clients, lets them put, and ends them. Called often. Returns false on failure; then the
 *  cluster has the reason. */
bool c1_guests_step(c1_guests *g);
/** Ends all clients, and starts no more. */
void c1_guests_end(c1_guests *g);

/** Puts a value of about the maximum length at a node of the cluster. */
void c1_guests_put_long(c1_guests *g);

/** Reports violations to the oracle, after all faults have ended. */
void c1_guests_judge(c1_guests *g, c1_oracle *o);

#endif
