/*
 * A cluster with more members than a node has neighbours, of whole nodes.
 *
 * 1. An idle node sends at most 2,000 bytes a second, to at most 64 peers.
 * 2. All nodes suspect a crashed node within 6 s, and learn of its return as quickly, also at
 *    another address. They suspect no other node.
 * 3. Each node serves all keys, creates strong keyspaces and admits clients, although it has never
 *    heard from most members. A node that has just restarted does so, too.
 * 4. All others suspect a few nodes that are cut off, and the network partition heals.
 * 5. A node notices that its clock is wrong.
 * 6. Each node uses all members, also those of which gossip has told it before the ring document.
 *
 * NODES: the size of the cluster. SEED: the seed. The test prints what an idle node costs. At
 * some sizes just above a power of two, a few nodes own twice as many partitions as a node of
 * 1,000, and exceed the limit of peers.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/peers/features.h"
#include "cluster/peers/neighbours.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rng.h"
#include "support/sim_builder.h"
#include "system/base/error.h"

#define NODES_DEFAULT 80u
#define S             KVI_SECOND_NS
#define BYTES_MAX     2000u /* that an idle node sends in a second */
#define PEERS_MAX     64u
#define NOTICE_NS     (6 * S)
#define FORM_S        600u /* longest time until all nodes are members */
#define IDLE_S        60u /* of the measurement: a connection that is unused for this time closes */
#define SEED_NODES    3u
#define CRASHES       3u
#define KEYS          100u
#define APART         3u /* nodes that a network partition separates */

typedef struct cluster {
    kv_sim *sim;
    uint64_t seed;
    unsigned count; /* of nodes; the machine with this number runs the client */
    kv *db[KV_SIM_MACHINES_MAX];
    uint64_t bytes[KV_SIM_MACHINES_MAX];
    bool talked[KV_SIM_MACHINES_MAX][KV_SIM_MACHINES_MAX]; /* in either direction */
    kvt_rng rng;
} cluster;

static void open_node(cluster *c, unsigned i)
{
    const kvt_setup setup = {.nodes = c->count,
                             .seeds = i == 0 ? 1 : SEED_NODES,
                             .creator_asks = true,
                             .options = {.memory = 16u << 20, .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(c->sim, setup, i, &c->db[i]));
}

static kv_statistics stats_of(const cluster *c, unsigned i)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(c->db[i], &s));
    return s;
}

/* Returns the first running node from `first` on that does not see this number of members alive;
 * `end`: there is none. */
static unsigned dissenter(const cluster *c, unsigned first, unsigned end, unsigned alive)
{
    while (first < end && (!c->db[first] || stats_of(c, first).members_alive == alive))
        first++;
    return first;
}

/* Runs until the nodes from `first` to before `end` see this number of members alive. Returns the
 * time that it took. */
static uint64_t await_alive(cluster *c, unsigned first, unsigned end, unsigned alive,
                            uint64_t limit_ns, const char *what)
{
    uint64_t began = kv_sim_now(c->sim);
    unsigned i;

    while ((i = dissenter(c, first, end, alive)) < end) {
        cr_assert(kv_sim_now(c->sim) - began < limit_ns,
                  "SEED=%llu: %s: after %u s node %u sees %u members alive, not %u",
                  (unsigned long long)c->seed, what, (unsigned)(limit_ns / S), i,
                  (unsigned)stats_of(c, i).members_alive, alive);
        kv_sim_run(c->sim, S / 10);
    }
    return kv_sim_now(c->sim) - began;
}

static kv *any(cluster *c)
{
    return c->db[kvt_rng_below(&c->rng, c->count)];
}

static void put_all(cluster *c, kv *db, const char *prefix)
{
    for (unsigned i = 0; i < KEYS; i++) {
        char key[32];
        size_t len = (size_t)snprintf(key, sizeof key, "%s%u", prefix, i);

        OK(kv_put(db ? db : any(c), key, len, key, len, NULL, NULL));
    }
}

static void get_all(kv *db, const char *prefix)
{
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < KEYS; i++) {
        char key[32];
        size_t len = (size_t)snprintf(key, sizeof key, "%s%u", prefix, i);

        OK(kv_get(db, key, len, NULL, &r));
        cr_assert(r.values->len == len && memcmp(r.values->data, key, len) == 0, "%s", key);
    }
    kv_result_free(&r);
}

/* Checks that each node would send its requests to each other one. */
static void check_reach(const cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        for (unsigned to = 0; to < c->count; to++)
            cr_assert(
                kvi_node_can_reach(c->db[i]->store->node, c->db[to]->store->node->cluster.self),
                "SEED=%llu: node %u does not use node %u, which is alive",
                (unsigned long long)c->seed, i, to);
}

static cluster *form(void)
{
    cluster *c = calloc(1, sizeof *c);
    unsigned early;

    cr_assert(c != NULL);
    c->count = (unsigned)kvt_env_u64("NODES", NODES_DEFAULT);
    c->seed = kvt_env_u64("SEED", 1);
    kvt_rng_init(&c->rng, c->seed);
    c->sim = kvt_sim_new(c->seed, c->count + 1, 0);
    early = c->count - c->count / 8;
    for (unsigned i = 0; i < early; i++)
        open_node(c, i);
    (void)await_alive(c, 0, early, early, FORM_S * S, "forming");
    /* This node hears of the last ones by gossip before it has stored a ring document with them. */
    kv_sim_disk_pause(c->sim, early - 1, 1);
    for (unsigned i = early; i < c->count; i++)
        open_node(c, i);
    kv_sim_run(c->sim, 3 * S);
    kv_sim_disk_pause(c->sim, early - 1, 0);
    (void)await_alive(c, 0, c->count, c->count, FORM_S * S, "forming");
    put_all(c, NULL, "first");
    check_reach(c);
    return c;
}

static void end(cluster *c)
{
    for (unsigned i = 0; i <= c->count; i++)
        if (c->db[i])
            OK(kv_close(c->db[i]));
    kv_sim_free(c->sim);
    free(c);
}

/* --- an idle node ----------------------------------------------------------------------------- */

static void tap(void *user, unsigned from, unsigned to, kvi_slice message)
{
    cluster *c = user;

    c->bytes[from] += message.len;
    c->talked[from][to] = c->talked[to][from] = true;
}

static void measure_idle(cluster *c)
{
    uint64_t bytes = 0, bytes_most = 0, heap = 0;
    unsigned peers = 0, peers_most = 0;

    kv_sim_run(c->sim, (20 + c->count / KVI_FEATURES_POLL_MEMBERS) * S); /* the voters' poll */
    kvi_sim_net_tap(&c->sim->net, tap, c);
    kv_sim_run(c->sim, IDLE_S * S);
    kvi_sim_net_tap(&c->sim->net, NULL, NULL);
    for (unsigned i = 0; i < c->count; i++) {
        unsigned own = 0;

        for (unsigned other = 0; other < c->count; other++)
            own += c->talked[i][other];
        peers += own;
        peers_most = own > peers_most ? own : peers_most;
        bytes += c->bytes[i] / IDLE_S;
        bytes_most = kvi_max_u64(bytes_most, c->bytes[i] / IDLE_S);
        heap += c->sim->machines[i].env.alloc.bytes;
    }
    fprintf(stderr,
            "large: SEED=%llu: an idle node of %u sends %u bytes/s (at most %u) to %u peers "
            "(at most %u), and has a heap of %u KiB\n",
            (unsigned long long)c->seed, c->count, (unsigned)(bytes / c->count),
            (unsigned)bytes_most, peers / c->count, peers_most, (unsigned)(heap / c->count >> 10));
    cr_assert(peers_most <= PEERS_MAX, "an idle node has %u peers", peers_most);
    cr_assert(bytes_most <= BYTES_MAX, "an idle node sends %u bytes/s", (unsigned)bytes_most);
}

/* --- failures --------------------------------------------------------------------------------- */

/* The simulated network reports no broken connection, so only probes can find the crash. */
static void crash_and_return(cluster *c)
{
    uint64_t slowest = 0, suspicions = stats_of(c, 0).suspicions;

    for (unsigned n = 0; n < CRASHES; n++) {
        unsigned i = SEED_NODES + (unsigned)kvt_rng_below(&c->rng, c->count - SEED_NODES);

        OK(kv_sim_crash(c->sim, i, KV_SIM_POWER_LOSS));
        c->db[i] = NULL;
        slowest =
            kvi_max_u64(slowest, await_alive(c, 0, c->count, c->count - 1, NOTICE_NS, "a crash"));
        if (n == 0)
            OK(kv_sim_move(c->sim, i, "elsewhere"));
        open_node(c, i);
        get_all(c->db[i], "first");
        (void)await_alive(c, 0, c->count, c->count, NOTICE_NS, "a return");
    }
    cr_assert_eq(stats_of(c, 0).suspicions - suspicions, CRASHES, "SEED=%llu: false suspicions",
                 (unsigned long long)c->seed);
    fprintf(stderr, "large: all nodes know of a crash after at most %u ms\n",
            (unsigned)(slowest / KVI_MS_NS));
}

static void cut_off_and_heal(cluster *c)
{
    unsigned rest = c->count - APART;

    for (unsigned in = rest; in < c->count; in++)
        for (unsigned out = 0; out < rest; out++) {
            kv_sim_cut(c->sim, in, out, 1);
            kv_sim_cut(c->sim, out, in, 1);
        }
    (void)await_alive(c, 0, rest, rest, 5 * NOTICE_NS, "the many");
    kv_sim_run(c->sim, 30 * S);
    kv_sim_heal(c->sim);
    (void)await_alive(c, 0, c->count, c->count, 60 * S, "healing");
}

static void set_a_clock(cluster *c)
{
    unsigned i = (unsigned)kvt_rng_below(&c->rng, c->count);

    kv_sim_clock_jump(c->sim, i, 60000);
    kv_sim_run(c->sim, 2 * S);
    cr_assert_geq(stats_of(c, i).clock_ahead_ms, 59000);
    kv_sim_clock_jump(c->sim, i, -60000);
    kv_sim_run(c->sim, 2 * S);
    cr_assert_eq(stats_of(c, i).clock_ahead_ms, 0);
}

/* --- requests that need distant members ------------------------------------------------------- */

static void use_strong_space(cluster *c)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *writer, *reader;

    policy.mode = KV_STRONG;
    OK(kv_space(any(c), "strong", &policy, &writer));
    put_all(c, writer, "strong");
    OK(kv_space(any(c), "strong", &policy, &reader));
    get_all(reader, "strong");
    OK(kv_close(writer));
    OK(kv_close(reader));
}

static void use_client(cluster *c)
{
    size_t members = 0;

    open_node(c, c->count);
    kv_sim_run(c->sim, 2 * S);
    put_all(c, c->db[c->count], "client");
    get_all(any(c), "client");
    OK(kv_members(c->db[c->count], NULL, &members));
    cr_assert_eq(members, c->count, "the client has become a member");
}

Test(large, idle_failing_and_serving)
{
    cluster *c = form();

    measure_idle(c);
    if (c->count > KVI_NEIGHBOURS_ALL_MAX) { /* smaller ones are only measured */
        crash_and_return(c);
        use_strong_space(c);
        use_client(c);
        set_a_clock(c);
        cut_off_and_heal(c);
    }
    end(c);
}
