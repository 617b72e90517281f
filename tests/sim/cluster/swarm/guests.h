/*
 * Writes of the swarm besides those of its regular clients: from KV_CLIENT processes that vanish
 * without closing, and with values of the maximum length. Each put has a key of its own, so
 * checking it needs no oracle: an acknowledged value must exist at the end, and a refused one must
 * not.
 *
 * The clients run on machines of their own, whose numbers follow those of the cluster. Their links
 * to single nodes break for moments, which ends the connection of one that does not listen.
 */
#ifndef KVT_SIM_SWARM_GUESTS_H
#define KVT_SIM_SWARM_GUESTS_H

#include "sim/cluster/swarm/oracle.h"

#define SWARM_GUEST_PUTS 256u /* per run */
#define SWARM_GUEST_KEY  "~"  /* prefix of all their keys */

typedef struct swarm_guest_put {
    struct swarm_guests *guests;
    uint32_t len;
    bool ended;
    int err;
} swarm_guest_put;

typedef struct swarm_guests {
    swarm_cluster *cluster;
    kvt_rng rng;
    kv *db[SWARM_GUESTS]; /* NULL: no client is running */
    uint64_t until[SWARM_GUESTS];
    uint64_t cut_until[SWARM_GUESTS]; /* when its broken link is repaired; 0: it has none */
    swarm_guest_put puts[SWARM_GUEST_PUTS];
    unsigned count, lives;
    uint8_t *value; /* buffer for the longest value */
} swarm_guests;

void swarm_guests_init(swarm_guests *g, swarm_cluster *c, uint64_t seed);
/** Ends the clients that are still running. */
void swarm_guests_deinit(swarm_guests *g);

/** Starts clients, lets them put, and ends them. Called often. Returns false on failure; then the
 *  cluster has the reason. */
bool swarm_guests_step(swarm_guests *g);
/** Ends all clients, and starts no more. */
void swarm_guests_end(swarm_guests *g);

/** Puts a value of about the maximum length at a node of the cluster. */
void swarm_guests_put_long(swarm_guests *g);

/** Reports violations to the oracle, after all faults have ended. */
void swarm_guests_judge(swarm_guests *g, swarm_oracle *o);

#endif
