/*
 * A cluster of 64 nodes that all have data. It forms, loses nodes and a part of its network while
 * it serves, and converges again. (For membership alone, gossip_test.c runs 1,000 nodes.)
 *
 * SEED: the first seed. SEEDS / 2,000 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "system/base/error.h"

#define NODES    64u
#define KEYS     KVT_SCALED(1000u)
#define DOWN     4u  /* nodes that lose power */
#define APART    8u  /* nodes that a network partition separates */
#define SETTLE_S 60u /* longest time until replicas are equal again */
#define WORTH    2000u
#define S        KVI_SECOND_NS

typedef struct cluster {
    kv_sim *sim;
    kv *db[NODES];
    kvt_rng rng;
    unsigned reach;         /* clients use the first `reach` nodes */
    unsigned version[KEYS]; /* the last acknowledged one */
} cluster;

static void open_node(cluster *c, unsigned i)
{
    /* Separated nodes do not see the values that they replace. */
    const kv_policy policy = {.size = sizeof policy, .conflict = KV_LAST_WRITE_WINS};
    const kvt_setup setup = {.seeds = 2,
                             .creator_asks = true,
                             .policy = &policy,
                             .options = {.memory = 4u << 20, .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(c->sim, setup, i, &c->db[i]));
}

static uint32_t members(kv *db)
{
    size_t count = 0;

    return kv_members(db, NULL, &count) == KV_OK ? (uint32_t)count : 0;
}

static void form(cluster *c, uint64_t seed)
{
    memset(c, 0, sizeof *c);
    kvt_rng_init(&c->rng, seed);
    c->reach = NODES;
    c->sim = kvt_sim_new(seed, NODES, 0);
    for (unsigned i = 0; i < NODES; i++)
        open_node(c, i);
    for (unsigned s = 0; s < SETTLE_S && members(c->db[NODES - 1]) < NODES; s++)
        kv_sim_run(c->sim, S);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(members(c->db[i]), NODES, "node %u knows of %u", i, members(c->db[i]));
}

/* Returns a random running node on the clients' side. */
static kv *any(cluster *c)
{
    unsigned i;

    do
        i = (unsigned)kvt_rng_below(&c->rng, c->reach);
    while (!c->db[i]);
    return c->db[i];
}

/* After a failed write it is unknown whether the key was written, so the key is written again. */
static void write_all(cluster *c, unsigned version)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE;
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16], value[16];
        int err = KV_EUNCERTAIN;

        (void)snprintf(key, sizeof key, "key%u", i);
        (void)snprintf(value, sizeof value, "%u", version);
        for (unsigned tries = 0; err && tries < 10; tries++)
            err = kv_put(any(c), key, strlen(key), value, strlen(value), &op, NULL);
        cr_assert_eq(err, KV_OK, "%s: %s", key, kv_error_detail());
        c->version[i] = version;
    }
}

static void read_all(cluster *c)
{
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < KEYS; i++) {
        char key[16], value[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        (void)snprintf(value, sizeof value, "%u", c->version[i]);
        OK(kv_get(any(c), key, strlen(key), NULL, &r));
        cr_assert(r.count == 1 && r.values->len == strlen(value) &&
                      memcmp(r.values->data, value, r.values->len) == 0,
                  "%s: %u values, the first one \"%.*s\" for \"%s\"", key, (unsigned)r.count,
                  (int)r.values->len, (const char *)r.values->data, value);
    }
    kv_result_free(&r);
}

/* Returns whether all primaries of the key have the same version. */
static bool agree(cluster *c, unsigned i)
{
    kv_replica replicas[16];
    size_t count = sizeof replicas / sizeof *replicas;
    uint64_t version = 0;
    char key[16];

    for (size_t k = 0; k < count; k++)
        replicas[k] = (kv_replica)KV_REPLICA_INIT;
    (void)snprintf(key, sizeof key, "key%u", i);
    if (kv_explain(any(c), key, strlen(key), NULL, replicas, &count) != KV_OK)
        return false;
    for (size_t k = 0; k < count; k++) {
        if (replicas[k].role != KV_PRIMARY)
            continue;
        if (replicas[k].answer != KV_OK || (version && replicas[k].version != version))
            return false;
        version = replicas[k].version;
    }
    return version != 0;
}

static void expect_agreement(cluster *c, uint64_t seed)
{
    unsigned i = 0;

    for (unsigned s = 0; s < SETTLE_S && i < KEYS; s++) {
        while (i < KEYS && agree(c, i))
            i++;
        if (i < KEYS)
            kv_sim_run(c->sim, S);
    }
    cr_assert_eq(i, KEYS, "SEED=%llu: key%u differs after %u s", (unsigned long long)seed, i,
                 SETTLE_S);
}

static void cut_some_off(cluster *c)
{
    for (unsigned in = NODES - APART; in < NODES; in++)
        kvt_cut_off(c->sim, in, NODES - APART);
}

static void run(uint64_t seed)
{
    static cluster c;

    form(&c, seed);
    write_all(&c, 1);
    for (unsigned i = 2; i < 2 + DOWN; i++) {
        OK(kv_sim_crash(c.sim, i, KV_SIM_POWER_LOSS));
        c.db[i] = NULL;
    }
    write_all(&c, 2);
    read_all(&c);
    for (unsigned i = 2; i < 2 + DOWN; i++)
        open_node(&c, i);
    cut_some_off(&c);
    c.reach = NODES - APART;
    write_all(&c, 3);
    read_all(&c);
    c.reach = NODES;
    kv_sim_heal(c.sim);
    expect_agreement(&c, seed);
    read_all(&c);
    fprintf(stderr, "size: SEED=%llu: %u nodes, %u keys, %llu s, %llu events\n",
            (unsigned long long)seed, NODES, KEYS, (unsigned long long)(kv_sim_now(c.sim) / S),
            (unsigned long long)kv_sim_events(c.sim));
    kvt_sim_end(c.sim, c.db, NODES);
}

Test(size, sixty_four_nodes_with_data)
{
    kvt_each_seed(WORTH, 1, run);
}
