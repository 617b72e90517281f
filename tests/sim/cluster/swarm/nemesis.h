/*
 * The nemesis of the swarm: network partitions, crashes, pauses, clock errors, message loss, long
 * and narrow links, and full disks, as the plan allows.
 *
 * At least one machine stays up, except in a serializable cluster. Wall clocks stay within
 * C1_JUMP_MAX_MS of each other, so that no last-write-wins stamp is refused forever.
 */
#ifndef KVT_SIM_C1_NEMESIS_H
#define KVT_SIM_C1_NEMESIS_H

#include "sim/cluster/swarm/cluster.h"

#define C1_JUMP_MAX_MS 20000
#define C1_DRIFT_PPM   50000
#define C1_PAUSE_MAX   (15 * C1_S)
#define C1_DOWN_MAX    (15 * C1_S)

typedef struct c1_nemesis {
    c1_cluster *cluster;
    kvt_rng rng;
    uint64_t resume_at[C1_MACHINES_MAX], sick_until[C1_MACHINES_MAX];
    kvt_rng fill_rng;
    uint64_t fill_at, free_at; /* when disks are next filled, and freed */
    uint64_t cuts, heals, crashes, pauses, jumps, storms, disks;
} c1_nemesis;

void c1_nemesis_init(c1_nemesis *n, c1_cluster *c, uint64_t seed);

/** Gives the network the faults and the links of the plan, and the disks their speed. planned
 *  false: makes it a reliable LAN with fast disks. */
void c1_nemesis_set_network(c1_nemesis *n, bool planned);

/** Fills or frees disks when that is due. Called often. */
void c1_nemesis_fill(c1_nemesis *n);

/** Causes or heals a random fault. Returns the time until the next call. */
uint64_t c1_nemesis_step(c1_nemesis *n);

/** Restarts and resumes the machines that are due. Called often. Returns false if a machine does
 *  not start. */
bool c1_nemesis_return(c1_nemesis *n);

/** Ends all faults: restarts, reconnects and resumes all machines, on the plan's network. Returns
 *  false if a machine does not start. */
bool c1_nemesis_end(c1_nemesis *n);

#endif
