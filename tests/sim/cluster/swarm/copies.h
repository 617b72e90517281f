/*
 * What operators do with backups, in the swarm. A seed of the mode C1_COPIES has all three parts:
 *
 *   drills.c    During the faults, backups of all nodes are opened at other addresses and take
 *                  writes. No node of the cluster may stop, and no write may reach the other side.
 *   clones.c    After the faults, keys are deleted and their tombstones collected. Then the copy
 *                  of one node joins. No deleted key may return, and no other key may be lost.
 *   restores.c  After the last check, all nodes continue from backups while clients keep
 *                  running. The clients must go on working, and must not act on what the cluster
 *                  has lost.
 *
 * In seeds with c1_plan.policies, n also changes between each backup and its use.
 *
 * The oracle judges its own keys throughout the first two parts. The keys of these files begin with
 * C1_GUEST_KEY, so it ignores them. All violations are reported to the oracle.
 */
#ifndef KVT_SIM_C1_COPIES_H
#define KVT_SIM_C1_COPIES_H

#include "sim/cluster/swarm/guests.h"
#include "sim/cluster/swarm/policies.h"

#define C1_CLONE_KEYS 48u

/** A machine of the drill. */
typedef struct c1_drill_machine {
    kv *db;
    uint64_t backup_at, open_at; /* UINT64_MAX: not any more */
    bool backed_up, opened;
} c1_drill_machine;

typedef struct c1_drill {
    uint32_t flag;        /* KV_RESTORED, KV_NEW_CLUSTER or 0 */
    bool live_seeds;      /* its seeds include the nodes of the cluster */
    unsigned count;       /* of its nodes; its client is on the next machine */
    uint64_t apart_until; /* until then it cannot reach the cluster */
    uint64_t put_at;
    c1_drill_machine machines[C1_COPIES_NODES + 1];
} c1_drill;

typedef struct c1_copies {
    c1_plan *plan; /* a clone adds a machine to it */
    c1_cluster *cluster;
    c1_oracle *oracle;
    c1_changes *changes;
    c1_policies *policies;
    kvt_rng rng;
    c1_drill drill;

    unsigned original;     /* the machine that is cloned */
    uint64_t backup_at;    /* when; UINT64_MAX: that is done */
    bool waits_for_leader; /* the next node that begins a collection is cut off, and is cloned */
    uint32_t editions[C1_CLONE_KEYS]; /* the value of each key; 0: it is deleted */
    bool may_return[C1_CLONE_KEYS];   /* only a lost disk knew that it was deleted */
    uint32_t last_edition;
    bool restores; /* restores.c has begun, whose cluster the oracle does not know */
} c1_copies;

/** Also taps the network, in place of the oracle. */
void c1_copies_init(c1_copies *x, c1_plan *plan, c1_oracle *oracle, c1_policies *policies);
/** Writes the keys of clones.c, before the faults. */
void c1_copies_begin(c1_copies *x);
/** Makes backups and runs the drill. Called often during the faults. */
void c1_copies_step(c1_copies *x);
/** Ends the drill, and starts the clone. The faults have ended. */
void c1_copies_clone(c1_copies *x);
/** Restores the whole cluster. The oracle has judged its final state. */
void c1_copies_restore(c1_copies *x);
/** Ends the stores of the drill that are still open. */
void c1_copies_deinit(c1_copies *x);

/* --- shared by the three files ---------------------------------------------------------------- */

/** Makes a checkpoint of a machine in its directory `dir`. Returns false if it does not run. */
bool c1_copies_back_up(c1_copies *x, unsigned machine, const char *dir);

void c1_drill_init(c1_copies *x);
void c1_drill_step(c1_copies *x);
/** Checks that the drill works and has not touched the cluster, and ends it. */
void c1_drill_end(c1_copies *x);

#endif
