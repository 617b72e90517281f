/*
 * KV_READ_ONLY: a reader with the writer's memory budget can open every log that the writer leaves.
 * It needs a quarter more if a log_limit has made the writer's memtables smaller than its own.
 *
 * Each seed draws a budget and a kind of write. The writer's background jobs run only when it has
 * to wait, so its log is as long as it can be. After each sync, a reader opens a copy of the disk
 * as the end of the process would leave it.
 *
 * If a budget is too small for a log, the error of a reader or a writer names one that is enough.
 */
#include <stdlib.h>

#include "api/options.h"
#include "api/store.h"
#include "sim/scale.h"
#include "system/base/rng.h"
#include "unit/api/fixture.h"

#define SEEDS      8u
#define WORTH      100u
#define COPIES_MAX 256u
#define FIRST      "first" /* shorter than the prefix of any deleted range */

enum kind { TINY, MEDIUM, LARGEST, ANY_SIZE, BATCHES, CROWDS, RANGES, MIXED, KINDS };

static kvt_store t;
static kv_options options;
static kvi_rng rng;
static uint64_t seed, syncs_seen;
static uint8_t *bytes;
static kvi_sim_fs *copies[COPIES_MAX];
static unsigned copy_count, opened;

static void open_copy(kvi_sim_fs *copy)
{
    kv_options reading = options;
    kvi_sim_env env;
    kv_iter *it;
    kv *db;

    reading.flags = KV_READ_ONLY;
    reading.memory += options.log_limit ? options.memory / 4 : 0;
    kvi_sim_env_init_on(&env, &t.real, seed, copy);
    cr_assert_eq(kvi_api_open("store", &reading, &env.os, NULL, &db), KV_OK,
                 "seed %u: a reader has no space for the log: %s", (unsigned)seed,
                 kv_error_detail());
    cr_assert(kvt_has(db, FIRST, "value"));
    OK(kv_iter_open(db, NULL, &it));
    OK(kv_iter_next(it, NULL));
    kv_iter_close(it);
    OK(kv_close(db));
    kvi_sim_env_deinit(&env);
    opened++;
}

static void take_copy(kvi_sim_fs *fs)
{
    cr_assert_lt(copy_count, COPIES_MAX);
    OK(kvi_sim_fs_crash_copy(fs, KVI_SIM_KEEP, seed, &copies[copy_count++]));
}

/** Runs between writes, because the writer may hold its locks while it changes the disk. */
static void open_copies(void)
{
    while (copy_count > 0)
        open_copy(copies[--copy_count]);
}

/** The log is longest just before the manifest records a flush, which a sync precedes. */
static void before_change(void *user, kvi_sim_fs *fs, uint64_t n)
{
    uint64_t syncs = kvi_sim_fs_get_counts(fs)->calls[KVI_SIM_CALL_SYNC];

    (void)user, (void)n;
    if (syncs != syncs_seen)
        take_copy(fs);
    syncs_seen = syncs;
}

/** Returns a number from 1 to most. Each power of two is equally likely. */
static size_t any_size(size_t most)
{
    size_t limit = kvi_max_size(most >> kvi_rng_below(&rng, 20), 1);

    return limit - (size_t)kvi_rng_below(&rng, limit / 2 + 1);
}

static size_t put(size_t len)
{
    uint64_t key = kvi_rng_next(&rng);

    OK(kv_put(t.db, &key, sizeof key, bytes, len, NULL, NULL));
    return len + 64;
}

/** Small entries take several times their bytes in a memtable, so one batch can need more space
 *  than a usual memtable has. */
static size_t commit_batch(size_t count, size_t len)
{
    int err = KV_OK;
    kv_batch *b;

    OK(kv_batch_new(t.db, &b));
    for (size_t i = 0; i < count && !err; i++) {
        uint64_t key = kvi_rng_next(&rng);

        err = kv_batch_put(b, &key, sizeof key, bytes, len, NULL);
    }
    cr_assert(err == KV_OK || err == KV_ETOOBIG, "%s", kv_error_detail());
    err = kv_batch_commit(b, NULL, NULL);
    cr_assert(err == KV_OK || err == KV_ENOMEM, "%s", kv_error_detail());
    kv_batch_free(b);
    return count * (len + 64);
}

static size_t delete_range(void)
{
    kv_range range = KV_RANGE_INIT;
    uint64_t start = kvi_rng_next(&rng);

    memcpy(bytes, &start, sizeof start);
    range.prefix = kvi_slice_of(bytes, sizeof start + any_size(60000));
    OK(kv_delete_range(t.db, &range, NULL, NULL));
    return 2 * range.prefix.len + 256;
}

/** Makes one write. Returns about the memory that it takes. */
static size_t write_one(enum kind kind)
{
    size_t largest = t.db->store->value_max;

    switch (kind == MIXED ? (enum kind)kvi_rng_below(&rng, MIXED) : kind) {
    case TINY:
        return put(0);
    case MEDIUM:
        return put(3000);
    case LARGEST:
        return put(largest - (size_t)kvi_rng_below(&rng, largest / 2));
    case ANY_SIZE:
        return put(any_size(largest));
    case BATCHES:
        return commit_batch(any_size(largest / 4096), any_size(4096));
    case CROWDS:
        return commit_batch((size_t)kvi_rng_below(&rng, largest / 20) + 1, any_size(16));
    default:
        return delete_range();
    }
}

static void run_seed(void)
{
    kvi_rng_init(&rng, seed);
    options = (kv_options)KV_OPTIONS_INIT;
    options.memory =
        ((size_t)4 << 20) + (kvi_rng_below(&rng, 2) ? kvi_rng_below(&rng, 4 << 20) : 0);
    options.log_limit = seed % 3 == 0 ? KVI_API_LOG_LIMIT_MIN : 0;
    if (seed % KINDS <= ANY_SIZE && seed / KINDS % 2 != seed % 2) { /* only puts */
        options.layout = KV_PLACED;
        options.mode = KV_STEPPED;
    }
    options.durability = KV_OS;
    options.compression = KV_COMPRESS_NONE;
    bytes = calloc(1, options.memory);
    cr_assert_not_null(bytes);
    kvt_store_start(&t, &options);
    kvt_put(t.db, FIRST, "value");
    opened = 0;
    kvi_sim_fs_set_hook(t.env.fs, before_change, NULL);
    for (size_t written = 0; written < 2 * options.memory; open_copies())
        written += write_one((enum kind)(seed % KINDS));
    kvi_sim_fs_set_hook(t.env.fs, NULL, NULL);
    take_copy(t.env.fs);
    open_copies();
    cr_assert_gt(opened, 2, "seed %u", (unsigned)seed);
    kvt_store_end(&t);
    free(bytes);
}

Test(api_read_only_budget, every_log_fits_into_the_budget_of_its_writer)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (seed = first; seed < first + seeds; seed++)
        run_seed();
}

/* The reader needs five memtables for the writer's one. Each of them has a deleted range. */
Test(api_read_only_budget, a_reader_may_keep_more_memtables_than_a_writer)
{
    static const char value[10000];
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    options = (kv_options)KV_OPTIONS_INIT;
    options.durability = KV_OS;
    kvt_store_start(&t, &options);
    for (uint8_t key = 0; key < 250; key++) {
        range.prefix = kvi_slice_of(&key, 1);
        OK(kv_put(t.db, &key, 1, value, sizeof value, NULL, NULL));
        if (key % 2)
            OK(kv_delete_range(t.db, &range, NULL, NULL));
    }
    options.memory = (size_t)4 << 20;
    options.flags = KV_READ_ONLY;
    kvt_store_reopen(&t, &options);
    OK(kv_iter_open(t.db, NULL, &it));
    for (uint8_t key = 0; key < 250; key += 2) {
        OK(kv_iter_next(it, &e));
        cr_assert(kvi_slice_eq(e.key, kvi_slice_of(&key, 1)));
    }
    cr_assert_eq(kv_iter_next(it, &e), KV_ENOTFOUND);
    kv_iter_close(it);
    kvt_store_end(&t);
}

/** Leaves a log with batches of these sizes in KiB, which end with 0, and with a put after each. */
static void write_batches(const unsigned *kib)
{
    options = (kv_options)KV_OPTIONS_INIT;
    options.memory = (size_t)256 << 20;
    options.durability = KV_OS;
    options.write_rate = UINT32_MAX; /* so the close leaves the writes in the log */
    bytes = calloc(1, 1024);
    cr_assert_not_null(bytes);
    kvi_rng_init(&rng, 1);
    kvt_store_start(&t, &options);
    for (; *kib > 0; kib++) {
        (void)commit_batch(*kib, 1024);
        (void)put(1);
    }
    kvt_put(t.db, FIRST, "value");
    OK(kv_close(t.db));
    free(bytes);
}

static void check_named_budget(const unsigned *kib, uint32_t flags)
{
    static const char advice[] = "raise kv_options.memory to ";
    uint64_t before, after;

    write_batches(kib);
    options.flags = flags;
    options.memory = (size_t)4 << 20;
    OK(kvi_sim_fs_hash(t.env.fs, &before));
    kvi_sim_env_restart(&t.env);
    FAILS(kvi_api_open("store", &options, &t.env.os, NULL, &t.db), KV_ENOMEM, advice);
    options.memory = (size_t)strtoul(strstr(kv_error_detail(), advice) + strlen(advice), NULL, 10)
                     << 20;
    OK(kvi_sim_fs_hash(t.env.fs, &after));
    cr_assert_eq(before, after, "the failed attempt has changed the store");
    cr_assert_lt(options.memory, (size_t)128 << 20);
    kvi_sim_env_restart(&t.env);
    OK(kvi_api_open("store", &options, &t.env.os, NULL, &t.db));
    cr_assert(kvt_has(t.db, FIRST, "value"));
    if (!flags) {
        kvt_put(t.db, "later", "value");
        OK(kv_flush(t.db));
    }
    kvt_store_end(&t);
}

Test(api_read_only_budget, the_budget_that_an_error_names_is_enough)
{
    static const unsigned logs[][7] = {
        {5000}, {4200, 4200, 4200, 4200, 4200}, {400, 400, 400, 400, 4200, 17000}};

    for (size_t i = 0; i < sizeof logs / sizeof logs[0]; i++) {
        check_named_budget(logs[i], 0);
        check_named_budget(logs[i], KV_READ_ONLY);
    }
}
