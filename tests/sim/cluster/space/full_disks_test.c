/*
 * C9, full disks: what a write answers while any set of the nodes has no disk space.
 *
 * A seed draws the size of the cluster and the kind of keyspace. Then disks fill up one after the
 * other. Nodes and a client write with any w, and the test knows from the full nodes of each key
 * which answer is right. In the end all disks are full, and they get space again, or a node joins.
 * A second test has nodes miss writes, and return with disks that take no more.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include <stdio.h>

#include "api/store.h"
#include "engine/lsm/disk_space.h"
#include "sim/cluster/space/world.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define SEEDS      KVT_SCALED(6u)
#define WORTH      2u
#define OLD_KEYS   40u
#define WRITES     30u /* for each set of full disks */
#define LEN        300u
#define AT_ONCE_NS (200 * KVI_MS_NS)
#define JOIN_S     20u /* less than it takes the voters to abort a plan */
#define ABORT_S    50u
#define HOLDERS    (2 * KV_REPLICAS_MAX)

typedef struct world {
    c9_world c;
    bool full[C9_MACHINES];
    unsigned keys, deleted;
    unsigned uncertain; /* writes since the last disk has filled up */
} world;

static void set_full(world *w, unsigned machine, bool full)
{
    kvi_sim_fs *fs = w->c.sim->machines[machine].env.fs;
    kvi_lsm *lsm = w->c.db[machine]->store->lsm;
    kvi_sim_fs_faults faults = {0};

    kvi_lsm_disk_space_measure(lsm);
    faults.capacity = kvi_sim_fs_used(fs) + c9_stats(&w->c, machine).disk_reserve / 2;
    kvi_sim_fs_set_faults(fs, full ? &faults : NULL);
    if (full)
        kvi_lsm_disk_space_measure(lsm);
    w->full[machine] = full;
}

static kv_slice name_of(unsigned key, const char *suffix, char text[32])
{
    return (kv_slice){text, (size_t)snprintf(text, 32, "{%u}%s", key, suffix)};
}

/* The nodes that may hold a key. */
typedef struct holders {
    unsigned primaries, fallbacks; /* that have space */
    unsigned keepers;              /* that store a value */
} holders;

static holders holders_of(const world *w, kv_slice key)
{
    kv_replica replicas[HOLDERS];
    size_t count = HOLDERS;
    holders h = {0};

    for (size_t i = 0; i < count; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    cr_assert_eq(kv_explain(w->c.db[0], key.data, key.len, NULL, replicas, &count), KV_OK);
    for (size_t i = 0; i < count; i++) {
        bool has_space = !w->full[replicas[i].address[1] - '0'];

        h.primaries += has_space && replicas[i].role == KV_PRIMARY;
        h.fallbacks += has_space && replicas[i].role != KV_PRIMARY;
        h.keepers += replicas[i].answer == KV_OK && replicas[i].values > 0;
    }
    return h;
}

static int put_or_commit(world *w, unsigned key, const kv_op *op, bool as_batch)
{
    kv *db = w->c.db[c9_draw(&w->c, w->c.nodes + 1)];
    kv_slice value = c9_value(&w->c, LEN), name;
    char text[32];
    kv_batch *batch;
    int err;

    name = name_of(key, "", text);
    if (!as_batch)
        return kv_put(db, name.data, name.len, value.data, value.len, op, NULL);
    cr_assert_eq(kv_batch_new(db, &batch), KV_OK);
    cr_assert_eq(kv_batch_put(batch, name.data, name.len, value.data, value.len, NULL), KV_OK);
    name = name_of(key, "+", text);
    cr_assert_eq(kv_batch_put(batch, name.data, name.len, value.data, value.len, NULL), KV_OK);
    err = kv_batch_commit(batch, op, NULL);
    kv_batch_free(batch);
    return err;
}

/* A coordinator that has not yet failed to store a put on a full node may do so once. */
static void write_one(world *w)
{
    bool strong = w->c.policy.mode == KV_STRONG, possible;
    uint64_t begun_ns = kv_sim_now(w->c.sim), took_ns;
    unsigned key = w->keys++;
    kv_op op = KV_OP_INIT;
    char text[32], detail[KVI_ERROR_DETAIL_MAX];
    holders h;
    int err;

    op.w = strong ? 0 : (uint8_t)(1 + c9_draw(&w->c, 3));
    op.flags = !strong && c9_draw(&w->c, 3) == 0 ? KV_PRIMARIES_ONLY : 0;
    err = put_or_commit(w, key, &op, !strong && c9_draw(&w->c, 3) == 0);
    took_ns = kv_sim_now(w->c.sim) - begun_ns;
    (void)snprintf(detail, sizeof detail, "%s", err ? kv_error_detail() : "");
    h = holders_of(w, name_of(key, "", text));
    possible = h.primaries >= (strong ? 2u : op.w); /* reads would not ask a fallback replica */
    w->uncertain += err == KV_EUNCERTAIN;
    C9_REQUIRE(&w->c,
               possible ? err == KV_OK
                        : err == KV_ENOSPC || (err == KV_EUNCERTAIN && h.primaries > 0),
               "with w = %u, flags %u, and space on %u primaries and %u others, a write is %s: %s",
               op.w, op.flags, h.primaries, h.fallbacks, kv_strerror(err), detail);
    C9_REQUIRE(&w->c, strong || w->uncertain <= w->c.nodes, "%u writes are uncertain: %s",
               w->uncertain, detail);
    C9_REQUIRE(&w->c, took_ns <= AT_ONCE_NS || (strong && err == KV_EUNCERTAIN),
               "a write is %s only after %.3f s: %s", kv_strerror(err), (double)took_ns / 1e9,
               detail);
    C9_REQUIRE(&w->c, err != KV_ENOSPC || h.keepers == 0, "%u nodes store a refused write",
               h.keepers);
    C9_REQUIRE(&w->c, !err || strong || strstr(detail, "space") || strstr(detail, "full"),
               "the detail hides the cause: %s", detail);
}

/* Every other old key has two siblings, and only one of them is deleted. */
static void put_old_keys(world *w, kv_result contexts[OLD_KEYS])
{
    for (; w->keys < OLD_KEYS; w->keys++) {
        kv_result *first = &contexts[w->keys];
        kv_slice value = c9_value(&w->c, LEN);
        kv_op op = KV_OP_INIT;
        char text[32];
        kv_slice name = name_of(w->keys, "", text);

        *first = (kv_result)KV_RESULT_INIT;
        cr_assert_eq(kv_put(w->c.db[0], name.data, name.len, value.data, LEN, NULL, first), KV_OK);
        op.context = first->context;
        if (w->keys % 2 && w->c.policy.mode != KV_STRONG)
            cr_assert_eq(kv_put(w->c.db[0], name.data, name.len, value.data, LEN, &op, NULL),
                         KV_OK);
    }
    kv_sim_run(w->c.sim, C9_S);
}

static void delete_one(world *w, const kv_result contexts[OLD_KEYS])
{
    kv_op op = KV_OP_INIT;
    char text[32];
    kv_slice name = name_of(w->deleted, "", text);
    int err;

    op.context = w->deleted % 2 ? contexts[w->deleted].context : op.context;
    w->deleted++;
    err = kv_delete(w->c.db[c9_draw(&w->c, w->c.nodes + 1)], name.data, name.len, &op, NULL);
    C9_REQUIRE(&w->c, err == KV_OK, "a delete is %s: %s", kv_strerror(err), kv_error_detail());
}

static void await_join(world *w, unsigned seconds_max)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    for (unsigned seconds = 0; seconds < 5 || status.stage != KV_RING_SETTLED; seconds++) {
        C9_REQUIRE(&w->c, seconds < seconds_max, "a full cluster does not grow: %s", status.why);
        kv_sim_run(w->c.sim, C9_S);
        cr_assert_eq(kv_ring_progress(w->c.db[0], NULL, &status), KV_OK);
    }
    C9_REQUIRE(&w->c, c9_stats(&w->c, 0).members == w->c.nodes + 1, "%s", "no node has joined");
}

static void run(world *w, uint64_t seed)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_result contexts[OLD_KEYS];
    unsigned first;

    *w = (world){0};
    policy.mode = seed % 6 == 0 ? KV_STRONG : KV_AP;
    policy.conflict = seed % 2 ? KV_LAST_WRITE_WINS : policy.conflict;
    c9_begin(&w->c, seed, 3 + (unsigned)(seed / 2 % 3), &policy);
    put_old_keys(w, contexts);
    first = c9_draw(&w->c, w->c.nodes);
    for (unsigned i = 0; i < w->c.nodes; i++) {
        set_full(w, (first + i) % w->c.nodes, true);
        if (seed % 6 == 1 && i + 1 < w->c.nodes)
            continue; /* no coordinator learns of a full disk before all are full */
        w->uncertain = 0;
        for (unsigned k = 0; k < WRITES; k++)
            write_one(w);
        for (unsigned k = 0; k < OLD_KEYS / C9_NODES_MAX; k++)
            delete_one(w, contexts);
    }
    if (seed % 3 != 1) {
        c9_open(&w->c, w->c.nodes + 1);
        await_join(w, JOIN_S);
    }
    for (unsigned i = 0; i < w->c.nodes; i++)
        set_full(w, i, false);
    kv_sim_run(w->c.sim, 20 * KVI_MS_NS); /* an engine checks its disk at most so often */
    for (unsigned k = 0; k < WRITES; k++)
        write_one(w);
    for (unsigned i = 0; i < OLD_KEYS; i++)
        kv_result_free(&contexts[i]);
    c9_end(&w->c);
}

Test(c9_full, writes_get_the_true_answer_at_once)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static world w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(&w, seed);
}

/* --- nodes that return, and cannot store what they have missed -------------------------------- */

#define MISSED_KEYS 24u
#define NOTICE_NS   (15 * C9_S) /* until all know that a node has gone, or is back */

/* Puts the edition of a key, over all that a get finds. */
static void put_edition(world *w, unsigned key, uint8_t edition)
{
    kv *db = w->c.db[w->c.nodes];
    kv_result old = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    char text[32];
    kv_slice name = name_of(key, "", text);

    op.r = 1;
    if (edition > 1 && key % 2 && kv_get(db, name.data, name.len, &op, &old) == KV_OK)
        op.context = old.context;
    op.r = 0;
    C9_REQUIRE(&w->c, kv_put(db, name.data, name.len, &edition, 1, &op, NULL) == KV_OK, "put: %s",
               kv_error_detail());
    kv_result_free(&old);
}

/* Returns true if a get at this machine finds the edition. */
static bool finds(world *w, unsigned machine, unsigned key, uint8_t edition)
{
    kv_result result = KV_RESULT_INIT;
    char text[32];
    kv_slice name = name_of(key, "", text);
    int err = kv_get(w->c.db[machine], name.data, name.len, NULL, &result);
    bool found = false;

    C9_REQUIRE(&w->c, !err || err == KV_ENOTFOUND || result.count > 1, "get: %s",
               kv_error_detail());
    for (size_t i = 0; i < result.count; i++)
        found = found || *(const uint8_t *)result.values[i].data == edition;
    kv_result_free(&result);
    return found;
}

static unsigned count_entries(world *w, unsigned machine)
{
    kv_entry entry = KV_ENTRY_INIT;
    unsigned count = 0;
    kv_iter *it;
    int err;

    cr_assert_eq(kv_iter_open(w->c.db[machine], NULL, &it), KV_OK);
    while ((err = kv_iter_next(it, &entry)) == KV_OK)
        count++;
    C9_REQUIRE(&w->c, err == KV_ENOTFOUND, "scan: %s", kv_error_detail());
    kv_iter_close(it);
    return count;
}

static void break_disk(world *w, unsigned machine)
{
    kvi_sim_fs_faults faults = {.error_ppm[KVI_SIM_CALL_SYNC] = 1000000};

    kvi_sim_fs_set_faults(w->c.sim->machines[machine].env.fs, &faults);
    cr_assert_neq(kv_flush(w->c.db[machine]), KV_OK);
}

/* The first nodes are away or have failed disks, while the client puts. Odd keys are older. */
static void miss_writes(world *w, unsigned absent, bool fails)
{
    for (unsigned key = 1; key < MISSED_KEYS; key += 2)
        put_edition(w, key, 1);
    kv_sim_run(w->c.sim, C9_S);
    for (unsigned i = 0; i < absent; i++)
        fails ? break_disk(w, i) : c9_close(&w->c, i);
    kv_sim_run(w->c.sim, NOTICE_NS);
    for (unsigned key = 0; key < MISSED_KEYS; key++)
        put_edition(w, key, 2);
    for (unsigned i = 0; i < absent && !fails; i++) {
        c9_open(&w->c, i);
        set_full(w, i, true);
    }
    kv_sim_run(w->c.sim, NOTICE_NS);
}

static void return_full(world *w, uint64_t seed)
{
    unsigned absent = seed % 3 == 1 ? 3 : 2;
    kv_policy policy = KV_POLICY_INIT;
    bool fails = seed % 3 == 0;

    *w = (world){0};
    policy.conflict = seed % 2 ? KV_LAST_WRITE_WINS : policy.conflict;
    c9_begin(&w->c, seed, C9_NODES_MAX, &policy);
    miss_writes(w, absent, fails);
    c9_close(&w->c, w->c.nodes); /* no node knows the features of a new client */
    c9_open(&w->c, w->c.nodes);
    for (unsigned m = w->c.nodes + 1; m-- > 0;) {
        for (unsigned key = 0; key < MISSED_KEYS; key++)
            C9_REQUIRE(&w->c, finds(w, m, key, 2), "a get of key %u at machine %u misses a put",
                       key, m);
        C9_REQUIRE(&w->c, absent == 3 || count_entries(w, m) == MISSED_KEYS,
                   "a scan at machine %u misses a put", m);
    }
    for (unsigned i = 0; i < absent && fails; i++) {
        (void)kv_close(w->c.db[i]);
        w->c.db[i] = NULL;
    }
    c9_end(&w->c);
}

Test(c9_full, reads_find_the_writes_that_primaries_cannot_store)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(10, 3);
    static world w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        return_full(&w, seed);
}

/* --- joins ------------------------------------------------------------------------------------ */

/* With zones, the usual join gives old nodes many replicas. late: the disks fill up when that plan
 * has just begun. */
static void join_zones(bool late)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_result contexts[OLD_KEYS];
    static world w;
    uint64_t epoch;

    w = (world){0};
    c9_begin_zoned(&w.c, kvt_env_u64("SEED", 1), 5, 3, &policy);
    put_old_keys(&w, contexts);
    for (unsigned k = 0; k < 4 * WRITES; k++)
        write_one(&w);
    epoch = c9_stats(&w.c, 0).ring_epoch;
    c9_open(&w.c, w.c.nodes + 1);
    while (late && c9_stats(&w.c, 0).ring_epoch < epoch + 2)
        kv_sim_run(w.c.sim, KVI_MS_NS / 10);
    for (unsigned i = 0; i < w.c.nodes; i++)
        set_full(&w, i, true);
    await_join(&w, JOIN_S + (late ? ABORT_S : 0));
    for (unsigned key = 0; key < w.keys; key++) {
        char text[32];

        C9_REQUIRE(&w.c, holders_of(&w, name_of(key, "", text)).keepers >= 3,
                   "key %u has lost a replica", key);
    }
    for (unsigned i = 0; i < OLD_KEYS; i++)
        kv_result_free(&contexts[i]);
    c9_end(&w.c);
}

Test(c9_full, a_join_spares_full_nodes)
{
    join_zones(false);
}

Test(c9_full, a_join_begins_again_if_old_nodes_fill_up)
{
    join_zones(true);
}
