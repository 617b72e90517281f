/*
 * What a reader has seen of a KV_DISK write survives a power loss of all machines.
 *
 * One handle submits writes that raise the numbers of a few keys, and does not await them. Readers
 * of every kind look at the keys, at that handle and at another node. Immediately after some answer
 * the power fails. In a cluster the disks may hang before that, and readers may then fail. Each key
 * must then have at least the highest number that was reported.
 *
 * SEED: the first seed. SEEDS seeds run (sim/scale.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "system/base/slice.h"

#define NODES 3u
#define KEYS  2u

enum kind { STANDALONE, SIBLINGS, LAST_WRITE_WINS, STRONG };
enum reader {
    GET,
    GET_MANY,
    SUBMITTED_GET,
    ITERATOR,
    PAGE,
    WATCH,
    SUBMITTED_WATCH,
    CONFLICT,
    SUBMITTED_CONFLICT,
    SNAPSHOT,
    TRANSACTION,
    WEAK_ADDITION,
    READERS
};

static const kv_slice NAMES[KEYS] = {{"{t}0", 4}, {"{t}1", 4}};

typedef struct fixture {
    kvt_rng rng;
    enum kind kind;
    kv_sim *sim;
    kv *db[NODES];
    unsigned count;
    long written[KEYS], seen[KEYS];
    bool answered;
} fixture;

static unsigned draw(fixture *w, unsigned below)
{
    return (unsigned)kvt_rng_below(&w->rng, below);
}

static void open_all(fixture *w, bool is_new)
{
    static const char *const SEED_NODES[] = {"m0", "m1"};
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = w->kind == STRONG ? KV_STRONG : KV_AP;
    policy.conflict = w->kind == LAST_WRITE_WINS ? KV_LAST_WRITE_WINS : 0;
    for (unsigned i = 0; i < w->count; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.listen = "m";
        o.start = i == 0 && is_new ? KV_CREATE : KV_JOIN;
        o.policy = i == 0 && is_new ? &policy : NULL;
        o.seeds = SEED_NODES;
        o.seed_count = o.policy ? 0 : 2;
        OK(kv_sim_open(w->sim, i, w->kind == STANDALONE ? NULL : &o, &w->db[i]));
    }
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
}

static void see(long seen[KEYS], kv_slice key, const kv_value *values, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        long *highest = &seen[kvi_slice_eq(key, NAMES[1])];
        char text[24] = {0};

        memcpy(text, values[i].data, values[i].len);
        if (strtol(text, NULL, 10) > *highest)
            *highest = strtol(text, NULL, 10);
    }
}

static void ignore(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user, (void)ticket, (void)err, (void)r;
}

/** Submits a write that raises the number of a key by one. */
static void raise_number(fixture *w, unsigned key)
{
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_PUT, .key = NAMES[key]};
    kv_op op = KV_OP_INIT;
    unsigned how = draw(w, 4);
    char text[24];

    q.value = kvi_slice_of(text, (size_t)snprintf(text, sizeof text, "%ld", ++w->written[key]));
    if (how == 0 && (w->kind == STANDALONE || w->kind == STRONG)) {
        q = (kv_request){.size = sizeof q, .call = KV_REQUEST_ADD, .key = q.key, .delta = 1};
    } else if (how == 1 && w->kind != STRONG) {
        OK(kv_batch_new(w->db[0], &q.batch));
        OK(kv_batch_put(q.batch, q.key.data, q.key.len, q.value.data, q.value.len, NULL));
        q = (kv_request){.size = sizeof q, .call = KV_REQUEST_BATCH, .batch = q.batch};
    } else if (how == 2 && w->kind == STANDALONE) {
        OK(kv_txn_new(w->db[0], &op.txn));
        OK(kv_put(w->db[0], q.key.data, q.key.len, q.value.data, q.value.len, &op, NULL));
        q = (kv_request){.size = sizeof q, .call = KV_REQUEST_COMMIT, .op = &op};
    }
    OK(kv_submit(w->db[0], &q, ignore, NULL, NULL));
    kv_batch_free(q.batch);
    kv_txn_free(op.txn);
}

static void take_answer(void *user, uint64_t ticket, int err, const kv_result *r)
{
    kv_entry e = KV_ENTRY_INIT;
    fixture *w = user;
    uint32_t i = 0;

    (void)ticket, (void)err;
    for (; kv_result_entry(r, i, &e) == KV_OK; i++)
        see(w->seen, e.key, &e.value, 1);
    if (i == 0)
        see(w->seen, r->key.len > 0 ? r->key : NAMES[0], r->values, r->count);
    w->answered = true;
}

static void await(fixture *w, kv *db, const kv_request *q)
{
    w->answered = false;
    OK(kv_submit(db, q, take_answer, w, NULL));
    for (unsigned tries = 0; !w->answered && tries < 1000; tries++)
        kv_sim_run(w->sim, 20 * KVI_US_NS * (1 + tries));
}

static void iterate(fixture *w, kv *db, bool submits)
{
    const kv_range tag = {.size = sizeof tag, .prefix = {"{t}", 3}};
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_NEXT};
    kv_entry e = KV_ENTRY_INIT;

    OK(kv_iter_open(db, &tag, &q.iter));
    if (submits)
        await(w, db, &q);
    while (!submits && kv_iter_next(q.iter, &e) == KV_OK)
        see(w->seen, e.key, &e.value, 1);
    kv_iter_close(q.iter);
}

static void watch(fixture *w, kv *db, bool submits, kv_result *r)
{
    const kv_watch_options o = {.size = sizeof o, .key = NAMES[0]};
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_WATCH};

    OK(kv_watch_open(db, &o, &q.watch));
    if (submits)
        await(w, db, &q);
    else
        (void)kv_watch_next(q.watch, 1000, r);
    kv_watch_close(q.watch);
}

static void read_once(fixture *w, enum reader reader, kv *db)
{
    kv_op op = KV_OP_INIT;
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = NAMES[0], .op = &op};
    kv_result r = KV_RESULT_INIT;

    if (reader == CONFLICT || reader == SUBMITTED_CONFLICT) {
        op.condition = KV_IF_ABSENT;
        op.flags = KV_RETURN_CURRENT;
        q.call = KV_REQUEST_PUT;
    }
    if (reader == SNAPSHOT)
        OK(kv_snapshot(db, &op.snapshot));
    if (reader == TRANSACTION)
        OK(kv_txn_new(db, &op.txn));
    if (reader == ITERATOR || reader == PAGE) {
        iterate(w, db, reader == PAGE);
    } else if (reader == WATCH || reader == SUBMITTED_WATCH) {
        watch(w, db, reader == SUBMITTED_WATCH, &r);
    } else if (reader == CONFLICT) {
        cr_assert_neq(kv_put(db, q.key.data, q.key.len, "", 0, &op, &r), KV_OK);
    } else if (reader == WEAK_ADDITION) {
        op.durability = KV_OS;
        OK(kv_add(db, q.key.data, q.key.len, 0, &op, &r));
        w->seen[0] = (long)r.sum;
    } else if (reader == GET_MANY) {
        (void)kv_get_many(db, NAMES, 1, &op, &r, NULL);
    } else if (reader != GET && (reader < SNAPSHOT || draw(w, 2))) {
        await(w, db, &q);
    } else {
        (void)kv_get(db, q.key.data, q.key.len, &op, &r);
    }
    see(w->seen, NAMES[0], r.values, r.count);
    kv_result_free(&r);
    kv_snapshot_free(op.snapshot);
    kv_txn_free(op.txn);
}

static void run(enum kind kind, enum reader reader, uint64_t seed)
{
    fixture w = {.kind = kind, .count = kind == STANDALONE ? 1 : NODES};
    const kv_op all = {.size = sizeof all,
                       .r = kind == SIBLINGS || kind == LAST_WRITE_WINS ? NODES : 0};
    long found[KEYS] = {0};

    kvt_rng_init(&w.rng, seed);
    w.sim = kvt_sim_new(seed, w.count, 6);
    open_all(&w, true);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(w.db[0], NAMES[key].data, NAMES[key].len, "0", 1, NULL, NULL));
    for (unsigned left = 1 + draw(&w, 3); left > 0; left--) {
        bool hangs = left == 1 && kind != STANDALONE && draw(&w, 2);

        for (unsigned i = 0; i < w.count; i++)
            kv_sim_disk_pause(w.sim, i, hangs);
        for (unsigned writes = 1 + draw(&w, 4); writes > 0; writes--)
            raise_number(&w, draw(&w, 4) == 0);
        kv_sim_run(w.sim, (uint64_t)draw(&w, 1u << draw(&w, 12)) * KVI_US_NS);
        read_once(&w, reader, w.db[draw(&w, w.count)]);
    }
    for (unsigned i = 0; i < w.count; i++) {
        OK(kv_sim_crash(w.sim, i, KV_SIM_POWER_LOSS));
        kv_sim_disk_pause(w.sim, i, 0);
    }
    open_all(&w, false);
    for (unsigned key = 0; key < KEYS; key++) {
        kv_result r = KV_RESULT_INIT;

        (void)kv_get(w.db[0], NAMES[key].data, NAMES[key].len, &all, &r);
        cr_assert_gt(r.count, 0, "SEED=%llu: %s", (unsigned long long)seed, kv_error_detail());
        see(found, NAMES[key], r.values, r.count);
        kv_result_free(&r);
        cr_assert_geq(found[key], w.seen[key],
                      "SEED=%llu, kind %d, reader %d: key %u has %ld, but %ld was seen",
                      (unsigned long long)seed, kind, reader, key, found[key], w.seen[key]);
    }
    for (unsigned i = 0; i < w.count; i++)
        OK(kv_sim_crash(w.sim, i, KV_SIM_PROCESS_END));
    kv_sim_free(w.sim);
}

static void run_kind(enum kind kind, enum reader readers)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(1, 120);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(kind, (enum reader)(seed % readers), seed);
}

Test(lasting_reads, in_a_standalone_store)
{
    run_kind(STANDALONE, READERS);
}

Test(lasting_reads, with_siblings)
{
    run_kind(SIBLINGS, CONFLICT);
}

Test(lasting_reads, with_last_write_wins)
{
    run_kind(LAST_WRITE_WINS, CONFLICT);
}

Test(lasting_reads, in_a_strong_keyspace)
{
    run_kind(STRONG, SNAPSHOT);
}
