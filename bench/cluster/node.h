/*
 * A node of libkv's cluster: a separate program, kv_node, which contains only libkv and a load
 * generator, so that its memory use is that of a node. kv_bench starts it and sends it commands
 * over its standard input, which is a socket.
 *
 * 1. The first message is a node_setup. Then each node_command is answered by a node_answer. Both
 *    programs are built together, so the structs are sent as they are.
 * 2. At the end of its input, the node closes its store and exits.
 */
#ifndef BENCH_CLUSTER_NODE_H
#define BENCH_CLUSTER_NODE_H

#include "cluster/load.h"

#define NODE_PROGRAM     "kv_node" /* in the directory of kv_bench */
#define NODE_ADDRESS_MAX 64u
#define NODE_PATH_MAX    4200u

typedef struct node_setup {
    char dir[NODE_PATH_MAX];
    char listen[NODE_ADDRESS_MAX];
    char seed[NODE_ADDRESS_MAX]; /* empty: this node creates the cluster */
    size_t memory;
    uint8_t durability;
    uint8_t mode; /* of the default keyspace: KV_AP, KV_STRONG, KV_SERIALIZABLE */
    uint8_t n;    /* replication factor of the default keyspace; 0: three */
    bool tls;
    bool tuned;   /* for the least CPU time, as kv_operations(7) advises: KV_COMPRESS_NONE */
    bool stepped; /* the node takes only loads with frames */
} node_setup;

enum node_call {
    NODE_FIRST, /* retries a put until it succeeds */
    NODE_LOAD,
    NODE_LOOK, /* reports the progress of a ring change */
    NODE_SCAN, /* counts the records of the load that a scan finds with their values, in out.all */
    NODE_LEAVE,
    NODE_POLICY, /* commits a plan that gives the default keyspace the n and r of the command */
    NODE_TOTALS,
    NODE_ROLE,  /* in a serializable cluster */
    NODE_WATCH, /* watcher.h describes NODE_WATCH, NODE_AWAIT and NODE_CHANGE */
    NODE_AWAIT,
    NODE_CHANGE
};

typedef struct node_command {
    enum node_call call;
    load load;
    uint8_t n, r;
} node_command;

typedef struct node_answer {
    int err;
    load_outcome out;
    /* Results of NODE_LOOK. */
    bool settled;
    unsigned members; /* members that store data */
    uint64_t bytes;   /* bytes to move in total */
    /* Results of NODE_TOTALS: bytes since the node has started. */
    uint64_t written;  /* to logs and tables */
    uint64_t merged;   /* the part of `written` that compactions have written */
    uint64_t received; /* from other nodes */
    uint64_t fetched;  /* keys, not bytes, that anti-entropy has repaired on this node */
    /* Result of NODE_AWAIT and NODE_CHANGE. */
    uint64_t at_ns;
    bool is_sequencer; /* result of NODE_ROLE */
} node_answer;

#endif
