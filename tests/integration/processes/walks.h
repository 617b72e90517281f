/*
 * Iterators during a run with faults (run.h). They move over keys that no client changes, so each
 * one that succeeds must return all of these keys exactly once.
 *
 * The program of a node reads no request while it walks. The library of a release is not optimized,
 * and walks for seconds on a busy machine. That delay is never excused at a node of this version.
 */
#ifndef KVT_INTEGRATION_PROCESSES_WALKS_H
#define KVT_INTEGRATION_PROCESSES_WALKS_H

#include "integration/processes/nodes.h"

typedef struct procs_walks {
    procs *m;
    void (*excuse)(void *user, unsigned node); /* the requests at the node have had to wait */
    void *user;
    bool busy;
    unsigned node;
    uint64_t begin_ms, next_ms;
    unsigned good, failed;
} procs_walks;

/** Writes the keys to all replicas. The caller has set m, excuse and user. */
void procs_walks_begin(procs_walks *w);

/** Starts the next iteration at this node if it is due. */
void procs_walks_turn(procs_walks *w, unsigned node);

#endif
