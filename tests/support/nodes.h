/*
 * Nodes (node/node.h) without the public API above them. Each runs on a simulated machine of its
 * own, and all share a simulated network. Time passes only in nodes_run(), which steps the nodes in
 * turn after each millisecond.
 */
#ifndef KVT_SUPPORT_NODES_H
#define KVT_SUPPORT_NODES_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/node/impl.h"
#include "cluster/storage/traits.h"
#include "sim/sim_env.h"
#include "sim/sim_net.h"
#include "support/check.h"
#include "system/base/error.h"

#define NODES_MAX     5
#define NODES_IDLE_MS 32u /* between two steps of a node that has nothing to do */
#define MS            KVI_MS_NS

typedef struct machine {
    kvi_sim_env env;
    kvi_budget budget;
    kvi_lsm *lsm;
    kvi_node *node; /* NULL: closed */
    kv_transport transport;
    kvi_node_identity identity;
    char name[16];
} machine;

typedef struct nodes {
    kvi_mem mem;
    kvi_sim_world world;
    kvi_sim_net net;
    unsigned count;
    machine m[NODES_MAX];
    kvi_ring_policy policy;
    const char *seeds[NODES_MAX];
    unsigned seed_count;
} nodes;

static const kvi_lsm_sizes nodes_shape = {
    .memtable_bytes = 64 << 10,
    .segment_bytes = 64 << 10,
    .block_bytes = 1 << 10,
    .table_bytes = 64 << 10,
    .merge_tables = 4,
    .level0_compact = 4,
    .level0_stall = 12,
};

static inline void nodes_open_engine(machine *m)
{
    const kvi_lsm_options o = {
        .env = &m->env.os,
        .budget = &m->budget,
        .path = "store",
        .layout = KV_PLACED,
        .placed = &kvi_storage_traits,
        .may_create = true,
        .log = true,
        .compression = KV_COMPRESS_NONE,
        .shape = nodes_shape,
    };
    bool created;

    OK(kvi_lsm_open(&o, &m->lsm, &created));
}

typedef struct nodes_waiter {
    kvi_lsm_waiter waiter;
    int result; /* KVI_PENDING: not woken yet */
} nodes_waiter;

static inline void nodes_wake(kvi_lsm_waiter *self, int result)
{
    KVI_CONTAINER_OF(self, nodes_waiter, waiter)->result = result;
}

static inline nodes_waiter nodes_waiter_new(void)
{
    return (nodes_waiter){{.wake = nodes_wake}, KVI_PENDING};
}

/** Returns r, the result of an engine call with this waiter. If r is KVI_PENDING, runs background
 *  jobs until the waiter is woken, and returns the result that it was given. */
static inline int nodes_await(machine *m, const nodes_waiter *w, int r)
{
    if (r != KVI_PENDING)
        return r;
    while (w->result == KVI_PENDING)
        cr_assert_eq(kvi_sim_exec_run_all(&m->env.exec, 1), 1, "nobody wakes the waiter");
    return w->result;
}

/** Writes a key to the engine, and waits until the write is durable. */
static inline void nodes_put(machine *m, kvi_slice key, kvi_slice value)
{
    kvi_lsm_op op = {KVI_KIND_PUT, key, value, 0};
    kvi_lsm_write w = {.ops = &op, .count = 1};
    nodes_waiter waiter;
    int r;

    do { /* repeated if the log needs a new segment first */
        waiter = nodes_waiter_new();
        w.waiter = &waiter.waiter;
        r = nodes_await(m, &waiter, kvi_lsm_write_ops(m->lsm, &w));
    } while (r == KVI_AGAIN || r == KVI_LEAD);
    OK(r);
    waiter = nodes_waiter_new();
    OK(nodes_await(m, &waiter, kvi_lsm_sync(m->lsm, w.last_seq, &waiter.waiter)));
}

/** Writes a record as kv_open() does. */
static inline void nodes_put_record(machine *m, char letter, const void *bytes, size_t len)
{
    uint8_t key[KVI_RECORD_KEY_LEN];

    kvi_record_key(letter, key);
    nodes_put(m, kvi_slice_of(key, sizeof key), kvi_slice_of(bytes, len));
}

static inline void nodes_identify(machine *m)
{
    uint8_t bytes[KVI_RECORD_IDENTITY_LEN];

    OK(kvi_identity_next(m->lsm, &m->env.os, &m->identity));
    kvi_identity_encode(&m->identity, bytes);
    nodes_put_record(m, KVI_RECORD_IDENTITY, bytes, sizeof bytes);
}

static inline kvi_node_config nodes_config(nodes *n, unsigned i)
{
    machine *m = &n->m[i];

    return (kvi_node_config){.env = &m->env.os,
                             .lsm = m->lsm,
                             .budget = &m->budget,
                             .logged = true,
                             .durability = KV_DISK,
                             .value_max = 60 << 10,
                             .batch_max = kvi_lsm_write_max(m->lsm),
                             .identity = m->identity,
                             .policy = n->policy,
                             .create = i == 0,
                             .transport = &m->transport,
                             .listen = m->name,
                             .seeds = n->seeds,
                             .seed_count = i == 0 ? 0 : n->seed_count,
                             .zone = "",
                             .weight = 100,
                             .ring_bits = 7};
}

static inline int nodes_open_as(nodes *n, unsigned i, uint16_t weight)
{
    machine *m = &n->m[i];
    kvi_node_config config;

    nodes_open_engine(m);
    nodes_identify(m);
    config = nodes_config(n, i);
    config.weight = weight;
    return kvi_node_open(&config, &m->node);
}

static inline int nodes_open_try(nodes *n, unsigned i)
{
    return nodes_open_as(n, i, 100);
}

static inline void nodes_open(nodes *n, unsigned i)
{
    OK(nodes_open_try(n, i));
}

static inline void nodes_close_engine(machine *m)
{
    OK(kvi_lsm_close(m->lsm));
    kvi_sim_env_restart(&m->env);
}

static inline void nodes_close(nodes *n, unsigned i)
{
    kvi_node_close(n->m[i].node);
    n->m[i].node = NULL;
    nodes_close_engine(&n->m[i]);
}

/* Makes machines on which no node is open yet. All nodes except the first join through the seed
 * "m0". draw: the seed of all random choices. */
static inline nodes *nodes_begin_drawn(unsigned count, uint64_t draw)
{
    nodes *n = calloc(1, sizeof *n);

    cr_assert_not_null(n);
    kvi_mem_init(&n->mem, NULL);
    kvi_sim_world_init(&n->world, &n->mem, draw);
    OK(kvi_sim_net_init(&n->net, &n->world, &n->mem, count));
    n->net.knobs = (kvi_sim_net_knobs){.delay_min_ns = MS / 4, .delay_max_ns = MS / 2};
    n->count = count;
    n->policy = (kvi_ring_policy){3, KV_QUORUM, KV_QUORUM, KV_AP, KV_SIBLINGS, 0};
    n->seeds[0] = "m0";
    n->seed_count = 1;
    for (unsigned i = 0; i < count; i++) {
        machine *m = &n->m[i];

        OK(kvi_sim_env_init(&m->env, &n->mem, (draw - 1) * NODES_MAX + i + 1));
        kvi_budget_init(&m->budget, 8 << 20);
        kvi_sim_net_transport(&n->net.endpoints[i], &m->transport);
        (void)snprintf(m->name, sizeof m->name, "m%u", i);
    }
    return n;
}

static inline nodes *nodes_begin(unsigned count)
{
    return nodes_begin_drawn(count, 1);
}

static inline void nodes_end(nodes *n)
{
    for (unsigned i = 0; i < n->count; i++) {
        if (n->m[i].node)
            nodes_close(n, i);
        kvi_sim_env_deinit(&n->m[i].env);
    }
    kvi_sim_net_deinit(&n->net);
    kvi_sim_world_deinit(&n->world);
    free(n);
}

/* Steps a node as an event loop does: when its deadline has come, or something has woken it. Hosts
 * also step without a reason, so that happens now and then. */
static inline void nodes_step(nodes *n, unsigned i)
{
    kvi_node *node = n->m[i].node;

    /* Tests call the node's modules between the steps, which read the time and queue messages. */
    kvi_node_update_time(node);
    if (n->world.now_ns / MS % NODES_IDLE_MS == 0 || !kvi_list_empty(&node->peers.dirty) ||
        kvi_node_deadline(node) == 0)
        kvi_node_step(node, 0, 1);
}

/* Advances the time by this many milliseconds. After each, steps the open nodes and runs their
 * background jobs. */
static inline void nodes_run(nodes *n, unsigned ms)
{
    while (ms-- > 0) {
        kvi_sim_world_run(&n->world, n->world.now_ns + MS, NULL, NULL);
        for (unsigned i = 0; i < n->count; i++) {
            kvi_sim_clock_advance(&n->m[i].env.clock, MS);
            if (!n->m[i].node)
                continue;
            nodes_step(n, i);
            (void)kvi_sim_exec_run_all(&n->m[i].env.exec, 100);
            nodes_step(n, i);
        }
    }
}

static inline uint64_t nodes_epoch(const nodes *n, unsigned i)
{
    const kvi_ring *ring = kvi_node_ring(n->m[i].node);

    return ring ? kvi_ring_epoch(ring) : 0;
}

/* Returns the header of an envelope from this machine to machine 0. */
static inline kvi_wire_header nodes_header(const nodes *n, unsigned from)
{
    kvi_wire_header h = {.from_node = n->m[from].identity.node_id,
                         .from_session_id = n->m[from].identity.session_id,
                         .to_session_id = n->m[0].identity.session_id,
                         .epoch = nodes_epoch(n, 0)};

    memcpy(h.uuid, kvi_ring_uuid(kvi_node_ring(n->m[0].node)), sizeof h.uuid);
    return h;
}

/* Opens all nodes, which must form a cluster within three seconds. */
static inline nodes *nodes_form(unsigned count)
{
    nodes *n = nodes_begin(count);

    for (unsigned i = 0; i < count; i++)
        nodes_open(n, i);
    nodes_run(n, 3000);
    for (unsigned i = 0; i < count; i++) {
        cr_assert_not_null(kvi_node_ring(n->m[i].node), "node %u: %s", i,
                           kvi_node_joining_detail(n->m[i].node));
        cr_assert_eq(kvi_ring_weighted(kvi_node_ring(n->m[i].node)), count);
        cr_assert_eq(nodes_epoch(n, i), nodes_epoch(n, 0));
    }
    return n;
}

/* --- requests for keyspaces --------------------------------------------------------------- */

typedef struct asking {
    kvi_space_request ask;
    unsigned ended;
} asking;

static inline void asking_done(kvi_space_request *s)
{
    KVI_CONTAINER_OF(s, asking, ask)->ended++;
}

static inline void nodes_ask(nodes *n, unsigned i, asking *a, const char *name,
                             const kvi_ring_policy *policy)
{
    memset(a, 0, sizeof *a);
    a->ask.name = name;
    a->ask.policy = policy;
    a->ask.timeout_ns = 2000 * MS;
    a->ask.done = asking_done;
    kvi_node_update_time(n->m[i].node);
    kvi_node_ask_space(n->m[i].node, &a->ask);
}

#endif
