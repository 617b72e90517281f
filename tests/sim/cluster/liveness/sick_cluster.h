/*
 * A simulated cluster with one keyspace and a client, for the checks of nodes that are sick but
 * alive. The client is the machine after the last node.
 *
 * LOG=1 prints the logs of the machines, with the decisions about each request.
 */
#ifndef KVT_SIM_SICK_CLUSTER_H
#define KVT_SIM_SICK_CLUSTER_H

#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define SICK_NODES_MAX 5u
#define MS             KVI_MS_NS
#define SECOND         KVI_SECOND_NS

typedef struct sick_cluster {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    unsigned nodes;
    bool zones;       /* node i is in zone i modulo 3, and the client in that of node 0 */
    bool has_visitor; /* one more machine follows, for other clients that the test opens */
    size_t memory;    /* of each store, which then has real sizes; 0: small ones */
    kv_policy policy;
    kv *db[SICK_NODES_MAX + 2];
    const kv_op *op;          /* of all requests; may be NULL */
    unsigned running, failed; /* requests */
    char error[200];          /* of the last one that has failed */
    char plan[200];           /* what the seed has drawn */
} sick_cluster;

#define SICK_ASSERT(w, holds, format, ...)                                                \
    cr_assert(holds, "SEED=%llu (%s): " format, (unsigned long long)(w)->seed, (w)->plan, \
              __VA_ARGS__)

static inline unsigned sick_draw(sick_cluster *w, unsigned below)
{
    return (unsigned)kvt_rng_below(&w->rng, below);
}

static inline void sick_note(sick_cluster *w, const char *what, unsigned one, unsigned other)
{
    size_t len = strlen(w->plan);

    (void)snprintf(w->plan + len, sizeof w->plan - len, "; %s %u %u", what, one, other);
}

/** Draws the size of the cluster, its zones, and the mode of its keyspace. */
static inline void sick_init(sick_cluster *w, uint64_t seed)
{
    *w = (sick_cluster){.seed = seed, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->nodes = 3 + sick_draw(w, SICK_NODES_MAX - 2);
    w->zones = sick_draw(w, 2);
    w->policy.mode = sick_draw(w, 2) ? KV_STRONG : KV_AP;
    w->policy.n = 3;
}

static inline void sick_open(sick_cluster *w, unsigned i)
{
    static const char *const ZONES[] = {"a", "b", "c"};
    const kvt_setup setup = {.nodes = w->nodes,
                             .seeds = 2,
                             .joins = w->db[i] != NULL,
                             .real_sizes = w->memory > 0,
                             .options = {.flags = getenv("LOG") ? KV_LOG_REQUESTS : 0,
                                         .policy = i < w->nodes ? &w->policy : NULL,
                                         .zone = w->zones ? ZONES[i % w->nodes % 3] : NULL,
                                         .memory = w->memory}};

    OK(kvt_sim_open(w->sim, setup, i, &w->db[i]));
}

static inline void sick_begin(sick_cluster *w)
{
    const kv_policy *p = &w->policy;

    (void)snprintf(w->plan, sizeof w->plan, "%u nodes%s, %s, n %u r %u w %u", w->nodes,
                   w->zones ? " in zones" : "", p->mode == KV_STRONG ? "strong" : "available", p->n,
                   p->r, p->w);
    w->sim = kvt_sim_new(w->seed, w->nodes + 1 + w->has_visitor, 7);
    for (unsigned i = 0; i < w->nodes; i++)
        sick_open(w, i);
    kv_sim_run(w->sim, 10 * SECOND);
    sick_open(w, w->nodes);
    OK(kv_put(w->db[w->nodes], "first", 5, "", 0, NULL, NULL));
    kv_sim_run(w->sim, 10 * SECOND);
}

static inline void sick_end(sick_cluster *w)
{
    kvt_sim_end(w->sim, w->db, w->nodes + 1);
}

static inline void sick_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    sick_cluster *w = user;

    (void)ticket;
    (void)result;
    w->running--;
    if (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS)
        return;
    w->failed++;
    (void)snprintf(w->error, sizeof w->error, "%s", kv_error_detail());
}

/** Starts a request for a numbered key. value_len: of a put, at most 4096. */
static inline void sick_submit(sick_cluster *w, unsigned machine, uint8_t call, unsigned key,
                               size_t value_len)
{
    static const char value[4096];
    kv_request q = KV_REQUEST_INIT;
    char text[16];

    q.call = call;
    q.op = w->op;
    q.key = (kv_slice){text, (size_t)snprintf(text, sizeof text, "%u", key)};
    if (call == KV_REQUEST_PUT)
        q.value = (kv_slice){value, value_len};
    OK(kv_submit(w->db[machine], &q, sick_done, w, NULL));
    w->running++;
}

static inline void sick_await(sick_cluster *w)
{
    while (w->running > 0)
        kv_sim_run(w->sim, 10 * MS);
}

#endif
