/*
 * A store with the sizes that a host gets, and with a limit (kv_options.disk) close to the lowest
 * one. It is filled, emptied by deletes and filled again, with flushes and compactions in between.
 * Its log must always leave a part of the limit to the tables. Deletes of long keys must not
 * exceed the limit.
 *
 * SEED: the first seed. SEEDS / 50 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>

#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "support/rng.h"
#include "system/base/hash.h"

#define WORTH     50u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS     KVT_SCALED(6u)
#define ROUNDS    3u
#define VALUE_MAX (256u << 10)
#define LEAST     8u               /* the values that fit take at least this part of the limit */
#define PAUSE_NS  (20 * KVI_MS_NS) /* after which a refused put looks again */

typedef struct limit_run {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    size_t value_len;
    bool keeps_up; /* background tasks keep up, as with threads of their own */
} limit_run;

static int put(limit_run *r, uint32_t key)
{
    static const uint8_t value[VALUE_MAX];

    if (r->keeps_up)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, SIZE_MAX);
    return kv_put(r->m.db, &key, sizeof key, value, r->value_len, NULL, NULL);
}

static void maybe_tidy(limit_run *r)
{
    uint64_t what = kvt_rng_below(&r->rng, 4);

    if (what == 0)
        cr_assert_eq(kv_compact(r->m.db, NULL, 0, NULL, 0), KV_OK, "%s", kv_error_detail());
    else if (what < 3)
        cr_assert_eq(kv_flush(r->m.db), KV_OK, "%s", kv_error_detail());
}

static void fill_and_empty(limit_run *r, uint64_t seed)
{
    uint32_t keys = 0;
    int err;

    while ((err = put(r, keys)) == KV_OK)
        keys++;
    cr_assert_eq(err, KV_ENOSPC, "seed %llu: %s", (unsigned long long)seed, kv_error_detail());
    cr_assert_geq(keys * r->value_len, r->plan.options.disk / LEAST,
                  "seed %llu: %u values of %zu bytes fit: %s", (unsigned long long)seed, keys,
                  r->value_len, kv_error_detail());
    maybe_tidy(r);
    for (uint32_t key = 0; key < keys; key++)
        cr_assert_eq(kv_delete(r->m.db, &key, sizeof key, NULL, NULL), KV_OK, "%s",
                     kv_error_detail());
    maybe_tidy(r);
    kvi_sim_clock_advance(&r->m.env.clock, PAUSE_NS);
}

static void run(uint64_t seed)
{
    limit_run r = {.plan.options = KV_OPTIONS_INIT};

    kvt_rng_init(&r.rng, seed);
    r.plan.options.memory = (size_t)(4 + kvt_rng_below(&r.rng, 7)) << 20;
    r.plan.options.disk = r.plan.options.memory + kvt_rng_below(&r.rng, 2u << 20);
    r.plan.options.compression = KV_COMPRESS_NONE;
    r.value_len = VALUE_MAX >> kvt_rng_below(&r.rng, 7);
    r.keeps_up = kvt_rng_below(&r.rng, 2);
    kvt_machine_init(&r.m, &r.plan, seed);
    cr_assert_eq(kvt_machine_open(&r.m), KV_OK, "%s", kv_error_detail());
    for (unsigned round = 0; round < ROUNDS; round++)
        fill_and_empty(&r, seed);
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvt_machine_deinit(&r.m);
}

Test(limit, an_emptied_store_takes_puts_again)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run(seed + i);
}

#define LONG_KEY_MAX 4000u

/* Puts a long key without a value, or deletes it, and checks the size of the files. */
static int write_long_key(limit_run *r, uint32_t key, size_t key_len, bool deletes)
{
    uint64_t words[LONG_KEY_MAX / 8], used;
    int err;

    for (size_t i = 0; i < key_len / 8; i++)
        words[i] = kvi_mix64((uint64_t)key << 32 | i);
    err = deletes ? kv_delete(r->m.db, words, key_len, NULL, NULL)
                  : kv_put(r->m.db, words, key_len, NULL, 0, NULL, NULL);
    used = kvi_sim_fs_used(r->m.env.fs);
    cr_assert_leq(used, r->plan.options.disk,
                  "the %s of key %u, of %zu bytes, leaves %llu bytes on the disk",
                  deletes ? "delete" : "put", key, key_len, (unsigned long long)used);
    return err;
}

/* The sizes are in the same proportions as those of a host. */
static void delete_long_keys(size_t key_len, uint64_t limit)
{
    limit_run r = {0};
    uint32_t keys = 0;

    kvt_plan_tiny(&r.plan);
    r.plan.options.durability = KV_DISK;
    r.plan.options.disk = limit;
    r.plan.options.compression = KV_COMPRESS_NONE;
    r.plan.shape.memtable_bytes = r.plan.shape.segment_bytes = 32 << 10;
    r.plan.shape.table_bytes = 64 << 10;
    r.plan.shape.merge_tables = 10;
    r.plan.shape.level0_compact = 6;
    kvt_machine_init(&r.m, &r.plan, kvt_env_u64("SEED", 1));
    cr_assert_eq(kvt_machine_open(&r.m), KV_OK, "%s", kv_error_detail());
    while (write_long_key(&r, keys, key_len, false) == KV_OK)
        keys++;
    cr_assert_gt(keys, limit / key_len / 3, "%s", kv_error_detail());
    for (uint32_t key = 0; key < keys; key++)
        cr_assert_eq(write_long_key(&r, key, key_len, true), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvt_machine_deinit(&r.m);
}

/* The tombstone of a long key is as large as the entry that it hides. At these limits the reserve
 * covers all tombstones on their way down, unless they pile up. At larger ones, deletes
 * exceed the limit for a while, as kv.h allows. */
Test(limit, deletes_of_long_keys_keep_to_the_limit)
{
    for (size_t key_len = LONG_KEY_MAX / 4; key_len <= LONG_KEY_MAX; key_len *= 2) {
        delete_long_keys(key_len, 4u << 20);
        delete_long_keys(key_len, 6u << 20);
    }
}
