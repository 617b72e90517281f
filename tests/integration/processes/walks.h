/*
 * Iterators during a C7 run. They move over keys that no client changes, so each one that succeeds
 * must return all of these keys exactly once.
 */
#ifndef KVT_INTEGRATION_C7_WALKS_H
#define KVT_INTEGRATION_C7_WALKS_H

#include "integration/processes/nodes.h"

typedef struct c7_walks {
    metal *m;
    bool busy;
    uint64_t next_ms;
    unsigned good, failed;
} c7_walks;

/** Writes the keys to all replicas. */
void c7_walks_begin(c7_walks *w, metal *m);

/** Starts the next iteration at this node if it is due. */
void c7_walks_turn(c7_walks *w, unsigned node);

#endif
