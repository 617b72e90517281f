/*
 * Makes tombstone collection happen in the swarm, which is too short for it: a tombstone is ripe
 * after ten minutes, and the clients write each key every few seconds.
 *
 * A sweep deletes some keys, lets them rest, and sets all wall clocks forward until the tombstones
 * are ripe. While it lasts, the pauses of the leaders (tombstones/gc.h) are cut short.
 *
 * 1. In seeds with c1_plan.sweeps, one sweep follows the other while the faults go on. Afterwards
 *    the clients write the keys again, also with contexts from before the collection.
 * 2. Every seed ends with a sweep of all keys that may be deleted. After it no engine may hold an
 *    object of a deleted key (truth 12).
 */
#ifndef KVT_SIM_C1_COLLECTOR_H
#define KVT_SIM_C1_COLLECTOR_H

#include "sim/cluster/swarm/clients.h"

typedef struct c1_collector {
    c1_clients *clients; /* borrowed */
    kvt_rng rng;
    uint64_t next_at;
    unsigned step, steps; /* of the current sweep */
} c1_collector;

void c1_collector_init(c1_collector *s, c1_clients *clients, uint64_t seed);

/** Continues the sweeps. Called often while the faults go on. */
void c1_collector_step(c1_collector *s);

/** Runs one sweep to its end, and returns the number of keys that it has removed. They go on
 *  resting. */
uint64_t c1_collector_sweep(c1_collector *s);

/** Runs the last sweep and checks it. All faults and requests have ended. */
void c1_collector_finish(c1_collector *s);

#endif
