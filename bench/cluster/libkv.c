/*
 * libkv with three nodes, one process each. They communicate over TCP on the loopback address, in
 * plain text, with the default settings: N = 3, R = W = 2. One node generates the load itself. To
 * measure the loss of a node, another one is killed: the node that created the cluster.
 *
 * It is also measured with TLS, with a strong keyspace (KV_STRONG), and with the options that save
 * the most CPU time.
 */
#include "cluster/system.h"

#include <kv.h>
#include <stdio.h>
#include <string.h>

#include "cluster/nodes.h"
#include "cluster/process.h"

#define CREATOR (CLUSTER_NODES - 1)

typedef struct kv_cluster {
    cluster_kv_options options;
    node_process nodes[CLUSTER_NODES];
    unsigned busy; /* number of nodes with a load, counted from the first */
    node_command command;
    node_answer answer;
} kv_cluster;

static bool kv_cluster_start(cluster_system *s, const char *dir, bool disk)
{
    kv_cluster *c = s->state;
    const cluster_kv_options *o = &c->options;
    const char *kind = o->strong ? "strong" : o->tls ? "tls" : o->tuned ? "tuned" : "kv";
    for (unsigned i = 0; i < CLUSTER_NODES; i++) {
        node_setup *setup = &c->nodes[i].setup;
        *setup = (node_setup){.memory = o->memory,
                              .durability = disk ? KV_DISK : KV_OS,
                              .mode = o->strong ? KV_STRONG : KV_AP,
                              .tls = o->tls,
                              .tuned = o->tuned,
                              .stepped = o->stepped && i == 0};
        snprintf(setup->dir, sizeof setup->dir, "%s/%s-%u", dir, kind, i);
        if (!node_address(setup->listen))
            return false;
    }
    uint64_t begin = clock_ns();
    for (unsigned i = 0; i < CLUSTER_NODES; i++) {
        node_process *p = &c->nodes[i];
        if (i != CREATOR)
            memcpy(p->setup.seed, c->nodes[CREATOR].setup.listen, sizeof p->setup.seed);
        bool started = node_start(p, o->program);
        s->pids[i] = p->pid;
        if (!started)
            return false;
    }
    c->command.call = NODE_FIRST;
    if (!node_tell(&c->nodes[0], &c->command) || !node_hear(&c->nodes[0], &c->answer))
        return false;
    s->serve_ns = clock_ns() - begin;
    return true;
}

static void kv_cluster_stop(cluster_system *s)
{
    kv_cluster *c = s->state;
    for (unsigned i = 0; i < CLUSTER_NODES; i++) {
        node_stop(&c->nodes[i]);
        s->pids[i] = 0;
    }
}

/** Starts a load. With CLUSTER_WIDE it is divided among all nodes. */
static bool kv_cluster_begin(cluster_system *s, enum cluster_load_mode way, const load *l)
{
    kv_cluster *c = s->state;
    unsigned nodes = way == CLUSTER_WIDE ? CLUSTER_NODES : 1;
    c->busy = 0;
    c->command.call = NODE_LOAD;
    for (unsigned i = 0; i < nodes; i++) {
        c->command.load = *l;
        c->command.load.in_flight = l->in_flight / nodes + (i < l->in_flight % nodes);
        c->command.load.stride = nodes;
        c->command.load.offset = i;
        c->command.load.r = way == CLUSTER_R1 ? 1 : 0;
        if (!node_tell(&c->nodes[i], &c->command))
            return false;
        c->busy++;
    }
    return true;
}

static bool kv_cluster_end(cluster_system *s, load_outcome *out)
{
    kv_cluster *c = s->state;
    memset(out, 0, sizeof *out);
    for (unsigned i = 0; i < c->busy; i++) {
        if (!node_hear(&c->nodes[i], &c->answer))
            return false;
        load_outcome_merge(out, &c->answer.out);
    }
    return true;
}

static bool kv_cluster_wound(cluster_system *s)
{
    kv_cluster *c = s->state;
    process_kill(&c->nodes[CREATOR].pid);
    s->pids[CREATOR] = 0;
    return true;
}

const node_process *cluster_kv_node(const cluster_system *s, unsigned index)
{
    const kv_cluster *c = s->state;
    return &c->nodes[index];
}

cluster_system *cluster_kv_new(const cluster_kv_options *o)
{
    static const cluster_system model = {
        .name = "libkv",
        .note = "N=3, R=W=2; load from inside a node",
        .start = kv_cluster_start,
        .begin = kv_cluster_begin,
        .end = kv_cluster_end,
        .wound = kv_cluster_wound,
        .stop = kv_cluster_stop,
    };
    cluster_system *s = cluster_system_make(&model, sizeof(kv_cluster));
    if (s == NULL)
        return NULL;
    ((kv_cluster *)s->state)->options = *o;
    if (o->tls) {
        s->name = "libkv, TLS";
        s->note = "the same with a cluster key";
    }
    if (o->tuned) {
        s->name = "libkv, tuned";
        s->note = "the same with KV_COMPRESS_NONE";
    }
    if (o->strong) {
        s->name = "libkv, strong";
        s->note = "the same with a strong keyspace; always synced";
    }
    return s;
}
