/*
 * Makes tombstone collection happen in the swarm, which is too short for it: a tombstone is ripe
 * after ten minutes, and the clients write each key every few seconds.
 *
 * A sweep deletes some keys, lets them rest, and sets all wall clocks forward until the tombstones
 * are ripe. While it lasts, the pauses of the leaders (tombstones/gc.h) are cut short.
 *
 * 1. In seeds with swarm_plan.sweeps, one sweep follows the other while the faults go on.
 *    Afterwards the clients write the keys again, also with contexts from before the collection.
 * 2. Every seed ends with a sweep of all keys that may be deleted. After it no engine may hold an
 *    object of a deleted key.
 */
#ifndef KVT_SIM_SWARM_COLLECTOR_H
#define KVT_SIM_SWARM_COLLECTOR_H

#include "sim/cluster/swarm/clients.h"

typedef struct swarm_collector {
    swarm_clients *clients; /* borrowed */
    kvt_rng rng;
    uint64_t next_at;
    unsigned step, steps; /* of the current sweep */
} swarm_collector;

void swarm_collector_init(swarm_collector *s, swarm_clients *clients, uint64_t seed);

/** Continues the sweeps. Called often while the faults go on. */
void swarm_collector_step(swarm_collector *s);

/** Runs one sweep to its end, and returns the number of keys that it has removed. They go on
 *  resting. */
uint64_t swarm_collector_sweep(swarm_collector *s);

/** Runs the last sweep and checks it. All faults and requests have ended. */
void swarm_collector_finish(swarm_collector *s);

#endif
