/*
 * One seed of the serializable swarm: a KV_SERIALIZABLE cluster of 1 to 6 nodes, with concurrent
 * clients (clients.h). The machines, their faults and the changes of the ring are those of the
 * safety swarm (swarm/nemesis.h, swarm/changes.h). Some seeds restore nodes (restores.h), and some
 * have no fault at all. Most also have guests: stores with KV_CLIENT (guests.h). A run
 * passes if all of this holds:
 *
 * 1. The history is strictly serializable (history.h), and each error has a cause.
 * 2. When the faults have ended, the ring settles, every request ends, and every node serves
 *    within a limited time.
 * 3. All nodes and guests then read the same data. It has the receipt of each acknowledged write,
 *    and none of a write that has failed.
 * 4. When the guests have vanished, the nodes soon hold nothing for them.
 */
#ifndef KVT_SIM_SERIALIZABLE_RUN_H
#define KVT_SIM_SERIALIZABLE_RUN_H

#include <stdint.h>

/** What the runs have done, so that a test can tell whether they have judged anything. */
typedef struct serial_totals {
    uint64_t seeds, events, acknowledged, conflicts, uncertain, late, unavailable;
    uint64_t crashes, plans, deaths, restores, transfers;
    uint64_t rounds, drops, vanished; /* of watches, of keyspaces, and guests */
    uint64_t traces;                  /* a digest of all runs */
} serial_totals;

/** Runs a seed, and adds to the totals. If it fails, prints its plan and the reason. */
bool serial_run(uint64_t seed, serial_totals *totals);

#endif
