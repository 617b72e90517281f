/*
 * Split brain: a network partition divides a cluster into two halves that both continue, and the
 * ring changes in one of them. After the partition the cluster recovers without any action: one
 * ring, all nodes alive, equal replicas, and for every key the writes of both halves.
 *
 * SEED: the first seed. SEEDS / 24 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/node.h"
#include "sim/cluster/equal_replicas.h"
#include "sim/scale.h"

#define SEEDS     KVT_SCALED(6u)
#define WORTH     24u
#define KEYS      150u
#define SPLIT_NS  (20 * SWARM_S) /* long enough for each half to declare the other dead */
#define HEAL_STEP (5 * SWARM_S)
#define HEAL_MAX  24u /* maximum number of steps until the cluster has recovered */

typedef struct fixture {
    swarm_plan plan;
    swarm_cluster cluster;
    kvt_rng rng;
    uint32_t side; /* bit set of the machines on side 1 */
} fixture;

static unsigned side_of(const fixture *w, unsigned machine)
{
    return w->side >> machine & 1;
}

static unsigned machines_of(const fixture *w, unsigned side)
{
    unsigned count = 0;

    for (unsigned i = 0; i < w->plan.machines; i++)
        count += side_of(w, i) == side;
    return count;
}

/* Returns a random machine of the side. */
static unsigned draw(fixture *w, unsigned side)
{
    unsigned machine;

    do
        machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    while (side_of(w, machine) != side);
    return machine;
}

static void begin(fixture *w, uint64_t seed)
{
    memset(w, 0, sizeof *w);
    swarm_plan_draw(&w->plan, seed);
    w->plan.machines = 5 + (unsigned)(seed % 3);
    w->plan.n = 3;
    w->plan.durability = KV_DISK;
    w->plan.lww = w->plan.large = false;
    kvt_rng_init(&w->rng, seed ^ 0x5b);
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    cr_assert(swarm_cluster_form(&w->cluster), "%s", w->cluster.why);
    while (machines_of(w, 1) < w->plan.machines / 2)
        w->side |= 1u << kvt_rng_below(&w->rng, w->plan.machines);
}

static void put_all(fixture *w, const char *what, unsigned side, bool anywhere)
{
    for (unsigned i = 0; i < KEYS; i++) {
        unsigned machine = draw(w, anywhere ? i % 2 : side);
        char key[16], value[32];
        int err;

        (void)snprintf(key, sizeof key, "key%u", i);
        (void)snprintf(value, sizeof value, "%s %u", what, i);
        err = kv_put(w->cluster.machines[machine].db, key, strlen(key), value, strlen(value), NULL,
                     NULL);
        cr_assert_eq(err, KV_OK, "SEED=%llu: %s at machine %u: %s",
                     (unsigned long long)w->plan.seed, value, machine, kv_error_detail());
    }
}

static void split(fixture *w)
{
    for (unsigned a = 0; a < w->plan.machines; a++)
        for (unsigned b = 0; b < w->plan.machines; b++)
            if (side_of(w, a) != side_of(w, b))
                kv_sim_cut(w->cluster.sim, a, b, 1);
    kv_sim_run(w->cluster.sim, SPLIT_NS);
}

/* Returns the side that has a majority of the voters, and so can change the ring. */
static unsigned deciding_side(const fixture *w)
{
    const kvi_ring *ring = swarm_cluster_ring(&w->cluster);
    uint32_t count;
    unsigned there = 0;

    (void)kvi_ring_voters(ring, &count);
    for (unsigned i = 0; i < w->plan.machines; i++)
        there += side_of(w, i) && kvi_ring_is_voter(ring, w->cluster.machines[i].node);
    return there > count / 2;
}

static int add_space(fixture *w, unsigned machine, const char *name)
{
    kv *space;
    int err = kv_space(w->cluster.machines[machine].db, name, NULL, &space);

    return err ? err : kv_close(space);
}

static bool has_value(const kv_result *r, const char *what, unsigned i)
{
    char value[32];

    (void)snprintf(value, sizeof value, "%s %u", what, i);
    for (uint32_t k = 0; k < r->count; k++)
        if (r->values[k].len == strlen(value) &&
            memcmp(r->values[k].data, value, strlen(value)) == 0)
            return true;
    return false;
}

static void check_all(fixture *w)
{
    for (unsigned i = 0; i < KEYS; i++) {
        kv_result r = KV_RESULT_INIT;
        char key[16];
        int err;

        (void)snprintf(key, sizeof key, "key%u", i);
        err = kv_get(w->cluster.machines[i % w->plan.machines].db, key, strlen(key), NULL, &r);
        cr_assert_eq(err, KV_ESIBLINGS, "SEED=%llu: %s: %s", (unsigned long long)w->plan.seed, key,
                     kv_strerror(err));
        cr_assert(has_value(&r, "one", i) && has_value(&r, "other", i),
                  "SEED=%llu: %s lacks what a half has written", (unsigned long long)w->plan.seed,
                  key);
        kv_result_free(&r);
    }
}

static bool one_ring(const fixture *w)
{
    uint64_t epoch = kvi_ring_epoch(swarm_cluster_ring(&w->cluster));

    for (unsigned i = 0; i < w->plan.machines; i++)
        if (kvi_ring_epoch(kvi_node_ring(w->cluster.machines[i].db->store->node)) != epoch)
            return false;
    return true;
}

static void heal(fixture *w)
{
    char why[256] = "";
    unsigned steps = 0;

    kv_sim_heal(w->cluster.sim);
    do
        kv_sim_run(w->cluster.sim, HEAL_STEP);
    while (++steps < HEAL_MAX &&
           !(one_ring(w) && replicas_are_equal(&w->cluster, why, sizeof why)));
    cr_assert(one_ring(w), "SEED=%llu: two rings", (unsigned long long)w->plan.seed);
    cr_assert_lt(steps, HEAL_MAX, "SEED=%llu: %s", (unsigned long long)w->plan.seed, why);
}

static void run_seed(uint64_t seed)
{
    static fixture w;
    unsigned decides;

    begin(&w, seed);
    put_all(&w, "both", 0, true);
    kv_sim_run(w.cluster.sim, SWARM_S);
    split(&w);
    decides = deciding_side(&w);
    put_all(&w, "one", 0, false);
    put_all(&w, "other", 1, false);
    cr_assert_eq(add_space(&w, draw(&w, decides), "new"), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(add_space(&w, draw(&w, !decides), "newer"), KV_EUNAVAILABLE);
    heal(&w);
    check_all(&w);
    for (unsigned i = 0; i < w.plan.machines; i++)
        cr_assert_eq(add_space(&w, i, "new"), KV_OK, "%s", kv_error_detail());
    swarm_cluster_deinit(&w.cluster);
}

Test(halves, heal_by_themselves)
{
    kvt_each_seed(WORTH, SEEDS, run_seed);
}
