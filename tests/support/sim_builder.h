/*
 * Builds clusters in a kv_sim: it creates the machines, and opens their nodes and clients.
 *
 *     const kvt_setup setup = {.nodes = 3, .options.memory = 4 << 20};
 *
 *     sim = kvt_sim_new(seed, 4, 7);
 *     kvt_sim_form(sim, setup, db, 4, 10 * KVI_SECOND_NS);     three nodes and a client
 *     OK(kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS));
 *     OK(kvt_sim_open(sim, setup, 1, &db[1]));                 a restart
 *     kvt_sim_end(sim, db, 4);
 *
 * Machine 0 creates the cluster, and the others join it. The builder draws no random number, so the
 * schedule of a seed depends only on the setup. If a function without an error code fails, the test
 * ends.
 */
#ifndef KVT_SUPPORT_SIM_BUILDER_H
#define KVT_SUPPORT_SIM_BUILDER_H

#include <kv_sim.h>

/** Describes how the stores of a cluster are opened. Each field may be 0. */
typedef struct kvt_setup {
    /** The machines from this number on are clients. If it is 0, a store is a client only if
     *  options.flags has KV_CLIENT. */
    unsigned nodes;
    unsigned seeds;          /* this many of the first machines are the seed nodes; 0: one */
    bool creator_asks;       /* machine 0 asks the seed nodes before it creates a cluster */
    bool joins;              /* machine 0 joins as the others do, because the cluster exists */
    bool unlisted_clients;   /* clients do not listen */
    bool real_sizes;         /* the engine's sizes and the limit for values follow the budget */
    const kv_policy *policy; /* only the creator gets it; options.policy is for every store */
    kv_options options;      /* the builder sets size, listen, start and the seeds */
} kvt_setup;

/** Creates a simulation with the default network. The arguments are those of kv_sim_options. LOG=1
 *  prints the logs of its machines. */
kv_sim *kvt_sim_new(uint64_t seed, unsigned machines, uint8_t partitions_log2);

/** Creates a simulation whose machines log to a function of the test, or nowhere if log is NULL. */
kv_sim *kvt_sim_new_logged(uint64_t seed, unsigned machines, uint8_t partitions_log2,
                           kv_log_fn *log, void *user);

/** Opens the store of a machine. Returns the result of kv_sim_open(). */
int kvt_sim_open(kv_sim *sim, kvt_setup setup, unsigned machine, kv **out);

/** Opens the stores of the first count machines, and then runs the simulation for wait_ns. */
void kvt_sim_form(kv_sim *sim, kvt_setup setup, kv **stores, unsigned count, uint64_t wait_ns);

/** Closes the first count stores in their order, and frees the simulation. A store may be NULL. */
void kvt_sim_end(kv_sim *sim, kv *const *stores, unsigned count);

#endif
