/*
 * Convergence: replicas that differ, and whose hints are lost, are equal three rounds of
 * anti-entropy after the faults have ended, without any reads; or at once after kv_repair().
 * Every fourth seed also writes long keys. A request that contains such a key exceeds the link's
 * window, so its sender must split it into fragments.
 *
 * SEED: the first seed. SEEDS / 24 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/antientropy/exchange.h"
#include "engine/lsm/keyspace.h"
#include "sim/cluster/equal_replicas.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "system/base/hash.h"

#define SEEDS KVT_SCALED(8u)
#define WORTH 24u
#define KEYS  400u

#define KEY_MAX 40000u

#define OUTAGES 6u
#define OPS     250u /* in each round */

typedef struct fixture {
    swarm_plan plan;
    swarm_cluster cluster;
    kvt_rng rng;
    bool long_keys;
    unsigned failed; /* number of failed requests */
} fixture;

static void write_one(fixture *w)
{
    unsigned machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    kv *db = w->cluster.machines[machine].db;
    kv_op op = KV_OP_INIT;
    static char key[KEY_MAX];
    char value[64];
    unsigned number;
    size_t len;

    if (!db)
        return;
    /* Some keys share a token. */
    number = (unsigned)kvt_rng_below(&w->rng, KEYS);
    memset(key, 0, 32);
    len = (size_t)snprintf(key, 32, kvt_rng_below(&w->rng, 4) ? "key%u" : "{one}%u", number);
    if (w->long_keys && number % 10 == 0)
        len += (size_t)number * (KEY_MAX / KEYS);
    (void)snprintf(value, sizeof value, "%llx", (unsigned long long)kvt_rng_next(&w->rng));
    op.flags = KV_OVERWRITE | KV_PRIMARIES_ONLY;
    op.w = 1;
    op.timeout_ms = 100;
    if (kvt_rng_below(&w->rng, 8))
        w->failed += kv_put(db, key, len, value, strlen(value), &op, NULL) != KV_OK;
    else
        w->failed += kv_delete(db, key, len, &op, NULL) != KV_OK;
}

/* --- lost hints ------------------------------------------------------------------------------- */

typedef struct deletion {
    kvi_lsm_waiter waiter;
    bool done;
    int err;
} deletion;

static void deleted(kvi_lsm_waiter *waiter, int err)
{
    deletion *d = KVI_CONTAINER_OF(waiter, deletion, waiter);

    d->done = true;
    d->err = err;
}

static void delete_key(fixture *w, kvi_lsm *lsm, kvi_slice key)
{
    deletion d = {.err = KVI_AGAIN};

    while (d.err == KVI_AGAIN) {
        kvi_lsm_op gone = {.kind = KVI_KIND_DELETE, .key = key};
        kvi_lsm_write write = {.ops = &gone, .count = 1, .waiter = &d.waiter};

        d = (deletion){.waiter = {.wake = deleted}};
        kvi_list_init(&d.waiter.link);
        d.err = kvi_lsm_write_ops(lsm, &write);
        while (d.err == KVI_PENDING && !d.done)
            kv_sim_run(w->cluster.sim, SWARM_MS);
    }
    cr_assert_eq(d.err, KV_OK);
}

/* Deletes the hints of one machine directly in its engine. Then restarts it, so that it counts
 * none. */
static void lose_hints(fixture *w, unsigned machine)
{
    kvi_lsm *lsm = w->cluster.machines[machine].db->store->lsm;
    uint8_t from = KVI_KEYSPACE_HINTS, to = KVI_KEYSPACE_HINTS + 1;
    kvi_lsm_bounds hints = {{&from, 1}, {&to, 1}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    kvi_buf key;

    kvi_buf_init(&key, &w->cluster.mem);
    cr_assert_eq(kvi_lsm_iter_open(lsm, &hints, KVI_LSM_SEQ_LATEST, &it), KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        cr_assert_eq(kvi_buf_set(&key, e.key.data, e.key.len), KV_OK);
        delete_key(w, lsm, kvi_buf_slice(&key));
    }
    kvi_lsm_iter_close(it);
    kvi_buf_deinit(&key);
    swarm_cluster_kill(&w->cluster, machine, true);
    cr_assert(swarm_cluster_open(&w->cluster, machine), "%s", w->cluster.why);
}

/* Makes one machine miss some writes. */
static void differ(fixture *w, unsigned ops)
{
    unsigned machine = 1 + (unsigned)kvt_rng_below(&w->rng, w->plan.machines - 1);

    kvt_cut_off(w->cluster.sim, machine, w->plan.machines);
    for (unsigned i = 0; i < ops; i++)
        write_one(w);
    for (unsigned k = 0; k < w->plan.machines; k++)
        lose_hints(w, k);
    kv_sim_heal(w->cluster.sim);
}

static void begin(fixture *w, uint64_t seed)
{
    memset(w, 0, sizeof *w);
    swarm_plan_draw(&w->plan, seed);
    w->plan.durability = KV_DISK;
    w->long_keys = seed % 4 == 3;
    kvt_rng_init(&w->rng, seed ^ 0xc4);
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    cr_assert(swarm_cluster_form(&w->cluster), "%s", w->cluster.why);
    write_one(w);
    kv_sim_run(w->cluster.sim, SWARM_S);
    for (unsigned i = 0; i < OUTAGES; i++)
        differ(w, OPS);
}

static void restart(fixture *w)
{
    unsigned machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);

    swarm_cluster_kill(&w->cluster, machine, kvt_rng_below(&w->rng, 2));
    cr_assert(swarm_cluster_open(&w->cluster, machine), "%s", w->cluster.why);
}

static void print(const char *what, uint64_t seed, const fixture *w, unsigned before)
{
    fprintf(stderr,
            "convergence: SEED=%llu: %s: %u machines, n %u, %u differences, %u requests failed\n",
            (unsigned long long)seed, what, w->plan.machines, w->plan.n, before, w->failed);
}

Test(convergence, replicas_converge_by_themselves)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static fixture w;
    char why[256];

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        unsigned before;

        begin(&w, seed);
        /* Anti-entropy mends the earlier outages, and the last one may have met no write. */
        for (unsigned i = 0; i < OUTAGES && replicas_count_differences(&w.cluster) == 0; i++)
            differ(&w, OPS);
        before = replicas_count_differences(&w.cluster);
        cr_assert_gt(before, 0, "SEED=%llu: nothing to mend", (unsigned long long)seed);
        if (seed % 2)
            restart(&w);
        kv_sim_run(w.cluster.sim, REPAIR_ROUNDS_NS);
        print("by itself", seed, &w, before);
        cr_assert(replicas_are_equal(&w.cluster, why, sizeof why), "SEED=%llu: %s",
                  (unsigned long long)seed, why);
        swarm_cluster_deinit(&w.cluster);
    }
}

/* Retries, because some node may still be declared dead, or be building its Merkle trees. */
static int repair(fixture *w, unsigned machine, kv_repair_report *report)
{
    int err = KV_EUNAVAILABLE;

    for (unsigned tries = 0; tries < 10 && err == KV_EUNAVAILABLE; tries++) {
        err = kv_repair(w->cluster.machines[machine].db, NULL, report);
        if (err)
            kv_sim_run(w->cluster.sim, SWARM_S / 2);
    }
    return err;
}

/* Repairs each node in turn. Later repairs also complete the earlier ones. */
Test(convergence, requested_repair_converges_at_once)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    uint64_t repaired = 0;
    static fixture w;
    char why[256];

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;
        unsigned before;

        begin(&w, seed);
        kv_sim_run(w.cluster.sim, REPAIR_ROUNDS_NS);
        differ(&w, 20); /* too short for any node to be declared dead */
        /* In so short an outage, all writes that need the machine may have timed out. */
        for (unsigned i = 0; i < OUTAGES && replicas_count_differences(&w.cluster) == 0; i++)
            differ(&w, OPS);
        before = replicas_count_differences(&w.cluster);
        for (unsigned i = 0; i < w.plan.machines; i++) {
            int err = repair(&w, i, &report);

            cr_assert_eq(err, KV_OK, "SEED=%llu: machine %u: %s", (unsigned long long)seed, i,
                         kv_error_detail());
            cr_assert(report.nodes > 0 && report.nodes_compared == report.nodes);
            repaired += report.keys_received + report.keys_sent;
        }
        print("by repair", seed, &w, before);
        cr_assert_eq(replicas_count_differences(&w.cluster), 0, "SEED=%llu",
                     (unsigned long long)seed);
        kv_sim_run(w.cluster.sim, SWARM_S); /* delivers hints that are no longer needed */
        cr_assert(replicas_are_equal(&w.cluster, why, sizeof why), "SEED=%llu: %s",
                  (unsigned long long)seed, why);
        cr_assert_eq(kv_repair(w.cluster.machines[0].db, NULL, &report), KV_OK);
        cr_assert(report.keys_compared == 0 && report.keys_different == 0);
        swarm_cluster_deinit(&w.cluster);
    }
    cr_assert_gt(repaired, 0);
}
