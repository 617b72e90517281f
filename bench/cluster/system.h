/*
 * The interface of the systems that --cluster compares. Each consists of three processes that keep
 * three copies of the data, and a client that generates the load.
 *
 * 1. start() starts the processes without data, and returns when a first request has succeeded.
 *    stop() ends them in any state, also after start() has failed. Both may be called repeatedly.
 * 2. begin() starts a load and returns. end() waits until the load is over. Between them only
 *    wound() may be called. It kills one node with SIGKILL: the node whose loss has the worst
 *    effect on clients of the other nodes.
 * 3. A system writes only to its own directory, which stop() removes.
 *
 * One thread. All functions print a message to standard error if they fail.
 */
#ifndef BENCH_CLUSTER_SYSTEM_H
#define BENCH_CLUSTER_SYSTEM_H

#include "cluster/load.h"
#include "common/temp_store.h"

#include <sys/types.h>

#define CLUSTER_NODES         3
#define CLUSTER_PROCESSES_MAX 8u

/** The way in which the load is generated. */
enum cluster_load_mode {
    CLUSTER_PLAIN,    /* at one node: the sequencer, leader or primary, if there is one */
    CLUSTER_UPDATES,  /* the same, but puts of a few keys again and again */
    CLUSTER_R1,       /* libkv: gets at one node, with r = 1 */
    CLUSTER_FOLLOWER, /* at a node that is not the sequencer or leader */
    CLUSTER_WIDE      /* libkv: at all nodes; Redis: 16 requests are sent together */
};

typedef struct cluster_system cluster_system;

struct cluster_system {
    const char *name;
    const char *note; /* information that readers need to interpret the figures */
    bool (*start)(cluster_system *s, const char *dir, bool disk);
    bool (*begin)(cluster_system *s, enum cluster_load_mode way, const load *l);
    bool (*end)(cluster_system *s, load_outcome *out);
    bool (*wound)(cluster_system *s); /* NULL: not applicable */
    void (*stop)(cluster_system *s);

    pid_t pids[CLUSTER_PROCESSES_MAX]; /* the server processes; 0: none */
    uint64_t serve_ns;                 /* time from start until the first request succeeded */
    void *state;                       /* belongs to the implementation */
};

/** The settings of libkv's nodes. */
typedef struct cluster_kv_options {
    const char *program; /* path of the node program */
    size_t memory;       /* memory limit of each store */
    bool strong;         /* the keyspace is strong */
    bool serializable;   /* the cluster is KV_SERIALIZABLE */
    bool tls;            /* the nodes have a cluster key */
    bool tuned;          /* as in node_setup */
    bool stepped;        /* the node with the load is stepped by its host, and has one worker */
} cluster_kv_options;

/** Each returns NULL, with a message, if out of memory. */
cluster_system *cluster_baseline_new(void);
cluster_system *cluster_kv_new(const cluster_kv_options *o);
cluster_system *cluster_redis_new(void);
cluster_system *cluster_etcd_new(void);

/** In place of start(), for a system that cluster_redis_new() has made: starts a primary and
 *  nodes - 1 replicas for another client. Returns the port of the primary, or 0. */
unsigned cluster_redis_start(cluster_system *s, const char *dir, bool disk, unsigned nodes);

/** Returns a node of a system that cluster_kv_new() has made (nodes.h). Node 0 generates
 *  the load, unless the cluster is serializable. */
const struct node_process *cluster_kv_node(const cluster_system *s, unsigned index);

/** Returns the processor time that the system's processes have used so far. */
uint64_t cluster_system_cpu_ns(const cluster_system *s);

/** Waits until the system's processes are idle. Sets *ns to the time for which they were busy. */
bool cluster_system_settle(const cluster_system *s, uint64_t *ns);

/** Runs a load at one node, and notes its processor time. Returns false if a request failed. */
bool cluster_system_run(cluster_system *s, const load *l, load_outcome *out);

/** The system must be stopped. NULL is allowed. */
void cluster_system_free(cluster_system *s);

/** For implementations: allocates a system with a zeroed state of state_bytes. */
cluster_system *cluster_system_make(const cluster_system *model, size_t state_bytes);

#endif
