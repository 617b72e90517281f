/*
 * Operating problems of the swarm's cluster: rolling restarts, single links that are broken for
 * long, nodes and disks that hang, paths that drop large messages, clocks that are far off,
 * machines that return at other addresses, and outdated host names. Such a problem is a `day` in
 * names.
 *
 * 1. One problem at a time, then a pause: a cluster must survive each of them. In half of the seeds
 *    the faults of the nemesis are added.
 * 2. If the nemesis repairs the problem early, it is created again until its time is over.
 * 3. After swarm_days_end() none of them remains, except for the addresses.
 */
#ifndef KVT_SIM_SWARM_DAYS_H
#define KVT_SIM_SWARM_DAYS_H

#include "sim/cluster/swarm/guests.h"
#include "sim/cluster/swarm/nemesis.h"

typedef struct swarm_days {
    swarm_cluster *cluster;
    swarm_nemesis *nemesis;
    swarm_guests guests;
    kvt_rng rng;
    enum swarm_day day; /* the current one; SWARM_DAYS: none */
    uint64_t next_at, until;
    unsigned one, other;  /* the affected machines */
    bool both;            /* both directions */
    uint32_t bytes;       /* largest message on a narrow path */
    int64_t jump_ms;      /* the jump of the clock */
    unsigned count, left; /* left: restarts still to come */
    uint64_t days[SWARM_DAYS];
} swarm_days;

void swarm_days_init(swarm_days *d, swarm_nemesis *n, uint64_t seed);
void swarm_days_deinit(swarm_days *d);

/** Begins, continues or ends a problem. Called often. Returns false on failure; then the cluster
 *  has the reason. */
bool swarm_days_step(swarm_days *d);
/** Ends the current problem. */
void swarm_days_end(swarm_days *d);

#endif
