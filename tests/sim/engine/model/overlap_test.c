/*
 * Reads of cold data overlap. Stores have short entries, long keys or large values in several
 * sorted runs. They are read with whole indexes and with pieces, right after opening and with open
 * tables, and on systems that can and cannot read without waiting.
 *
 * 1. kv_get_many() waits for the device a few times for each run, not for each key or table. It
 *    reads little more than single gets, and needs no more file descriptors.
 * 2. A backward scan waits a few times for each table and megabyte. A short one reads little.
 *
 * SEED: the first seed. SEEDS / 300 stores of each kind are made (sim/scale.h). LOG=1 prints the
 * costs.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/machine.h"
#include "sim/engine/model/page_cache.h"
#include "sim/scale.h"
#include "system/base/bytes.h"

#define KINDS 3u /* of entries; the seed selects one */
#define WORTH 300u

#define RECORDS_MAX 20000u
#define KEY_MAX     600u
#define VALUE_MAX   (160u << 10)
#define ASKED       300u /* more than the lookups that are suspended at once */
#define SHORT_SCAN  4u
#define TABLE_BYTES (256u << 10)
#define OPEN_BYTES  (20u << 10) /* that opening a table may read in vain */

typedef struct entries {
    uint32_t count, key_len, value_len, table_bytes;
} entries;

static const entries kinds[KINDS] = {{RECORDS_MAX, 12, 200, TABLE_BYTES},
                                     {4000, KEY_MAX, 200, TABLE_BYTES},
                                     {100, 12, VALUE_MAX, 32 * TABLE_BYTES}};

enum variant { IN_PIECES = 1, TABLES_OPEN = 2, READ_CACHED = 4, VARIANTS = 8 };

typedef struct cost {
    uint64_t waits, bytes;
} cost;

static struct {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    entries kind;
    uint64_t seed, began_ns, runs, tables;
    unsigned variant;
    uint64_t stamps[RECORDS_MAX]; /* the beginning of each value; 0: there is none */
    uint32_t asked[ASKED];
} t;

#define CASE       "SEED=%llu, variant %u: "
#define THIS_CASE  (unsigned long long)t.seed, t.variant
#define MUST(call) cr_assert_eq(call, KV_OK, CASE "%s: %s", THIS_CASE, #call, kv_error_detail())

static void check_at_most(const char *what, uint64_t is, uint64_t most)
{
    char text[100];

    (void)snprintf(text, sizeof text, "%llu %s, at most %llu", (unsigned long long)is, what,
                   (unsigned long long)most);
    if (kvt_env_u64("LOG", 0))
        fprintf(stderr, CASE "%s\n", THIS_CASE, text);
    cr_expect(is <= most, CASE "%s", THIS_CASE, text);
}

static kv_slice key_of(char text[KEY_MAX + 1], uint32_t n)
{
    (void)snprintf(text, KEY_MAX + 1, "%0*u", (int)t.kind.key_len, n);
    return kvi_slice_of(text, t.kind.key_len);
}

static void change(uint32_t n)
{
    static uint8_t value[VALUE_MAX];
    char text[KEY_MAX + 1];
    kv_slice key = key_of(text, n);

    t.stamps[n] = kvt_rng_below(&t.rng, 8) ? kvt_rng_next(&t.rng) | 1 : 0;
    kvi_put_u64(value, t.stamps[n]);
    if (t.stamps[n])
        MUST(kv_put(t.m.db, key.data, key.len, value, t.kind.value_len, NULL, NULL));
    else
        MUST(kv_delete(t.m.db, key.data, key.len, NULL, NULL));
}

static void make_store(uint64_t seed)
{
    t.seed = seed;
    t.kind = kinds[seed % KINDS];
    kvt_rng_init(&t.rng, seed);
    kvt_plan_tiny(&t.plan);
    t.plan.shape = (kvi_lsm_sizes){.block_bytes = 256,
                                   .level0_compact = 8,
                                   .level0_stall = 16,
                                   .memtable_bytes = t.kind.table_bytes,
                                   .table_bytes = t.kind.table_bytes};
    t.plan.options.memory = 128 << 20;
    t.plan.options.durability = KV_MEMORY;
    t.plan.options.compression = KV_COMPRESS_NONE;
    kvt_machine_init(&t.m, &t.plan, seed);
    MUST(kvt_machine_open(&t.m));
    for (uint32_t n = 0; n < t.kind.count; n++)
        change(n);
    MUST(kv_compact(t.m.db, NULL, NULL, NULL, NULL));
    for (uint64_t runs = 1 + kvt_rng_below(&t.rng, 3); runs > 0; runs--) {
        for (uint32_t i = 0; i < t.kind.count / 32; i++)
            change((uint32_t)kvt_rng_below(&t.rng, t.kind.count));
        MUST(kv_flush(t.m.db));
    }
    (void)kvi_sim_exec_run_all(&t.m.env.exec, SIZE_MAX);
    t.plan.options.flags |= KV_READ_ONLY; /* all variants find the same tables */
}

/** Opens the store again with empty caches, and begins a measurement. */
static void begin_cold(void)
{
    const kvi_version *v;
    kvi_lsm_table *table;
    kvi_lsm *l;

    MUST(kvt_machine_close(&t.m));
    kvi_sim_env_restart(&t.m.env);
    kvt_page_cache_attach(&t.m.env, t.variant & READ_CACHED);
    t.plan.shape.whole_bytes = t.variant & IN_PIECES ? 1 : 0;
    MUST(kvt_machine_open(&t.m));
    l = t.m.db->store->lsm;
    v = atomic_load(&l->view)->version;
    t.runs = t.tables = 0;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++, t.tables++) {
            t.runs += level == 0 || i == 0;
            if (t.variant & TABLES_OPEN) {
                MUST(kvi_lsm_tables_pin(&l->tables, v->level[level].files[i], &table));
                kvi_lsm_table_unref(table);
            }
        }
    (void)kvt_page_cache_drop();
    t.began_ns = kvi_os_mono_ns(t.m.env.os.clock);
}

static cost measured(void)
{
    uint64_t ns = kvi_os_mono_ns(t.m.env.os.clock) - t.began_ns;

    return (cost){ns / KVT_DEVICE_NS, kvt_page_cache_drop()};
}

static cost get_asked(bool together)
{
    static char texts[ASKED][KEY_MAX + 1];
    static kv_result results[ASKED];
    kv_slice keys[ASKED];
    int codes[ASKED];

    begin_cold();
    for (size_t i = 0; i < ASKED; i++) {
        keys[i] = key_of(texts[i], t.asked[i]);
        results[i] = (kv_result)KV_RESULT_INIT;
        if (!together)
            codes[i] = kv_get(t.m.db, keys[i].data, keys[i].len, NULL, &results[i]);
    }
    if (together)
        MUST(kv_get_many(t.m.db, keys, ASKED, NULL, results, codes));
    for (size_t i = 0; i < ASKED; i++) {
        uint64_t stamp = t.stamps[t.asked[i]];

        cr_assert_eq(codes[i], stamp ? KV_OK : KV_ENOTFOUND, CASE "key %zu", THIS_CASE, i);
        cr_assert(!stamp || kvi_get_u64(results[i].values[0].data) == stamp);
        kv_result_free(&results[i]);
    }
    return measured();
}

static void check_gets(void)
{
    cost single, together;
    uint64_t chain;

    for (size_t i = 0; i < ASKED; i++)
        t.asked[i] = (uint32_t)kvt_rng_below(&t.rng, t.kind.count);
    single = get_asked(false);
    together = get_asked(true);
    /* The longest chain has all parts of each run, and two reads that open tables. The first key,
     * the next 256, and the rest may each need one. */
    chain = t.runs * (t.variant & IN_PIECES ? 3 : 1) + 2;
    check_at_most("waits of kv_get_many()", together.waits, 3 * chain);
    check_at_most("bytes for kv_get_many()", together.bytes,
                  single.bytes * 3 / 2 + (t.variant & TABLES_OPEN ? 0 : t.tables * OPEN_BYTES));
}

static void check_few_descriptors(void)
{
    t.variant = IN_PIECES;
    kvi_sim_fs_set_faults(t.m.env.fs, &(kvi_sim_fs_faults){.files_max = (uint32_t)t.runs + 6});
    (void)get_asked(false);
    (void)get_asked(true);
}

static cost scan_backwards(uint32_t limit)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    begin_cold();
    MUST(kv_iter_open(t.m.db, NULL, &it));
    for (uint32_t n = t.kind.count; n-- > t.kind.count - limit;)
        if (t.stamps[n]) {
            MUST(kv_iter_prev(it, &e));
            cr_assert_eq(kvi_get_u64(e.value.data), t.stamps[n], CASE "key %u", THIS_CASE, n);
        }
    kv_iter_close(it);
    return measured();
}

static void check_scans(void)
{
    uint64_t entry = t.kind.key_len + t.kind.value_len;
    cost all;

    t.variant = TABLES_OPEN;
    all = scan_backwards(t.kind.count);
    check_at_most("waits of a backward scan", all.waits, 5 * t.tables + all.bytes / (512 << 10));
    check_at_most("bytes for a short backward scan", scan_backwards(SHORT_SCAN).bytes,
                  t.runs * ((64 << 10) + entry * 5 * SHORT_SCAN));
}

Test(model, cold_reads_overlap)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = KINDS * kvt_seeds(WORTH, 1);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        make_store(seed);
        for (t.variant = 0; t.variant < VARIANTS; t.variant++)
            check_gets();
        check_scans();
        check_few_descriptors();
        MUST(kvt_machine_close(&t.m));
        kvt_machine_deinit(&t.m);
    }
}
