/*
 * libkv with three nodes, one process each. They communicate over TCP on the loopback address, in
 * plain text, with the default settings: N = 3, R = W = 2. One node generates the load itself. To
 * measure the loss of a node, another one is killed: the node that created the cluster.
 *
 * It is also measured with TLS, with a strong keyspace (KV_STRONG), and with the options that save
 * the most CPU time. In a KV_SERIALIZABLE cluster, it matters which node is the sequencer. So the
 * nodes are asked before each load, and the one that is killed is the sequencer.
 */
#include "cluster/system.h"

#include <kv.h>
#include <stdio.h>
#include <string.h>

#include "cluster/nodes.h"
#include "cluster/process.h"
#include "system/base/base.h"

#define CREATOR       (CLUSTER_NODES - 1)
#define JOIN_LIMIT_NS (30 * KVI_SECOND_NS)
#define POLL_NS       (10 * KVI_MS_NS)

typedef struct kv_cluster {
    cluster_kv_options options;
    node_process nodes[CLUSTER_NODES];
    unsigned first, busy; /* the nodes with a load: the index of the first, and their number */
    unsigned victim;      /* index of the node that wound() kills */
    node_command command;
    node_answer answer;
} kv_cluster;

static bool ask(kv_cluster *c, unsigned index, enum node_call call)
{
    c->command.call = call;
    return node_tell(&c->nodes[index], &c->command) && node_hear(&c->nodes[index], &c->answer);
}

/** Waits until all nodes are members, so that no load is measured with fewer copies. */
static bool await_members(kv_cluster *c)
{
    uint64_t until = clock_ns() + JOIN_LIMIT_NS;
    for (unsigned i = 0; i < CLUSTER_NODES;) {
        if (!ask(c, i, NODE_LOOK))
            return false;
        if (c->answer.settled && c->answer.members == CLUSTER_NODES) {
            i++;
        } else if (clock_ns() > until) {
            fprintf(stderr, "kv_bench: the nodes of libkv do not join\n");
            return false;
        } else {
            clock_sleep_until(clock_ns() + POLL_NS);
        }
    }
    return true;
}

/** Makes the sequencer the victim. */
static bool find_sequencer(kv_cluster *c)
{
    for (c->victim = 0; c->victim < CLUSTER_NODES; c->victim++) {
        if (!ask(c, c->victim, NODE_ROLE))
            return false;
        if (c->answer.is_sequencer)
            return true;
    }
    fprintf(stderr, "kv_bench: libkv has no sequencer\n");
    return false;
}

static bool kv_cluster_start(cluster_system *s, const char *dir, bool disk)
{
    kv_cluster *c = s->state;
    const cluster_kv_options *o = &c->options;
    const char *kind = o->strong ? "strong" : o->tls ? "tls" : o->tuned ? "tuned" : "kv";
    uint8_t mode = o->strong ? KV_STRONG : KV_AP;
    if (o->serializable) {
        kind = "serializable";
        mode = KV_SERIALIZABLE;
    }
    for (unsigned i = 0; i < CLUSTER_NODES; i++) {
        node_setup *setup = &c->nodes[i].setup;
        *setup = (node_setup){.memory = o->memory,
                              .durability = disk ? KV_DISK : KV_OS,
                              .mode = mode,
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
    if (!ask(c, 0, NODE_FIRST))
        return false;
    s->serve_ns = clock_ns() - begin;
    c->victim = CREATOR;
    return !o->serializable || await_members(c);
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
    c->first = c->busy = 0;
    if (c->options.serializable && nodes == 1) {
        if (!find_sequencer(c))
            return false;
        c->first = (c->victim + (way == CLUSTER_FOLLOWER || l->tolerates_failures)) % CLUSTER_NODES;
    }
    c->command.call = NODE_LOAD;
    for (unsigned i = 0; i < nodes; i++) {
        c->command.load = *l;
        c->command.load.in_flight = l->in_flight / nodes + (i < l->in_flight % nodes);
        c->command.load.serializable = c->options.serializable;
        c->command.load.stride = nodes;
        c->command.load.offset = i;
        c->command.load.r = way == CLUSTER_R1 ? 1 : 0;
        if (!node_tell(&c->nodes[c->first + i], &c->command))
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
        if (!node_hear(&c->nodes[c->first + i], &c->answer))
            return false;
        load_outcome_merge(out, &c->answer.out);
    }
    if (!c->options.serializable || c->busy > 1 || c->command.load.tolerates_failures)
        return true;
    if (!ask(c, c->victim, NODE_ROLE))
        return false;
    if (!c->answer.is_sequencer)
        fprintf(stderr, "kv_bench: %s: the sequencer has changed during a load\n", s->name);
    return true;
}

static bool kv_cluster_wound(cluster_system *s)
{
    kv_cluster *c = s->state;
    process_kill(&c->nodes[c->victim].pid);
    s->pids[c->victim] = 0;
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
    if (o->serializable) {
        s->name = "serializable";
        s->note = "libkv with KV_SERIALIZABLE; synced; load from inside the sequencer";
    }
    return s;
}
