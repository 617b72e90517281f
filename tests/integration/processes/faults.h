/*
 * The faults of a run with real processes (run.h): it kills, stops, closes and disconnects nodes,
 * or upgrades them one by one.
 *
 * With procs_nemesis.steps it does only these steps. Each one closes or kills a node, which
 * restarts as another version while clients continue. The next step waits until that node has been
 * up for a while.
 */
#ifndef KVT_INTEGRATION_PROCESSES_FAULTS_H
#define KVT_INTEGRATION_PROCESSES_FAULTS_H

#include <stdint.h>

#include "integration/processes/nodes.h"
#include "support/rng.h"

/** Restarts a node as another version. */
typedef struct nemesis_step {
    unsigned node;
    const char *release; /* see procs_node.release */
    bool killed;         /* killed, not closed */
} nemesis_step;

/** The fault of a node, and when it ends. */
typedef struct nemesis_fault {
    bool down, stopped, closing;
    uint64_t until_ms;
} nemesis_fault;

typedef struct procs_nemesis {
    procs *m;
    kvt_rng rng;
    void (*disturb)(void *user, unsigned node); /* called before each fault of a node */
    void *user;
    const nemesis_step *steps;
    unsigned step_count, stepped;
    bool steps_wait; /* the next step must not begin yet */
    nemesis_fault troubles[PROCS_NODES_MAX];
    /* [from][to]: end of the link's fault; 0: none */
    uint64_t links_until_ms[PROCS_NODES_MAX][PROCS_NODES_MAX];
    uint64_t next_ms;
    unsigned kills, stops, closes, cuts;
} procs_nemesis;

void nemesis_turn(procs_nemesis *e);

/** Returns whether the node serves requests and has no fault. Its links may have some. */
bool nemesis_is_up(const procs_nemesis *e, unsigned node);

/** Returns whether requests at this node may have to wait. */
bool nemesis_holds(const procs_nemesis *e, unsigned node);

/** Returns whether all steps are done and the last node has been up for a while. */
bool nemesis_stepped(const procs_nemesis *e);

/** Ends all faults. Returns false while some node is not up yet. */
bool nemesis_ends(procs_nemesis *e);

/** Fails the test if a restarted node could not open, also after a rollback. */
void nemesis_check_opens(procs_nemesis *e);

#endif
