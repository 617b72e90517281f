/*
 * The nemesis of the swarm: network partitions, crashes, pauses, clock errors, message loss, long
 * and narrow links, and full disks, as the plan allows.
 *
 * At least one machine stays up, except in a serializable cluster. Wall clocks stay within
 * SWARM_JUMP_MAX_MS of each other, so that no last-write-wins stamp is refused forever.
 */
#ifndef KVT_SIM_SWARM_NEMESIS_H
#define KVT_SIM_SWARM_NEMESIS_H

#include "sim/cluster/swarm/cluster.h"

#define SWARM_JUMP_MAX_MS 20000
#define SWARM_DRIFT_PPM   50000
#define SWARM_PAUSE_MAX   (15 * SWARM_S)
#define SWARM_DOWN_MAX    (15 * SWARM_S)

typedef struct swarm_nemesis {
    swarm_cluster *cluster;
    kvt_rng rng;
    uint64_t resume_at[SWARM_MACHINES_MAX], sick_until[SWARM_MACHINES_MAX];
    kvt_rng fill_rng;
    uint64_t fill_at, free_at; /* when disks are next filled, and freed */
    uint64_t cuts, heals, crashes, pauses, jumps, storms, disks;
} swarm_nemesis;

void swarm_nemesis_init(swarm_nemesis *n, swarm_cluster *c, uint64_t seed);

/** Gives the network the faults and the links of the plan, and the disks their speed. planned
 *  false: makes it a reliable LAN with fast disks. */
void swarm_nemesis_set_network(swarm_nemesis *n, bool planned);

/** Fills or frees disks when that is due. Called often. */
void swarm_nemesis_fill(swarm_nemesis *n);

/** Causes or heals a random fault. Returns the time until the next call. */
uint64_t swarm_nemesis_step(swarm_nemesis *n);

/** Restarts and resumes the machines that are due. Called often. Returns false if a machine does
 *  not start. */
bool swarm_nemesis_return(swarm_nemesis *n);

/** Ends all faults: restarts, reconnects and resumes all machines, on the plan's network. Returns
 *  false if a machine does not start. */
bool swarm_nemesis_end(swarm_nemesis *n);

#endif
