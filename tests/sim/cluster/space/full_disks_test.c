/*
 * Full disks: what a write answers while any set of the nodes has no disk space.
 *
 * A seed draws the size of the cluster and the kind of keyspace. Then disks fill up one after the
 * other. Nodes and a client write with any w, and the test knows from the full nodes of each key
 * which answer is right. In the end all disks are full, and they get space again, or a node joins.
 * A second test has nodes miss writes, and return with disks that take no more. Gets must find
 * these writes, and iterators and dumps must return what the gets do.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "engine/lsm/disk_space.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/space/space_cluster.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/tags.h"

#define SEEDS      KVT_SCALED(6u)
#define WORTH      2u
#define OLD_KEYS   40u
#define WRITES     30u /* for each set of full disks */
#define LEN        300u
#define AT_ONCE_NS (200 * KVI_MS_NS)
#define JOIN_S     20u /* less than it takes the voters to abort a plan */
#define ABORT_S    50u
#define HOLDERS    (2 * KV_REPLICAS_MAX)

typedef struct fixture {
    space_cluster c;
    bool full[SPACE_MACHINES];
    unsigned keys, deleted;
    unsigned uncertain; /* writes since the last disk has filled up */
    bool crippled;      /* two disks have failed, and a node is away: one copy of a write must do */
} fixture;

static void set_full(fixture *w, unsigned machine, bool full)
{
    kvi_sim_fs *fs = w->c.sim->machines[machine].env.fs;
    kvi_lsm *lsm = w->c.db[machine]->store->lsm;
    kvi_sim_fs_faults faults = {0};

    kvi_lsm_disk_space_measure(lsm);
    faults.capacity = kvi_sim_fs_used(fs) + space_stats(&w->c, machine).disk_reserve / 2;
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

static holders holders_of(const fixture *w, kv_slice key)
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

static int put_or_commit(fixture *w, unsigned key, const kv_op *op, bool as_batch)
{
    kv *db = w->c.db[space_draw(&w->c, w->c.nodes + 1)];
    kv_slice value = space_value(&w->c, LEN), name;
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

/* An origin that has not yet failed to store a put on a full node may do so once. */
static void write_one(fixture *w)
{
    bool strong = w->c.policy.mode == KV_STRONG, possible;
    uint64_t begun_ns = kv_sim_now(w->c.sim), took_ns;
    unsigned key = w->keys++, able;
    kv_op op = KV_OP_INIT;
    char text[32], detail[KVI_ERROR_DETAIL_MAX];
    holders h;
    int err;

    op.w = strong ? 0 : (uint8_t)(1 + space_draw(&w->c, 3));
    op.flags = !strong && space_draw(&w->c, 3) == 0 ? KV_PRIMARIES_ONLY : 0;
    err = put_or_commit(w, key, &op, !strong && space_draw(&w->c, 3) == 0);
    took_ns = kv_sim_now(w->c.sim) - begun_ns;
    (void)snprintf(detail, sizeof detail, "%s", err ? kv_error_detail() : "");
    h = holders_of(w, name_of(key, "", text));
    able = h.primaries + (strong || op.flags & KV_PRIMARIES_ONLY ? 0 : h.fallbacks);
    possible = able >= (strong ? 2u : op.w);
    w->uncertain += err == KV_EUNCERTAIN;
    SPACE_REQUIRE(
        &w->c, possible ? err == KV_OK : err == KV_ENOSPC || (err == KV_EUNCERTAIN && able > 0),
        "with w = %u, flags %u, and space on %u primaries and %u others, a write is %s: %s", op.w,
        op.flags, h.primaries, h.fallbacks, kv_strerror(err), detail);
    SPACE_REQUIRE(&w->c, strong || w->uncertain <= w->c.nodes, "%u writes are uncertain: %s",
                  w->uncertain, detail);
    SPACE_REQUIRE(&w->c, took_ns <= AT_ONCE_NS || (strong && err == KV_EUNCERTAIN),
                  "a write is %s only after %.3f s: %s", kv_strerror(err), (double)took_ns / 1e9,
                  detail);
    SPACE_REQUIRE(&w->c, err != KV_ENOSPC || h.keepers == 0, "%u nodes store a refused write",
                  h.keepers);
    SPACE_REQUIRE(&w->c, !err || strong || strstr(detail, "space") || strstr(detail, "full"),
                  "the detail hides the cause: %s", detail);
}

/* Every other old key has two siblings, and only one of them is deleted. */
static void put_old_keys(fixture *w, kv_result contexts[OLD_KEYS])
{
    for (; w->keys < OLD_KEYS; w->keys++) {
        kv_result *first = &contexts[w->keys];
        kv_slice value = space_value(&w->c, LEN);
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
    kv_sim_run(w->c.sim, SPACE_S);
}

static void delete_one(fixture *w, const kv_result contexts[OLD_KEYS])
{
    kv_op op = KV_OP_INIT;
    char text[32];
    kv_slice name = name_of(w->deleted, "", text);
    int err;

    op.context = w->deleted % 2 ? contexts[w->deleted].context : op.context;
    w->deleted++;
    err = kv_delete(w->c.db[space_draw(&w->c, w->c.nodes + 1)], name.data, name.len, &op, NULL);
    SPACE_REQUIRE(&w->c, err == KV_OK, "a delete is %s: %s", kv_strerror(err), kv_error_detail());
}

static void await_join(fixture *w, unsigned seconds_max)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    for (unsigned seconds = 0; seconds < 5 || status.stage != KV_RING_SETTLED; seconds++) {
        SPACE_REQUIRE(&w->c, seconds < seconds_max, "a full cluster does not grow: %s", status.why);
        kv_sim_run(w->c.sim, SPACE_S);
        cr_assert_eq(kv_ring_progress(w->c.db[0], NULL, &status), KV_OK);
    }
    SPACE_REQUIRE(&w->c, space_stats(&w->c, 0).members == w->c.nodes + 1, "%s",
                  "no node has joined");
}

static void run(fixture *w, uint64_t seed)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_result contexts[OLD_KEYS];
    unsigned first;

    *w = (fixture){0};
    policy.mode = seed % 6 == 0 ? KV_STRONG : KV_AP;
    policy.conflict = seed % 2 ? KV_LAST_WRITE_WINS : policy.conflict;
    space_begin(&w->c, seed, 3 + (unsigned)(seed / 2 % 3), &policy);
    put_old_keys(w, contexts);
    first = space_draw(&w->c, w->c.nodes);
    for (unsigned i = 0; i < w->c.nodes; i++) {
        set_full(w, (first + i) % w->c.nodes, true);
        if (seed % 6 == 1 && i + 1 < w->c.nodes)
            continue; /* no coordinator learns of a full disk before all are full */
        w->uncertain = 0;
        for (unsigned k = 0; k < WRITES; k++)
            write_one(w);
        for (unsigned k = 0; k < OLD_KEYS / SPACE_NODES_MAX; k++)
            delete_one(w, contexts);
    }
    if (seed % 3 != 1) {
        space_open(&w->c, w->c.nodes + 1);
        await_join(w, JOIN_S);
    }
    for (unsigned i = 0; i < w->c.nodes; i++)
        set_full(w, i, false);
    kv_sim_run(w->c.sim, 20 * KVI_MS_NS); /* an engine checks its disk at most so often */
    for (unsigned k = 0; k < WRITES; k++)
        write_one(w);
    for (unsigned i = 0; i < OLD_KEYS; i++)
        kv_result_free(&contexts[i]);
    space_end(&w->c);
}

Test(node_full_disks, writes_get_the_true_answer_at_once)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(&w, seed);
}

/* --- nodes that return, and cannot store what they have missed -------------------------------- */

#define MISSED_KEYS 96u
#define NOTICE_NS   (15 * SPACE_S)    /* until all know that a node has gone, or is back */
#define SCAN_NS     (600 * KVI_MS_NS) /* allows one retransmission on an unmeasured link */

/* Odd keys have a first edition before the nodes go. Then each key gets its second one, except that
 * some of the odd ones are deleted or stay as they are. */
static uint8_t last_edition(unsigned key)
{
    return key % 16 == 15 ? 1 : key % 4 == 3 ? 0 : 2;
}

/* Puts the edition of a key over the one in *last, which takes the result. 0: deletes the key. */
static void put_edition(fixture *w, unsigned key, uint8_t edition, kv_result *last)
{
    kv *db = w->c.db[w->c.nodes];
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    char text[32];
    kv_slice name = name_of(key, "", text);
    int err;

    op.context = last->context;
    err = edition ? kv_put(db, name.data, name.len, &edition, 1, &op, &result)
                  : kv_delete(db, name.data, name.len, &op, &result);
    SPACE_REQUIRE(&w->c, err == KV_OK || (err == KV_EUNCERTAIN && w->crippled && result.acks > 0),
                  "put: %s", kv_error_detail());
    kv_result_free(last);
    *last = result;
}

/* Returns the edition that a get at this machine finds; 0: none. */
static uint8_t get_edition(fixture *w, unsigned machine, unsigned key)
{
    kv_result result = KV_RESULT_INIT;
    char text[32];
    kv_slice name = name_of(key, "", text);
    int err = kv_get(w->c.db[machine], name.data, name.len, NULL, &result);
    uint8_t edition = err ? 0 : *(const uint8_t *)result.values->data;

    SPACE_REQUIRE(&w->c, !err || err == KV_ENOTFOUND, "get: %s", kv_error_detail());
    kv_result_free(&result);
    return edition;
}

/* Scans the hash tag of one key. only MISSED_KEYS: scans the keyspace. */
static void scan_editions(fixture *w, unsigned machine, unsigned only)
{
    uint64_t begun_ns = kv_sim_now(w->c.sim);
    uint8_t editions[MISSED_KEYS] = {0};
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    char text[32];
    kv_iter *it;
    int err;

    if (only < MISSED_KEYS)
        range.prefix = name_of(only, "", text);
    cr_assert_eq(kv_iter_open(w->c.db[machine], &range, &it), KV_OK);
    while ((err = kv_iter_next(it, &e)) == KV_OK)
        editions[strtoul((const char *)e.key.data + 1, NULL, 10)] = *(const uint8_t *)e.value.data;
    SPACE_REQUIRE(&w->c, err == KV_ENOTFOUND, "scan: %s", kv_error_detail());
    kv_iter_close(it);
    for (unsigned key = 0; key < MISSED_KEYS; key++)
        SPACE_REQUIRE(&w->c,
                      editions[key] == last_edition(key) || (range.prefix.len && key != only),
                      "a scan at machine %u misses a write of key %u", machine, key);
    SPACE_REQUIRE(&w->c, kv_sim_now(w->c.sim) - begun_ns < SCAN_NS, "a scan at machine %u waits",
                  machine);
}

/* The scans come first, because gets repair replicas. */
static void read_editions(fixture *w, unsigned machine)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    unsigned values = 0;

    scan_editions(w, machine, space_draw(&w->c, MISSED_KEYS));
    scan_editions(w, machine, MISSED_KEYS);
    SPACE_REQUIRE(&w->c, kv_dump(w->c.db[machine], kvt_discard, NULL, &report) == KV_OK,
                  "a dump at machine %u fails in keyspace %u: %s", machine, (unsigned)report.spaces,
                  kv_error_detail());
    for (unsigned key = 0; key < MISSED_KEYS; key++) {
        SPACE_REQUIRE(&w->c, get_edition(w, machine, key) == last_edition(key),
                      "a get of key %u at machine %u misses a put", key, machine);
        values += last_edition(key) > 0;
    }
    SPACE_REQUIRE(&w->c, report.entries == values, "a dump at machine %u misses a write", machine);
}

static void break_disk(fixture *w, unsigned machine)
{
    kvi_sim_fs_faults faults = {.error_ppm[KVI_SIM_CALL_SYNC] = 1000000};

    kvi_sim_fs_set_faults(w->c.sim->machines[machine].env.fs, &faults);
    cr_assert_neq(kv_flush(w->c.db[machine]), KV_OK);
}

/* Changes the ring document, which nodes with failed disks cannot follow. */
static void change_document(fixture *w)
{
    kv *other;

    SPACE_REQUIRE(&w->c, kv_space(w->c.db[w->c.nodes], "other", NULL, &other) == KV_OK,
                  "keyspace: %s", kv_error_detail());
    cr_assert_eq(kv_close(other), KV_OK);
    cr_assert_eq(kv_space_drop(w->c.db[w->c.nodes], "other"), KV_OK);
    kv_sim_run(w->c.sim, SPACE_S);
}

/* The first nodes have failed disks, and the next ones are away, while the client writes. These
 * return with full disks, except that a single one may stay away. */
static void miss_writes(fixture *w, unsigned failed, unsigned away)
{
    kv_result results[MISSED_KEYS];
    bool returns = away > 1 || space_draw(&w->c, 2);

    for (unsigned key = 0; key < MISSED_KEYS; key++) {
        results[key] = (kv_result)KV_RESULT_INIT;
        if (key % 2)
            put_edition(w, key, 1, &results[key]);
    }
    kv_sim_run(w->c.sim, SPACE_S);
    for (unsigned i = 0; i < failed; i++)
        break_disk(w, i);
    kv_sim_run(w->c.sim, NOTICE_NS);
    if (failed > 0 && space_draw(&w->c, 2))
        change_document(w);
    for (unsigned i = failed; i < failed + away; i++)
        space_close(&w->c, i);
    w->crippled = failed > 1 && away > 0;
    kv_sim_run(w->c.sim, NOTICE_NS);
    for (unsigned key = 0; key < MISSED_KEYS; key++) {
        if (last_edition(key) != 1)
            put_edition(w, key, last_edition(key), &results[key]);
        kv_result_free(&results[key]);
    }
    for (unsigned i = failed; i < failed + away && returns; i++) {
        space_open(&w->c, i);
        set_full(w, i, true);
    }
    kv_sim_run(w->c.sim, NOTICE_NS);
}

static void return_full(fixture *w, uint64_t seed)
{
    static const unsigned FAILED[] = {1, 0, 2, 2, 1, 0}, AWAY[] = {1, 3, 1, 0, 2, 2};
    unsigned failed = FAILED[seed % 6];
    kv_policy policy = KV_POLICY_INIT;

    *w = (fixture){0};
    policy.conflict = (seed + seed / 6) % 2 ? KV_LAST_WRITE_WINS : policy.conflict;
    space_begin(&w->c, seed, SPACE_NODES_MAX, &policy);
    miss_writes(w, failed, AWAY[seed % 6]);
    space_close(&w->c, w->c.nodes); /* no node knows the features of a new client */
    space_open(&w->c, w->c.nodes);
    for (unsigned m = w->c.nodes + 1; m-- > 0;)
        if (w->c.db[m])
            read_editions(w, m);
    for (unsigned i = 0; i < failed; i++) {
        (void)kv_close(w->c.db[i]);
        w->c.db[i] = NULL;
    }
    space_end(&w->c);
}

Test(node_full_disks, reads_find_the_writes_that_primaries_cannot_store)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(2, 24);
    static fixture w;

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
    static fixture w;
    uint64_t epoch;

    w = (fixture){0};
    space_begin_zoned(&w.c, kvt_env_u64("SEED", 1), 5, 3, &policy);
    put_old_keys(&w, contexts);
    for (unsigned k = 0; k < 4 * WRITES; k++)
        write_one(&w);
    epoch = space_stats(&w.c, 0).ring_epoch;
    space_open(&w.c, w.c.nodes + 1);
    while (late && space_stats(&w.c, 0).ring_epoch < epoch + 2)
        kv_sim_run(w.c.sim, KVI_MS_NS / 10);
    for (unsigned i = 0; i < w.c.nodes; i++)
        set_full(&w, i, true);
    await_join(&w, JOIN_S + (late ? ABORT_S : 0));
    for (unsigned key = 0; key < w.keys; key++) {
        char text[32];

        SPACE_REQUIRE(&w.c, holders_of(&w, name_of(key, "", text)).keepers >= 3,
                      "key %u has lost a replica", key);
    }
    for (unsigned i = 0; i < OLD_KEYS; i++)
        kv_result_free(&contexts[i]);
    space_end(&w.c);
}

Test(node_full_disks, a_join_spares_full_nodes)
{
    join_zones(false);
}

Test(node_full_disks, a_join_begins_again_if_old_nodes_fill_up)
{
    join_zones(true);
}

/* --- plans ------------------------------------------------------------------------------------ */

static void limit_disk(fixture *w, unsigned machine, uint64_t left)
{
    kvi_sim_fs *fs = w->c.sim->machines[machine].env.fs;

    kvi_sim_fs_set_faults(fs, &(kvi_sim_fs_faults){.capacity = kvi_sim_fs_used(fs) + left});
    kvi_lsm_disk_space_measure(w->c.db[machine]->store->lsm);
}

/* Commits a plan for n replicas, and gives it a minute. Returns its preview. */
static kv_plan change_replicas(fixture *w, uint8_t n, kv_ring_status *status)
{
    const kv_ring_change change = {
        .size = sizeof change, .what = KV_RING_POLICY, .space = "", .policy = &w->c.policy};
    kv_plan plan = {.size = sizeof plan, .changes = &change, .change_count = 1};

    w->c.policy.n = n;
    cr_assert_eq(kv_ring_plan(w->c.db[w->c.nodes], &plan, NULL), KV_OK);
    cr_assert_eq(kv_ring_commit(w->c.db[w->c.nodes], &plan, NULL), KV_OK);
    kv_sim_run(w->c.sim, 60 * SPACE_S);
    cr_assert_eq(kv_ring_progress(w->c.db[0], NULL, status), KV_OK);
    plan.changes = NULL;
    return plan;
}

/* The first disk fills up before the others, so replicas that stay lack the last writes. */
Test(node_full_disks, a_full_cluster_lowers_n)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(40, 3);
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kv_ring_status status = KV_RING_STATUS_INIT;
        kv_policy policy = KV_POLICY_INIT;
        kv_result result = KV_RESULT_INIT;

        policy.mode = seed % 3 == 0 ? KV_STRONG : KV_AP;
        policy.conflict = seed % 3 == 1 ? KV_LAST_WRITE_WINS : policy.conflict;
        space_begin(&w.c, seed, 3 + (unsigned)(seed / 3 % 3), &policy);
        for (unsigned i = 0; i < w.c.nodes; i++) {
            limit_disk(&w, i, space_stats(&w.c, i).disk_reserve / 8 * 7);
            for (unsigned key = 0; i == 0 && key < OLD_KEYS; key++) {
                put_edition(&w, key, 1, &result);
                kv_result_free(&result);
            }
        }
        (void)change_replicas(&w, (uint8_t)(1 + space_draw(&w.c, 2)), &status);
        SPACE_REQUIRE(&w.c, status.stage == KV_RING_SETTLED && status.plan != 0, "%s", status.why);
        for (unsigned key = 0; key < OLD_KEYS; key++)
            SPACE_REQUIRE(&w.c, get_edition(&w, 0, key) == 1, "key %u is lost", key);
        space_end(&w.c);
    }
}

/* From one replica to three, each of three nodes gets two thirds of the data. */
Test(node_full_disks, a_preview_warns_if_the_data_does_not_fit, TAGS(slow))
{
    enum { KEYS = 6000, VALUE = 3000, GAINED = KEYS * VALUE / 3 * 2 };
    static const char zeros[VALUE];
    static fixture w;

    for (unsigned run = 0; run < 3; run++) {
        bool has_space = run == 1, compresses = run == 2;
        kv_ring_status status = KV_RING_STATUS_INIT;
        kv_plan plan;

        space_begin(&w.c, kvt_env_u64("SEED", 1), 3,
                    &(kv_policy){.size = sizeof(kv_policy), .n = 1});
        for (unsigned key = 0; key < KEYS; key++)
            cr_assert_eq(kv_put(w.c.db[0], &key, sizeof key,
                                compresses ? zeros : space_value(&w.c, VALUE).data, VALUE, NULL,
                                NULL),
                         KV_OK);
        kv_sim_run(w.c.sim, 30 * SPACE_S);
        limit_disk(&w, 1,
                   space_stats(&w.c, 1).disk_reserve + (has_space ? GAINED / 2 * 3 : GAINED / 2));
        plan = change_replicas(&w, 3, &status);
        cr_assert_eq(status.stage == KV_RING_SETTLED, has_space || compresses, "%u: %s", run,
                     status.why);
        cr_assert_eq(plan.full_node, status.waits_for, "%u", run);
        cr_assert(plan.full_node ? plan.missing_bytes > GAINED / 3 && plan.missing_bytes < GAINED
                                 : plan.missing_bytes == 0);
        space_end(&w.c);
    }
}
