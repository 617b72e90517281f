/*
 * The clients of the swarm: requests at random machines, for random keys, with contexts of earlier
 * calls, some of them old.
 */
#ifndef KVT_SIM_C1_CLIENTS_H
#define KVT_SIM_C1_CLIENTS_H

#include "sim/cluster/swarm/oracle.h"

#define C1_CONTEXTS_KEPT 4u /* contexts per key */

typedef struct c1_clients {
    c1_cluster *cluster;
    c1_oracle *oracle;
    kvt_rng rng;
    kvi_buf contexts[C1_KEYS][C1_CONTEXTS_KEPT];
    kvi_buf read[C1_KEYS]; /* the context of the last get */
    uint32_t resting;      /* a bit for each key that is only read for now: collector.h */
    uint64_t batches, walks;
} c1_clients;

void c1_clients_init(c1_clients *c, c1_cluster *cluster, c1_oracle *oracle, uint64_t seed);
void c1_clients_deinit(c1_clients *c);

/** Lets a random client act. */
void c1_clients_step(c1_clients *c);

/** Makes one of the two requests that delete all values of a key: KV_REQUEST_GET, and after its
 *  answer KV_REQUEST_DELETE. */
void c1_clients_wipe(c1_clients *c, uint8_t call, unsigned key);

/** Makes a first put, which must succeed: the cluster serves from then on. */
bool c1_clients_warm(c1_clients *c);

/** Reads every key from all its replicas, after all faults have ended. check: also compares
 *  scans. */
void c1_clients_read_all(c1_clients *c, bool check);

#endif
