/*
 * Rehearses the failures of a cluster in the simulator (kv_sim.h), for the recipes that lay out
 * machines. The cluster has a bulk keyspace and a strong one, each with KEYS keys. Every put has a
 * higher number as its value, so a get shows whether it has missed an acknowledged write.
 *
 * A set of machines has the bit 1 << i for machine i.
 */
#ifndef EXAMPLES_RECIPES_REHEARSAL_H
#define EXAMPLES_RECIPES_REHEARSAL_H

#include <kv_sim.h>

#include "recipe.h"

#define MACHINES_MAX 4u
#define KEYS         100u

enum space { BULK, STRONG, SPACES };

typedef struct layout {
    unsigned machines;
    const char *zone[MACHINES_MAX];
    uint16_t weight[MACHINES_MAX];
    kv_policy policy[SPACES];
    uint64_t delay_ms; /* the longest delay of a message */
} layout;

typedef struct rehearsal {
    const layout *layout;
    kv_sim *sim;
    kv *node[MACHINES_MAX]; /* NULL: the machine is off */
    kv *space[MACHINES_MAX][SPACES];
    uint32_t puts, acknowledged[SPACES][KEYS];
    unsigned short random[3];
} rehearsal;

/** The answers to gets of all keys. Keys with siblings also count as current or old. */
typedef struct reads {
    unsigned current, old, refused, with_siblings;
} reads;

/** Runs scene on a new cluster that has all keys, once for each seed. The variables SEED and SEEDS
 *  of the environment give the first seed and their number. */
#define REHEARSE(machines, scene) rehearse((machines), #scene, (scene))
void rehearse(const layout *machines, const char *name, void (*scene)(rehearsal *r));

/** Lets enough time pass to detect failures and to repair replicas. */
void rehearsal_wait(rehearsal *r);

/** Start a set of machines with these kv_options.flags, and cut their power. */
void rehearsal_start(rehearsal *r, unsigned set, uint32_t flags);
void rehearsal_crash(rehearsal *r, unsigned set);

/** Partitions the network between a set and the other machines, until kv_sim_heal(). */
void rehearsal_isolate(rehearsal *r, unsigned set);

/** Declares all dead members lost at a machine. Returns false if it has no majority for that. */
bool rehearsal_lose_dead(rehearsal *r, unsigned machine);

/** Removes all lost members from the ring. */
void rehearsal_remove_lost(rehearsal *r, unsigned machine);

/** Puts all keys at a machine, with this kv_op.w. Returns the number of acknowledged puts. */
unsigned rehearsal_write(rehearsal *r, unsigned machine, enum space space, uint8_t w);
reads rehearsal_read(rehearsal *r, unsigned machine, enum space space);

/** Expects that a machine reads every acknowledged write, and can write every key. */
void rehearsal_expect_service(rehearsal *r, unsigned machine);

/** A scene with requests during random power cuts, partitions and lost messages. No strong get may
 *  be old, and in the end no acknowledged write may be missing. */
void rehearsal_random_faults(rehearsal *r);

#endif
