/*
 * What operators do with backups, in the swarm. A seed of the mode SWARM_COPIES has all three
 * parts:
 *
 *   drills.c    During the faults, backups of all nodes are opened at other addresses and take
 *                  writes. No node of the cluster may stop, and no write may reach the other side.
 *   clones.c    After the faults, keys are deleted and their tombstones collected. Then the copy
 *                  of one node joins. No deleted key may return, and no other key may be lost.
 *   restores.c  After the last check, all nodes continue from backups while clients keep
 *                  running. The clients must go on working, and must not act on what the cluster
 *                  has lost.
 *
 * In seeds with swarm_plan.policies, n also changes between each backup and its use.
 *
 * The oracle judges its own keys throughout the first two parts. The keys of these files begin with
 * SWARM_GUEST_KEY, so it ignores them. All violations are reported to the oracle.
 */
#ifndef KVT_SIM_SWARM_COPIES_H
#define KVT_SIM_SWARM_COPIES_H

#include "sim/cluster/swarm/guests.h"
#include "sim/cluster/swarm/policies.h"

#define SWARM_CLONE_KEYS 48u

/** A machine of the drill. */
typedef struct swarm_drill_machine {
    kv *db;
    uint64_t backup_at, open_at; /* UINT64_MAX: not any more */
    bool backed_up, opened;
} swarm_drill_machine;

typedef struct swarm_drill {
    uint32_t flag;        /* KV_RESTORED, KV_NEW_CLUSTER or 0 */
    bool live_seeds;      /* its seeds include the nodes of the cluster */
    unsigned count;       /* of its nodes; its client is on the next machine */
    uint64_t apart_until; /* until then it cannot reach the cluster */
    uint64_t put_at;
    swarm_drill_machine machines[SWARM_COPIES_NODES + 1];
} swarm_drill;

typedef struct swarm_copies {
    swarm_plan *plan; /* a clone adds a machine to it */
    swarm_cluster *cluster;
    swarm_oracle *oracle;
    swarm_changes *changes;
    swarm_policies *policies;
    kvt_rng rng;
    swarm_drill drill;

    unsigned original;     /* the machine that is cloned */
    uint64_t backup_at;    /* when; UINT64_MAX: that is done */
    bool waits_for_leader; /* the next node that begins a collection is cut off, and is cloned */
    uint32_t editions[SWARM_CLONE_KEYS]; /* the value of each key; 0: it is deleted */
    bool may_return[SWARM_CLONE_KEYS];   /* only a lost disk knew that it was deleted */
    uint32_t last_edition;
    bool restores; /* restores.c has begun, whose cluster the oracle does not know */
} swarm_copies;

/** Also taps the network, in place of the oracle. */
void swarm_copies_init(swarm_copies *x, swarm_plan *plan, swarm_oracle *oracle,
                       swarm_policies *policies);
/** Writes the keys of clones.c, before the faults. */
void swarm_copies_begin(swarm_copies *x);
/** Makes backups and runs the drill. Called often during the faults. */
void swarm_copies_step(swarm_copies *x);
/** Ends the drill, and starts the clone. The faults have ended. */
void swarm_copies_clone(swarm_copies *x);
/** Restores the whole cluster. The oracle has judged its final state. */
void swarm_copies_restore(swarm_copies *x);
/** Ends the stores of the drill that are still open. */
void swarm_copies_deinit(swarm_copies *x);

/* --- shared by the three files ---------------------------------------------------------------- */

/** Makes a checkpoint of a machine in its directory `dir`. Returns false if it does not run. */
bool swarm_copies_back_up(swarm_copies *x, unsigned machine, const char *dir);

void swarm_drill_init(swarm_copies *x);
void swarm_drill_step(swarm_copies *x);
/** Checks that the drill works and has not touched the cluster, and ends it. */
void swarm_drill_end(swarm_copies *x);

#endif
