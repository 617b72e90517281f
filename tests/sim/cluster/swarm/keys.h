/*
 * Encrypts the nodes of half of the swarm's seeds (support/secrecy.h). A node that restarts often
 * gets another key. In some seeds the first nodes are plain until they restart.
 */
#ifndef KVT_SIM_SWARM_KEYS_H
#define KVT_SIM_SWARM_KEYS_H

#include "sim/sim_cluster.h"
#include "support/secrecy.h"

/** Begins a run, and marks the keys and values of its clients. kvt_secrecy_end() ends it. */
void swarm_keys_begin(uint64_t seed);

/** Sets the keys with which the machine opens its store, or any copy. A client gets none. */
void swarm_keys_set(kv_sim *sim, unsigned machine, kv_options *o);

#endif
