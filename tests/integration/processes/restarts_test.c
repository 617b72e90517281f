/*
 * A rolling restart of real processes under load is no fault: no request fails, and no get returns
 * a stale value or siblings. The links have unequal latencies, and the quorums are the defaults.
 * The simulated counterpart is sim/cluster/swarm/restarts.h.
 *
 * Each key has one request at a time: a put without a context, then a get, each at a random node.
 * A node ends its requests before it closes. While it is away, each key is written again. Half of
 * the keys then wait for it, and send it their next request: some as soon as its kv_open() has
 * returned, and the others one by one while it meets its peers.
 *
 * ROUNDS: how often each node restarts. SEED: chooses the latencies and the nodes of the requests.
 */
#include <criterion/criterion.h>

#include "integration/processes/proxy.h"
#include "support/rng.h"
#include "support/tags.h"

#define KEYS         48u
#define STRONG_EVERY 3u /* of the keys, one in this many is in the strong keyspace */
#define ROUNDS       2u
#define NEAR_MS      1u /* the latency of a near link, one way */
#define FAR_MS       8u /* the longest latency of a link */
#define STAGGER_MS   4u /* between the first requests to a restarted node */
#define NOBODY       PROCS_NODES_MAX

typedef struct key {
    struct load *load;
    unsigned number;
    unsigned version; /* of its last put */
    unsigned goal;    /* the version that the test waits for */
    unsigned node;    /* of its request in progress; NOBODY: it has none */
    bool has_put;     /* its last request is a put */
    bool is_first;    /* its last request was among the first to a restarted node */
} key;

typedef struct load {
    procs *m;
    kvt_rng rng;
    uint64_t seed, round, requests;
    unsigned away; /* the node that gets no requests; NOBODY: all do */
    bool parks;    /* keys with even numbers stop at their goal */
    bool ends;     /* all keys stop */
    key keys[KEYS];
} load;

static void answered(void *user, const procs_answer *a);

static void ask(key *k, unsigned node, uint8_t call)
{
    char name[16];
    procs_request q;

    (void)snprintf(name, sizeof name, "key-%u", k->number);
    q = procs_request_of(call, name);
    q.strong = k->number % STRONG_EVERY == 0;
    q.timeout_ms = PROCS_PATIENCE_MS / 2;
    k->node = node;
    k->has_put = call == PROCS_PUT;
    if (k->has_put)
        (void)snprintf(q.text, sizeof q.text, "%u", ++k->version);
    k->load->requests++;
    procs_ask(k->load->m, node, &q, answered, k);
}

static void ask_any_node(key *k)
{
    load *l = k->load;
    unsigned node;

    do
        node = (unsigned)kvt_rng_below(&l->rng, l->m->count);
    while (node == l->away);
    ask(k, node, k->has_put ? PROCS_GET : PROCS_PUT);
}

static bool has_reached_goal(const key *k)
{
    return k->version > k->goal || (k->version == k->goal && !k->has_put && k->node == NOBODY);
}

static void answered(void *user, const procs_answer *a)
{
    key *k = user;
    const load *l = k->load;
    char request[128], text[PROCS_TEXT_MAX];

    (void)snprintf(request, sizeof request, "SEED=%llu, round %llu: %s %s of key %u at node %u",
                   (unsigned long long)l->seed, (unsigned long long)l->round,
                   k->is_first ? "a first" : "a", k->has_put ? "put" : "get", k->number, k->node);
    (void)snprintf(text, sizeof text, "%u", k->version);
    if (a->err)
        cr_assert_fail("%s is %s: %s", request, kv_strerror(a->err), a->detail);
    if (!k->has_put && strcmp(a->u.op.values[0].text, text) != 0)
        cr_assert_fail("%s is stale: %s, not %s", request, a->u.op.values[0].text, text);
    if (k->is_first && a->u.op.fallbacks > 0)
        cr_assert_fail("%s counts a fallback replica", request);
    k->node = NOBODY;
    k->is_first = false;
    if (!l->ends && !(l->parks && k->number % 2 == 0 && has_reached_goal(k)))
        ask_any_node(k);
}

/* --- waits ------------------------------------------------------------------------------------ */

static bool is_drained(procs *m, void *user)
{
    const load *l = user;

    (void)m;
    for (const key *k = l->keys; k < l->keys + KEYS; k++)
        if (k->node != NOBODY && (l->ends || k->node == l->away))
            return false;
    return true;
}

static bool are_written(procs *m, void *user)
{
    const load *l = user;

    (void)m;
    for (const key *k = l->keys; k < l->keys + KEYS; k++)
        if (!has_reached_goal(k))
            return false;
    return true;
}

/* Waits until each key has been written and read once more. */
static void write_all(load *l)
{
    for (key *k = l->keys; k < l->keys + KEYS; k++)
        k->goal = k->version + 1;
    procs_until(l->m, are_written, l, "a put and a get of each key");
}

static bool has_all_replicas(procs *m, void *user)
{
    kv_member members[PROCS_MEMBERS_MAX];

    (void)user;
    for (unsigned i = 0; i < m->count; i++) {
        size_t count = procs_members(m, i, members);

        for (size_t k = 0; k < count; k++)
            if (members[k].partitions == 0)
                return false;
    }
    return true;
}

/* --- the test --------------------------------------------------------------------------------- */

static void draw_latencies(load *l)
{
    for (unsigned a = 0; a < l->m->count; a++)
        for (unsigned b = 0; b < a; b++) {
            unsigned ms = NEAR_MS;

            if (kvt_rng_below(&l->rng, 2))
                ms += (unsigned)kvt_rng_below(&l->rng, FAR_MS);
            proxy_delay(l->m->proxy, a, b, ms);
            proxy_delay(l->m->proxy, b, a, ms);
        }
}

static void restart(load *l, unsigned node)
{
    l->away = node;
    procs_until(l->m, is_drained, l, "the requests of a node");
    procs_close(l->m, node);
    draw_latencies(l);
    l->parks = true;
    write_all(l);
    procs_open(l->m, node);
    l->parks = false;
    l->away = NOBODY;
    for (key *k = l->keys; k < l->keys + KEYS; k++)
        if (k->node == NOBODY) {
            k->is_first = true;
            ask(k, node, kvt_rng_below(&l->rng, 4) ? PROCS_PUT : PROCS_GET);
            for (uint64_t next_ms = procs_now_ms() + STAGGER_MS;
                 k->number >= KEYS / 3 && procs_now_ms() < next_ms;)
                procs_turn(l->m, 1);
        }
    write_all(l);
    procs_meet(l->m, l->m->count);
}

static void roll(unsigned nodes, uint64_t rounds)
{
    static load l;
    procs *m = procs_new(nodes);

    l = (load){.m = m, .seed = kvt_env_u64("SEED", 1), .away = NOBODY};
    kvt_rng_init(&l.rng, l.seed);
    procs_use_proxy(m);
    for (unsigned i = 0; i < nodes; i++)
        m->nodes[i].setup.strong = true;
    procs_open_all(m);
    procs_meet(m, nodes);
    procs_until(m, has_all_replicas, NULL, "all nodes to own partitions");
    for (unsigned i = 0; i < KEYS; i++) {
        l.keys[i] = (key){.load = &l, .number = i};
        ask_any_node(&l.keys[i]);
    }
    write_all(&l);
    for (l.round = 1; l.round <= rounds; l.round++)
        for (unsigned node = 0; node < nodes; node++)
            restart(&l, node);
    l.ends = true;
    procs_until(m, is_drained, &l, "the last requests");
    fprintf(stderr, "restarts: %u nodes, %llu rounds, %llu requests\n", nodes,
            (unsigned long long)rounds, (unsigned long long)l.requests);
    procs_free(m);
}

Test(processes, rolling_restart_of_three_nodes_is_no_fault, TAGS(clock), .fini = procs_fini)
{
    roll(3, kvt_env_u64("ROUNDS", ROUNDS));
}

/* Only a cluster with more nodes than replicas has fallback replicas. */
Test(processes, rolling_restart_of_five_nodes_is_no_fault, TAGS(clock), .fini = procs_fini)
{
    roll(5, (kvt_env_u64("ROUNDS", ROUNDS) + 1) / 2);
}
