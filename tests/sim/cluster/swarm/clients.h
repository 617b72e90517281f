/*
 * The clients of the swarm: requests at random machines, for random keys, with contexts of earlier
 * calls, some of them old.
 */
#ifndef KVT_SIM_SWARM_CLIENTS_H
#define KVT_SIM_SWARM_CLIENTS_H

#include "sim/cluster/swarm/oracle.h"

#define SWARM_CONTEXTS_KEPT 4u /* contexts per key */

typedef struct swarm_clients {
    swarm_cluster *cluster;
    swarm_oracle *oracle;
    kvt_rng rng;
    kvi_buf contexts[SWARM_KEYS][SWARM_CONTEXTS_KEPT];
    kvi_buf read[SWARM_KEYS]; /* the context of the last get */
    uint32_t resting;         /* a bit for each key that is only read for now: collector.h */
    uint64_t batches, walks;
} swarm_clients;

void swarm_clients_init(swarm_clients *c, swarm_cluster *cluster, swarm_oracle *oracle,
                        uint64_t seed);
void swarm_clients_deinit(swarm_clients *c);

/** Lets a random client act. */
void swarm_clients_step(swarm_clients *c);

/** Makes one of the two requests that delete all values of a key: KV_REQUEST_GET, and after its
 *  answer KV_REQUEST_DELETE. */
void swarm_clients_wipe(swarm_clients *c, uint8_t call, unsigned key);

/** Makes a first put, which must succeed: the cluster serves from then on. */
bool swarm_clients_warm(swarm_clients *c);

/** Reads every key from all its replicas, after all faults have ended. check: also compares
 *  scans. */
void swarm_clients_read_all(swarm_clients *c, bool check);

#endif
