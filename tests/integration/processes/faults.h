/*
 * The faults of a C7 run: it kills, stops, closes and disconnects nodes, or upgrades them one by
 * one.
 *
 * With c7_enemy.steps it does only these steps. Each one closes or kills a node, which restarts as
 * another version while clients continue. The next step waits until that node has been up for a
 * while.
 */
#ifndef KVT_INTEGRATION_C7_ENEMY_H
#define KVT_INTEGRATION_C7_ENEMY_H

#include <stdint.h>

#include "integration/processes/nodes.h"
#include "support/rng.h"

/** Restarts a node as another version. */
typedef struct c7_step {
    unsigned node;
    const char *release; /* see metal_node.release */
    bool killed;         /* killed, not closed */
} c7_step;

/** The fault of a node, and when it ends. */
typedef struct c7_trouble {
    bool down, stopped, closing;
    uint64_t until_ms;
} c7_trouble;

typedef struct c7_enemy {
    metal *m;
    kvt_rng rng;
    void (*disturb)(void *user, unsigned node); /* called before each fault of a node */
    void *user;
    const c7_step *steps;
    unsigned step_count, stepped;
    bool steps_wait; /* the next step must not begin yet */
    c7_trouble troubles[METAL_NODES_MAX];
    /* [from][to]: end of the link's fault; 0: none */
    uint64_t links_until_ms[METAL_NODES_MAX][METAL_NODES_MAX];
    uint64_t next_ms;
    unsigned kills, stops, closes, cuts;
} c7_enemy;

void c7_enemy_turn(c7_enemy *e);

/** Returns whether the node serves requests and has no fault. Its links may have some. */
bool c7_enemy_is_up(const c7_enemy *e, unsigned node);

/** Returns whether requests at this node may have to wait. */
bool c7_enemy_holds(const c7_enemy *e, unsigned node);

/** Returns whether all steps are done and the last node has been up for a while. */
bool c7_enemy_stepped(const c7_enemy *e);

/** Ends all faults. Returns false while some node is not up yet. */
bool c7_enemy_ends(c7_enemy *e);

/** Fails the test if a restarted node could not open, also after a rollback. */
void c7_enemy_check_opens(c7_enemy *e);

#endif
