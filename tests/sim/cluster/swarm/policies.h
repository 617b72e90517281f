/*
 * Changes n, r and w of the swarm's two keyspaces while they serve, in some of the seeds whose ring
 * changes (swarm_plan.policies). The keyspaces change alone or together, and some plans are
 * aborted.
 *
 * 1. Each policy has r + w > n, and n is at most the number of members that keep data.
 * 2. Only a seed without a fault that destroys a replica draws n = 1 or w = 1 (swarm_plan.single).
 * 3. The machines go on passing the policy that the cluster began with, and its n as r or w.
 *
 * POLICIES=all in the environment gives such changes to each seed whose ring changes. POLICIES=only
 * skips the seeds that draw none.
 */
#ifndef KVT_SIM_SWARM_POLICIES_H
#define KVT_SIM_SWARM_POLICIES_H

#include "sim/cluster/swarm/changes.h"

typedef struct swarm_policies {
    swarm_changes *changes; /* borrowed */
    kvt_rng rng;
    uint64_t due_ns;
    uint64_t doomed;                    /* the plan to abort; 0: none */
    uint64_t epoch;                     /* the newest one seen */
    bool changing;                      /* that document had a plan for a policy */
    kvi_ring_policy last[SWARM_SPACES]; /* of that document */
} swarm_policies;

void swarm_policies_init(swarm_policies *x, swarm_changes *changes);

/** Begins or aborts a plan when that is due. Called often while the faults go on. */
void swarm_policies_step(swarm_policies *x);

/** Gives both keyspaces n replicas, and waits until the ring is settled. n 0: any number. All
 *  faults have ended. Returns false on failure; then the cluster has the reason. */
bool swarm_policies_change(swarm_policies *x, unsigned n);

#endif
