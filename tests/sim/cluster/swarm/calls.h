/*
 * Calls on other nodes in the swarm (kv_node_stats() and the others), amid its requests and faults.
 * Many time out at once, so that their tasks run while requests go on and machines fail.
 *
 * 1. A call ends within its timeout, with KV_OK or an error that the plan explains.
 * 2. After KV_OK, a checkpoint survives a power loss at that moment: it opens, and is intact.
 * 3. The oracle checks that the tasks change no result of a request.
 */
#ifndef KVT_SIM_C1_CALLS_H
#define KVT_SIM_C1_CALLS_H

#include "sim/cluster/swarm/oracle.h"

typedef struct c1_calls {
    c1_cluster *cluster;
    c1_oracle *oracle;
    kvt_rng rng;
    uint64_t next_at;
    unsigned count;
    bool no_stats; /* kv_node_stats() is never called */
} c1_calls;

void c1_calls_init(c1_calls *x, c1_cluster *c, c1_oracle *o, uint64_t seed);
/** Makes a call if the plan has them and one is due, and reports violations. Called often. */
void c1_calls_step(c1_calls *x);

#endif
