/*
 * Hostile peers: a cluster with data, and no requests in progress, receives forged messages
 * (hostile/lies.h). Nothing changes. A digest of the cluster state of all nodes and of every byte
 * of their stores is the same before and after, and the cluster still works.
 *
 * SEED: the first seed. SEEDS / 10 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/identity/watermarks.h"
#include "cluster/node/node.h"
#include "sim/cluster/hostile/lies.h"
#include "sim/cluster/watches/watcher.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "system/base/hash.h"

#define SEEDS   KVT_SCALED(20u)
#define WORTH   10u /* costs as much as ten seeds of the cluster swarm (sim/scale.h) */
#define WRITES  40u
#define LIES    200u
#define LIES_NS (2 * SWARM_S)
#define CALM_NS (4 * SWARM_S + 2 * KVI_WATERMARKS_SAVE_NS)

typedef struct fixture {
    swarm_plan plan;
    swarm_cluster cluster;
    hostile_liar liar;
    kvt_watcher watcher; /* of the keys "w00" and "w01" */
} fixture;

static uint64_t digest_of(const fixture *w)
{
    uint64_t digest = 0;

    for (unsigned i = 0; i < w->plan.machines; i++) {
        const kvi_api_store *s = w->cluster.machines[i].db->store;

        digest = kvi_mix64(digest ^ kvi_node_digest(s->node)) + hostile_digest_of_engine(s->lsm);
    }
    return digest;
}

static void write_some(fixture *w)
{
    kv_op blindly = KV_OP_INIT;

    blindly.flags = KV_OVERWRITE;
    for (unsigned i = 0; i < WRITES; i++) {
        const char *key = swarm_key_name(i % SWARM_KEYS);
        kv *db = w->cluster.machines[i % w->plan.machines].db;
        int err = i % 7 == 6 ? kv_delete(db, key, strlen(key), NULL, NULL)
                             : kv_put(db, key, strlen(key), &i, sizeof i, &blindly, NULL);

        cr_assert_eq(err, KV_OK, "SEED=%llu: write %u: %s", (unsigned long long)w->plan.seed, i,
                     kv_error_detail());
    }
}

/** Puts calls on other nodes among the messages that the liar intercepts. */
static void call_nodes(fixture *w)
{
    kv_health health = KV_HEALTH_INIT;

    for (unsigned i = 0; i < w->plan.machines; i++) {
        kv *db = w->cluster.machines[i].db;
        uint64_t next =
            kvi_node_id(w->cluster.machines[(i + 1) % w->plan.machines].db->store->node);

        cr_assert(kv_cluster_health(db, NULL, &health, NULL, NULL) == KV_OK &&
                      kv_node_repair(db, next, NULL, NULL) == KV_OK &&
                      kv_node_verify(db, next, NULL, NULL) == KV_OK &&
                      kv_node_compact(db, next, NULL, NULL) == KV_OK &&
                      kv_node_checkpoint(db, next, "copy", NULL) == KV_ENOTSUP,
                  "SEED=%llu: %s", (unsigned long long)w->plan.seed, kv_error_detail());
    }
}

/** Puts the messages of a stream among those that the liar intercepts. The watch must go on. */
static void change_watched(fixture *w, const char *value)
{
    unsigned key;

    cr_assert_eq(kv_put(w->cluster.machines[1].db, "w00", 3, value, strlen(value), NULL, NULL),
                 KV_OK, "SEED=%llu: %s", (unsigned long long)w->plan.seed, kv_error_detail());
    kv_sim_run(w->cluster.sim, SWARM_S);
    cr_assert(kvt_watcher_compare(&w->watcher, &key) == KV_OK && !w->watcher.why[0],
              "SEED=%llu: the watch is wrong: %s", (unsigned long long)w->plan.seed,
              w->watcher.why);
}

static void lie_and_compare(fixture *w)
{
    uint64_t before, after;

    kv_sim_run(w->cluster.sim, CALM_NS);
    before = digest_of(w);
    kv_sim_run(w->cluster.sim, LIES_NS);
    after = digest_of(w);
    cr_assert_eq(after, before, "SEED=%llu: a quiet cluster changes by itself",
                 (unsigned long long)w->plan.seed);
    for (unsigned i = 0; i < LIES; i++) {
        hostile_liar_tell(&w->liar);
        kv_sim_run(w->cluster.sim, LIES_NS / LIES);
        if (i % 20 == 0 || i + 1 == LIES) {
            after = digest_of(w);
            cr_assert_eq(after, before, "SEED=%llu: the state has changed by lie %u",
                         (unsigned long long)w->plan.seed, i);
        }
    }
    kv_sim_run(w->cluster.sim, CALM_NS);
    after = digest_of(w);
    cr_assert_eq(after, before, "SEED=%llu: the state has changed",
                 (unsigned long long)w->plan.seed);
}

static void run_seed(uint64_t seed, uint64_t *sent)
{
    fixture *w = calloc(1, sizeof *w);
    uint64_t hints;

    cr_assert_not_null(w);
    swarm_plan_draw(&w->plan, seed);
    w->plan.machines = 3 + (unsigned)(seed % 3);
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    hostile_liar_init(&w->liar, &w->cluster, seed);
    kvi_sim_net_tap(&w->cluster.sim->net, hostile_liar_tap, &w->liar);
    cr_assert(swarm_cluster_form(&w->cluster), "%s", w->cluster.why);
    /* The replay of a write for a fallback replica rightly makes it store a hint again. */
    for (unsigned ms = 0; !swarm_cluster_quiet(&w->cluster, &hints); ms++) {
        cr_assert_lt(ms, 10000, "SEED=%llu: the members do not meet", (unsigned long long)seed);
        kv_sim_run(w->cluster.sim, SWARM_MS);
    }
    write_some(w);
    call_nodes(w);
    w->watcher = (kvt_watcher){.prefix = "w", .count = 2};
    kvt_watcher_open(&w->watcher, w->cluster.machines[0].db);
    kv_sim_run(w->cluster.sim, 100 * SWARM_MS);
    change_watched(w, "before");
    lie_and_compare(w);
    change_watched(w, "after");
    kvt_watcher_close(&w->watcher);
    cr_assert(swarm_cluster_quiet(&w->cluster, &hints) && hints == 0,
              "SEED=%llu: the members do not take each other for alive", (unsigned long long)seed);
    write_some(w);
    for (unsigned i = 0; i < HOSTILE_LIES; i++)
        sent[i] += w->liar.sent[i];
    swarm_cluster_deinit(&w->cluster);
    hostile_liar_deinit(&w->liar);
    free(w);
}

Test(hostile_peers, hostile)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    uint64_t sent[HOSTILE_LIES] = {0};

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_seed(seed, sent);
    fprintf(stderr, "hostile_peers: %llu seeds, lies by kind:", (unsigned long long)seeds);
    for (unsigned i = 0; i < HOSTILE_LIES; i++)
        fprintf(stderr, " %llu", (unsigned long long)sent[i]);
    fprintf(stderr, "\n");
}
