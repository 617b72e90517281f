/*
 * kv_get_many(): returns the same results as a get of each key, from one consistent view, even with
 * concurrent writers.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/rng.h"
#include "unit/api/fixture.h"

#define KEYS 64u

static kvt_store t;
static kv_slice keys[KEYS];
static kv_result results[KEYS];
static int codes[KEYS];
static char names[KEYS][16];

static void begin_with(const kv_options *o)
{
    kvt_store_start(&t, o);
    for (unsigned i = 0; i < KEYS; i++) {
        int len = snprintf(names[i], sizeof names[i], "key-%u", i);

        keys[i] = (kv_slice){names[i], (size_t)len};
        results[i] = (kv_result)KV_RESULT_INIT;
    }
}

static void begin(void)
{
    begin_with(NULL);
}

static void begin_placed(void)
{
    kv_options o = KV_OPTIONS_INIT;

    o.layout = KV_PLACED;
    o.mode = KV_STEPPED;
    begin_with(&o);
}

static void free_results(void)
{
    for (unsigned i = 0; i < KEYS; i++)
        kv_result_free(&results[i]);
}

static void end(void)
{
    free_results();
    kvt_store_end(&t);
}

/** Writes values of all sizes, so that some are copied and some pinned, with and without expiry.
 *  Some keys get no value. */
static void write_all(kv *db)
{
    static char value[10000];
    kv_op op = KV_OP_INIT;

    for (unsigned i = 0; i < KEYS; i++) {
        op.ttl_ms = i % 5 == 0 ? 1000 + i : 0;
        memset(value, (int)('a' + i % 26), sizeof value);
        if (i % 7 != 0)
            OK(kv_put(db, keys[i].data, keys[i].len, value, i * 150, &op, NULL));
    }
}

/** Compares the results with those of single gets. */
static void check_all(kv *db, const kv_op *op)
{
    kv_result r = KV_RESULT_INIT;

    OK(kv_get_many(db, keys, KEYS, op, results, codes));
    for (unsigned i = 0; i < KEYS; i++) {
        int err = kv_get(db, keys[i].data, keys[i].len, op, &r);

        cr_assert(codes[i] == err && results[i].count == r.count, "key %u: %d, not %d", i, codes[i],
                  err);
        cr_assert(results[i].context.len == r.context.len &&
                  memcmp(results[i].context.data, r.context.data, r.context.len) == 0);
        if (r.count == 0)
            continue;
        cr_assert(results[i].values[0].len == r.values[0].len &&
                      memcmp(results[i].values[0].data, r.values[0].data, r.values[0].len) == 0 &&
                      results[i].values[0].expires_ms == r.values[0].expires_ms,
                  "key %u has another value", i);
    }
    kv_result_free(&r);
}

static void check_store(void)
{
    kv_statistics s = KV_STATISTICS_INIT;

    check_all(t.db, NULL);
    write_all(t.db);
    check_all(t.db, NULL);
    OK(kv_flush(t.db));
    check_all(t.db, NULL);
    kvt_pass_ms(&t, 1030);
    check_all(t.db, NULL);
    OK(kv_get_many(t.db, keys, KEYS, NULL, NULL, codes));
    cr_assert(codes[0] == KV_ENOTFOUND && codes[1] == KV_OK);
    OK(kv_get_many(t.db, keys, 0, NULL, NULL, codes));
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.gets, 9 * KEYS);
}

Test(api_get_many, an_ordered_store_answers_as_by_single_gets, .init = begin, .fini = end)
{
    kv *space;

    check_store();
    OK(kv_space(t.db, "space", NULL, &space));
    check_all(space, NULL);
    write_all(space);
    check_all(space, NULL);
    free_results();
    OK(kv_close(space));
}

Test(api_get_many, a_placed_store_too, .init = begin_placed, .fini = end)
{
    check_store();
}

Test(api_get_many, after_a_reopening_it_reads_the_disk, .init = begin, .fini = end)
{
    write_all(t.db);
    OK(kv_flush(t.db));
    free_results();
    kvt_store_reopen(&t, NULL);
    check_all(t.db, NULL);
}

Test(api_get_many, a_snapshot_stays, .init = begin, .fini = end)
{
    kv_op op = KV_OP_INIT;

    write_all(t.db);
    OK(kv_snapshot(t.db, &op.snapshot));
    for (unsigned i = 0; i < KEYS; i++)
        kvt_put(t.db, names[i], "later");
    check_all(t.db, &op);
    kv_snapshot_free(op.snapshot);
}

Test(api_get_many, keys_may_lie_in_results, .init = begin, .fini = end)
{
    kv_slice next[2];

    kvt_put(t.db, "key-0", "key-1");
    kvt_put(t.db, "key-1", "key-0");
    OK(kv_get_many(t.db, keys, 2, NULL, results, codes));
    for (unsigned i = 0; i < 2; i++)
        next[i] = (kv_slice){results[i].values[0].data, results[i].values[0].len};
    OK(kv_get_many(t.db, next, 2, NULL, results, NULL));
    cr_assert(memcmp(results[0].values[0].data, "key-0", 5) == 0);
    cr_assert(memcmp(results[1].values[0].data, "key-1", 5) == 0);
}

Test(api_get_many, wrong_arguments_are_named, .init = begin, .fini = end)
{
    kv_op op = KV_OP_INIT;

    kvt_put(t.db, "key-0", "value");
    OK(kv_get_many(t.db, keys, 2, NULL, results, codes));
    keys[1].len = 0;
    FAILS(kv_get_many(t.db, keys, 2, NULL, results, codes), KV_EINVAL, "keys[1]: key is empty");
    cr_assert(codes[0] == KV_EINVAL && results[0].count == 0);
    FAILS(kv_get_many(t.db, NULL, 2, NULL, results, codes), KV_EINVAL, "keys is NULL");
    FAILS(kv_get_many(t.db, keys, 1, NULL, NULL, NULL), KV_EINVAL,
          "results and codes are both NULL");
    FAILS(kv_get_many(t.db, keys, (size_t)-1, NULL, results, codes), KV_ETOOBIG,
          "more than the fixed limit");
    op.ttl_ms = 1;
    FAILS(kv_get_many(t.db, keys, 1, &op, results, codes), KV_EINVAL, "ttl_ms");
    results[0].size = 1;
    codes[0] = KV_OK;
    FAILS(kv_get_many(t.db, keys, 1, NULL, results, codes), KV_EINVAL, "kv_result.size");
    cr_assert_eq(codes[0], KV_EINVAL);
    results[0].size = sizeof results[0];
}

/* One block is damaged. All other keys are still readable. */
Test(api_get_many, each_key_has_its_own_code)
{
    kv_options o = KV_OPTIONS_INIT;
    uint8_t junk = 0x5a;
    unsigned bad = 0;

    o.compression = KV_COMPRESS_NONE;
    begin_with(&o);
    write_all(t.db);
    OK(kv_flush(t.db));
    OK(kv_close(t.db));
    for (uint64_t n = 0; n < 20; n++) { /* the table's file number is unknown */
        char name[16];

        (void)snprintf(name, sizeof name, "%06u.sst", (unsigned)n);
        (void)!kvi_sim_fs_patch(t.env.fs, "store", name, 100000, &junk, 1);
    }
    kvi_sim_env_restart(&t.env);
    OK(kvi_api_open("store", NULL, &t.env.os, NULL, &t.db));
    FAILS(kv_get_many(t.db, keys, KEYS, NULL, results, codes), KV_ECORRUPT, "checksum");
    for (unsigned i = 0; i < KEYS; i++) {
        cr_assert_eq(codes[i], kv_get(t.db, keys[i].data, keys[i].len, NULL, NULL));
        bad += codes[i] == KV_ECORRUPT;
    }
    cr_assert(bad > 0 && bad < KEYS / 2);
    end();
}

/* --- concurrent writes ---------------------------------------------------------------------- */

static kv *shared;
static _Atomic bool stop;

/* Sets all keys to the same number, in one batch. */
static void *write_batches(void *unused)
{
    kv_batch *b;

    (void)unused;
    OK(kv_batch_new(shared, &b));
    for (uint32_t n = 1; !atomic_load(&stop); n++) {
        for (unsigned i = 0; i < KEYS; i++)
            OK(kv_batch_put(b, keys[i].data, keys[i].len, &n, sizeof n, NULL));
        OK(kv_batch_commit(b, NULL, NULL));
    }
    kv_batch_free(b);
    return NULL;
}

Test(api_get_many, no_batch_is_seen_in_part, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    uint32_t first = 0, last = 0;
    pthread_t writer;
    char dir[200];

    begin();
    kvt_tmpdir(dir, sizeof dir);
    o.durability = KV_OS;
    o.memory = (size_t)4 << 20; /* small, to cause flushes and compactions */
    OK(kv_open(dir, &o, &shared));
    atomic_store(&stop, false);
    cr_assert_eq(pthread_create(&writer, NULL, write_batches, NULL), 0);
    while (last < 3000) {
        OK(kv_get_many(shared, keys, KEYS, NULL, results, codes));
        if (codes[0] == KV_ENOTFOUND)
            continue;
        memcpy(&first, results[0].values[0].data, sizeof first);
        for (unsigned i = 0; i < KEYS; i++) {
            memcpy(&last, results[i].values[0].data, sizeof last);
            cr_assert_eq(last, first, "a batch was seen by half");
        }
    }
    atomic_store(&stop, true);
    cr_assert_eq(pthread_join(writer, NULL), 0);
    free_results();
    OK(kv_close(shared));
    kvt_rmtree(dir);
    end();
}
