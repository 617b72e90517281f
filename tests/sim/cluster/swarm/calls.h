/*
 * Calls on other nodes in the swarm (kv_node_stats() and the others), amid its requests and faults.
 * Many time out at once, so that their tasks run while requests go on and machines fail.
 *
 * 1. A call ends within its timeout, with KV_OK or an error that the plan explains.
 * 2. After KV_OK, a checkpoint survives a power loss at that moment: it opens, and is intact.
 * 3. The oracle checks that the tasks change no result of a request.
 */
#ifndef KVT_SIM_SWARM_CALLS_H
#define KVT_SIM_SWARM_CALLS_H

#include "sim/cluster/swarm/oracle.h"

typedef struct swarm_calls {
    swarm_cluster *cluster;
    swarm_oracle *oracle;
    kvt_rng rng;
    uint64_t next_at;
    unsigned count;
    bool no_stats; /* kv_node_stats() is never called */
} swarm_calls;

void swarm_calls_init(swarm_calls *x, swarm_cluster *c, swarm_oracle *o, uint64_t seed);
/** Makes a call if the plan has them and one is due, and reports violations. Called often. */
void swarm_calls_step(swarm_calls *x);

#endif
