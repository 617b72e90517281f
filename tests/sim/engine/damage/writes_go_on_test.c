/*
 * No compaction reads a table with missing ranges, so such tables and those between them take up
 * levels. Here several tables, one above the other, each lose a block with other keys. Then all
 * keys are overwritten twice.
 *
 * 1. No write fails, and every key has its last value.
 * 2. kv_compact() frees the replaced values beside the lost ranges.
 *
 * SEED: the first seed. SEEDS / 50 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "support/rot.h"

#define SEEDS     12u
#define WORTH     50u /* costs as much as this many seeds of the cluster swarm */
#define KEYS      6000u
#define STRIDE    2713u /* has no divisor in common with KEYS */
#define SPREAD    30u   /* a damaged table has one key of this many */
#define VALUE_LEN 100u

#define MUST(call) \
    cr_assert_eq(call, KV_OK, "SEED=%llu: %s", (unsigned long long)seed, kv_error_detail())

static kvt_machine m;
static uint64_t seed;

static void put(unsigned index, char edition)
{
    char key[16], value[VALUE_LEN];

    memset(value, edition, sizeof value);
    MUST(kv_put(m.db, key, (size_t)sprintf(key, "%05u", index), value, sizeof value, NULL, NULL));
}

/** An encrypted table loses a whole page. It is larger, so that this remains a small part. */
static unsigned table_scale(void)
{
    return kvt_secrecy_is_on() ? 6 : 1;
}

static void put_all(char edition, bool keeps_up)
{
    for (unsigned i = 0; i < KEYS; i++) {
        put(i * STRIDE % KEYS, edition);
        (void)kvi_sim_exec_run_all(&m.env.exec, keeps_up ? SIZE_MAX : 0);
    }
}

static void check_all(char edition)
{
    kv_result got = KV_RESULT_INIT;
    char key[16];

    for (unsigned i = 0; i < KEYS; i++) {
        MUST(kv_get(m.db, key, (size_t)sprintf(key, "%05u", i), NULL, &got));
        cr_assert_eq(*(const char *)got.values[0].data, edition);
    }
    kv_result_free(&got);
}

static const kvi_version *version(void)
{
    return atomic_load(&m.db->store->lsm->view)->version;
}

/** Flushes a table over all keys, and damages it at this percentage of its size. */
static void add_damaged_table(unsigned percent)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    const kvi_version_file *f;
    kvi_file_name name;

    for (unsigned i = percent % SPREAD; i < KEYS; i += SPREAD / table_scale())
        put(i, 'b');
    MUST(kv_flush(m.db));
    f = version()->level[0].files[0];
    kvi_file_name_table(name, f->number);
    kvt_rot_flip(m.env.fs, KVT_STORE_PATH, name, f->size * percent / 100);
    cr_assert_eq(kv_verify(m.db, &report), KV_ECORRUPT);
    (void)kvi_sim_exec_run_all(&m.env.exec, SIZE_MAX);
}

static void run(void)
{
    uint64_t tables, first, compact;
    kvt_plan plan;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    tables = 4 + kvt_rng_below(&rng, 6);
    first = kvt_rng_below(&rng, 9);
    kvt_secrecy_begin(seed);
    kvt_secrecy_change(1);
    kvt_plan_tiny(&plan);
    plan.options.durability = KV_MEMORY;
    plan.options.compression = KV_COMPRESS_NONE;
    plan.shape.memtable_bytes = plan.shape.table_bytes = table_scale() * (64 << 10);
    plan.shape.level0_compact = 2 + (uint32_t)kvt_rng_below(&rng, 5);
    kvt_machine_init(&m, &plan, seed);
    MUST(kvt_machine_open(&m));
    put_all('a', true);
    MUST(kv_compact(m.db, NULL, NULL, NULL, NULL));
    compact = kvi_version_bytes(version());
    for (uint64_t i = 0; i < tables; i++)
        add_damaged_table(5 + 9 * (unsigned)((first + 4 * i) % 9));
    put_all('c', kvt_rng_below(&rng, 2));
    put_all('d', kvt_rng_below(&rng, 2));
    check_all('d');
    MUST(kv_compact(m.db, NULL, NULL, NULL, NULL));
    check_all('d');
    cr_assert_lt(kvi_version_bytes(version()), compact + compact / 2,
                 "SEED=%llu: damaged tables keep the garbage of other keys",
                 (unsigned long long)seed);
    MUST(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
    kvt_secrecy_end();
}

Test(damage, writes_go_on_above_many_damaged_tables)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (seed = first; seed < first + seeds; seed++)
        run();
}
