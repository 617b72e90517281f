/*
 * The memory budget holds at its peak. A program makes the largest writes that are allowed, and
 * smaller ones, as puts, batches or transactions, and reads some of them. Flushes and compactions
 * run in any order, and often only while the writer waits.
 *
 * 1. Every write is accepted, and a value that is read has the bytes that were written.
 * 2. At no moment is more allocated than the budget. The allocator counts, so memory that no
 *    account knows of counts too.
 * 3. The exceptions of kv_production(7) apply. A batch has a limited number of writes. A get may
 *    briefly take twice the size of a value more, and short entries in a small budget a quarter of
 *    it. A budget below 4 MiB may be exceeded by half.
 *
 * SEED: the first seed. SEEDS / WORTH programs.
 */
#include <criterion/criterion.h>

#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "system/base/bytes.h"

#define WORTH   400u
#define WRITES  32u
#define KEY_LEN 8u

#define SMALL_BUDGET  ((size_t)8 << 20)
#define TINY_BUDGET   ((size_t)4 << 20)
#define SMALL_BLOCK   4000u
#define SHORT_ENTRY   1024u
#define BUDGET_PER_OP 2048u /* of a batch */

enum way { PUT, BATCH, TXN, WAYS };

typedef struct load {
    uint64_t seed;
    enum way way;
    size_t budget, allowed, value_len;
    uint8_t *value;
    uint64_t keys; /* number of different ones */
    kvt_rng rng;
    kvt_plan plan;
    kvt_machine m;
} load;

static void check(load *l, int err, const char *call)
{
    size_t peak = atomic_load(&l->m.env.alloc.peak);

    if (err)
        cr_assert_fail("SEED=%llu: %s: %s", (unsigned long long)l->seed, call, kv_error_detail());
    if (peak > l->allowed)
        cr_assert_fail("SEED=%llu: %s with values of %zu bytes: a peak of %zu in a budget of %zu",
                       (unsigned long long)l->seed, call, l->value_len, peak, l->budget);
}

static const uint8_t *draw_key(load *l)
{
    static uint8_t key[KEY_LEN];

    kvi_put_be64(key, kvt_rng_below(&l->rng, l->keys));
    return key;
}

static void write_batch(load *l, size_t len)
{
    size_t ops = 0;
    kv_batch *b;
    int err;

    check(l, kv_batch_new(l->m.db, &b), "kv_batch_new");
    do
        err = kv_batch_put(b, draw_key(l), KEY_LEN, l->value, len, NULL);
    while (!err && ++ops < l->budget / BUDGET_PER_OP);
    check(l, !err || err == KV_ETOOBIG ? kv_batch_commit(b, NULL, NULL) : err, "kv_batch_commit");
    kv_batch_free(b);
}

static void write_txn(load *l, size_t len)
{
    kv_op op = KV_OP_INIT;
    int err;

    check(l, kv_txn_new(l->m.db, &op.txn), "kv_txn_new");
    do
        err = kv_put(l->m.db, draw_key(l), KEY_LEN, l->value, len, &op, NULL);
    while (!err);
    check(l, err == KV_ETOOBIG ? kv_txn_commit(op.txn, NULL, NULL) : err, "kv_txn_commit");
    kv_txn_free(op.txn);
}

static void write_and_read(load *l)
{
    size_t len = l->value_len;
    kv_result got = KV_RESULT_INIT;
    int err;

    if (kvt_rng_below(&l->rng, 4) == 0)
        len -= (size_t)kvt_rng_below(&l->rng, len / 2);
    if (l->way == BATCH)
        write_batch(l, len);
    else if (l->way == TXN)
        write_txn(l, len);
    else
        check(l, kv_put(l->m.db, draw_key(l), KEY_LEN, l->value, len, NULL, NULL), "kv_put");
    err = kv_get(l->m.db, draw_key(l), KEY_LEN, NULL, &got);
    cr_assert(err || memcmp(got.values[0].data, l->value, got.values[0].len) == 0);
    kv_result_free(&got);
    if (atomic_load(&l->m.env.alloc.peak) <= l->allowed + 2 * l->value_len)
        atomic_store(&l->m.env.alloc.peak, 0);
    check(l, err == KV_ENOTFOUND ? KV_OK : err, "kv_get");
}

static void write_small_blocks(load *l)
{
    static const uint8_t value[SMALL_BLOCK];

    for (uint32_t i = 0; i < l->budget / SMALL_BLOCK; i++)
        check(l, kv_put(l->m.db, &i, sizeof i, value, sizeof value, NULL, NULL), "kv_put");
    check(l, kv_flush(l->m.db), "kv_flush");
}

/** Fills the cache, so that the next work finds no free memory. */
static void read_small_blocks(load *l)
{
    kv_result got = KV_RESULT_INIT;

    for (uint32_t i = 1; i < l->budget / SMALL_BLOCK; i++)
        check(l, kv_get(l->m.db, &i, sizeof i, NULL, &got), "kv_get");
    kv_result_free(&got);
}

/** Makes a value of which none, a quarter or half can be compressed away. */
static void make_value(load *l)
{
    size_t noise = l->value_len / 4 * (size_t)(2 + kvt_rng_below(&l->rng, 3));

    l->value = calloc(1, l->value_len);
    cr_assert_not_null(l->value);
    for (size_t at = 0; at + sizeof(uint64_t) <= noise; at += sizeof(uint64_t))
        kvi_put_u64(l->value + at, kvt_rng_next(&l->rng));
}

static void run(uint64_t seed)
{
    static load l;
    uint64_t jobs;
    bool warm;

    l = (load){.seed = seed, .plan.options = KV_OPTIONS_INIT};
    kvt_rng_init(&l.rng, seed);
    l.way = (enum way)kvt_rng_below(&l.rng, WAYS);
    l.budget = l.plan.options.memory = (size_t)1 << 20 << kvt_rng_below(&l.rng, 5);
    l.plan.options.durability = KV_OS;
    l.value_len = l.budget / 8 >> (seed % 2 ? 0 : kvt_rng_below(&l.rng, 15));
    if (seed % 4 == 0) /* just below the thresholds, which are powers of two */
        l.value_len -= l.value_len / 32;
    l.allowed = l.budget;
    if (l.budget < TINY_BUDGET)
        l.allowed += l.budget / 2;
    else if (l.budget < SMALL_BUDGET && l.value_len < SHORT_ENTRY)
        l.allowed += l.budget / 4;
    l.keys = WRITES * (l.budget / 8 / l.value_len);
    jobs = 1 + kvt_rng_below(&l.rng, 8);
    make_value(&l);
    kvt_machine_init(&l.m, &l.plan, seed);
    check(&l, kvt_machine_open(&l.m), "kv_open");
    warm = kvt_rng_below(&l.rng, 4) > 0;
    if (warm)
        write_small_blocks(&l);
    for (unsigned i = 0; i < WRITES; i++) {
        if (warm && i % 8 == 0)
            read_small_blocks(&l);
        write_and_read(&l);
        (void)kvi_sim_exec_run_all(&l.m.env.exec, (size_t)kvt_rng_below(&l.rng, jobs));
        check(&l, KV_OK, "background work");
    }
    kvt_machine_kill(&l.m);
    check(&l, kvt_machine_open(&l.m), "kv_open");
    check(&l, kv_compact(l.m.db, NULL, NULL, NULL, NULL), "kv_compact");
    check(&l, kvt_machine_close(&l.m), "kv_close");
    kvt_machine_deinit(&l.m);
    free(l.value);
}

Test(model_peak, largest_writes_stay_within_the_budget)
{
    kvt_each_seed(WORTH, 6, run);
}
