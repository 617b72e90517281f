/*
 * Three nodes of a cluster in one process, with a strong keyspace (KV_STRONG), for the other
 * examples. On three machines each program would open one node: see cluster.c.
 */
#ifndef EXAMPLES_THREE_NODES_H
#define EXAMPLES_THREE_NODES_H

#include <kv.h>

#define NODES 3

struct three_nodes {
    kv_loop *network;
    kv *node[NODES];
    kv *space[NODES]; /* the keyspace, at each node */
};

/** Opens the nodes and the keyspace. Returns 0, or prints the error and returns 1. */
int open_three_nodes(struct three_nodes *n);
/** Returns 0, or 1 after an error. */
int close_three_nodes(struct three_nodes *n);

#endif
