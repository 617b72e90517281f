/*
 * Write, read and space amplification, with new keys and with overwritten ones. The shape
 * is that of a budget of 64 MiB.
 */
#include "support/rng.h"
#include "unit/engine/lsm/one_engine.h"

#define KEYS      16000u
#define VALUE_LEN 1000u
#define USER      ((uint64_t)KEYS * (VALUE_LEN + 9)) /* 9: length of engine_key() */
#define UPPER     (KV_LEVELS - 2u)                   /* the level above the last */

static void setup(void)
{
    engine_begin(&t);
    t.options.shape = (kvi_lsm_sizes){0};
    t.memory = 64 << 20;
    engine_open(&t);
}

/* Puts all keys in a scattered order. Background tasks keep up. */
static void put_all(unsigned edition)
{
    static char value[VALUE_LEN];

    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        kvi_lsm_op op = {.kind = KVI_KIND_PUT,
                         .key = engine_key(key, (i * 7919 + edition) % KEYS),
                         .value = kvi_slice_of(value, sizeof value)};

        memset(value, (int)(i + edition), sizeof value);
        OK(engine_write_op(&t, &op));
        if (i % 100 == 0)
            engine_idle(&t);
    }
    OK(engine_flush(&t));
    engine_idle(&t);
}

static uint64_t written(void)
{
    kv_statistics s = KV_STATISTICS_INIT;

    kvi_lsm_stats(t.l, &s);
    return s.log_bytes + s.flush_bytes + s.compaction_write_bytes;
}

static void weigh(void *sum, const char *name)
{
    uint64_t *bytes = sum;
    kvi_buf contents;

    kvi_buf_init(&contents, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &contents));
    *bytes += contents.len;
    kvi_buf_deinit(&contents);
}

/* Returns the size of all files in percent of the user's bytes. */
static uint64_t at_rest(void)
{
    uint64_t bytes = 0;

    OK(kvi_sim_fs_each_file(t.env.fs, ENGINE_PATH, weigh, &bytes));
    return bytes * 100 / USER;
}

Test(lsm_compact_bytes, new_keys_are_written_twice, .init = setup, .fini = teardown)
{
    put_all(0);
    cr_assert_leq(written() * 100 / USER, 220, "%llu %%",
                  (unsigned long long)(written() * 100 / USER));
    cr_assert_leq(at_rest(), 130, "files take %llu %%", (unsigned long long)at_rest());
}

Test(lsm_compact_bytes, overwritten_ones_give_their_space_back, .init = setup, .fini = teardown)
{
    uint64_t before, hash;

    put_all(0);
    before = written();
    for (unsigned edition = 1; edition <= 5; edition++) {
        put_all(edition);
        cr_assert_leq(at_rest(), 190, "files take %llu %% after edition %u",
                      (unsigned long long)at_rest(), edition);
    }
    before = (written() - before) * 100 / (5 * USER);
    cr_assert_leq(before, 360, "%llu %%", (unsigned long long)before);
    hash = engine_hash(&t);
    kvi_sim_clock_advance(&t.env.clock, KVI_HOUR_NS);
    engine_idle(&t);
    cr_assert_eq(engine_hash(&t), hash, "an idle store writes");
}

/* Puts a value that compression shrinks by half. */
static void put_half_random(kvt_rng *rng, unsigned i)
{
    char key[16], value[VALUE_LEN] = {0};

    for (size_t k = 0; k < sizeof value / 2; k++)
        value[k] = (char)kvt_rng_below(rng, 256);
    OK(engine_put_pair(&t, engine_key(key, i), kvi_slice_of(value, sizeof value)));
}

/* The keys of the tables alternate, so the merge changes its source with almost every entry. */
Test(lsm_compact_bytes, a_compaction_reads_its_tables_once)
{
    static const size_t budgets[] = {4 << 20, 5 << 20, 48 << 20, 64 << 20};
    enum { TABLES = 4, ENTRIES = 4000 };

    for (size_t b = 0; b < sizeof budgets / sizeof *budgets; b++) {
        kv_statistics s = KV_STATISTICS_INIT;
        uint64_t reads;
        kvt_rng rng;

        kvt_rng_init(&rng, 1);
        engine_begin(&t);
        t.options.shape = (kvi_lsm_sizes){.level0_compact = TABLES};
        t.options.compression = 1;
        t.memory = budgets[b];
        engine_open(&t);
        for (unsigned table = 0; table < 2 * TABLES; table++) { /* level 0 is not compressed */
            for (unsigned i = table % TABLES; i < ENTRIES; i += TABLES)
                put_half_random(&rng, i);
            OK(engine_flush(&t));
            engine_idle(&t);
        }
        kvi_lsm_stats(t.l, &s);
        cr_assert_gt(s.compaction_read_bytes, 0);
        reads = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_READ];
        cr_assert_lt(reads, ENTRIES / 2, "%llu reads with %zu bytes", (unsigned long long)reads,
                     budgets[b]);
        engine_end(&t);
    }
}

/* The keys differ only at their ends, so the index has whole keys, and they compress to nothing. */
Test(lsm_compact_bytes, long_keys_make_no_index_that_fills_the_budget)
{
    enum { MEMORY = 4 << 20, KEY_LEN = 4000, ENTRIES = 1200 };
    static char key[KEY_LEN + 16];
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t tables = 0;

    engine_begin(&t);
    t.options.shape = (kvi_lsm_sizes){.level0_compact = 1};
    t.options.compression = 1;
    t.memory = MEMORY;
    engine_open(&t);
    for (unsigned i = 0; i < ENTRIES; i++) {
        size_t len = KEY_LEN + engine_key(key + KEY_LEN, i * 7919 % ENTRIES).len;

        OK(engine_put_pair(&t, kvi_slice_of(key, len), kvi_slice_of("v", 1)));
    }
    OK(engine_flush(&t));
    engine_idle(&t);
    kvi_lsm_stats(t.l, &s);
    for (unsigned level = 1; level < KV_LEVELS; level++)
        tables += s.table_files[level];
    /* The indexes have an eighth of all keys. */
    cr_assert_geq(tables, ENTRIES * KEY_LEN / 8 / (MEMORY / 24), "one index has too many keys");
    cr_assert_leq(tables, 12);
    engine_end(&t);
}

/* Puts values that repeat one half, so that both kinds of compression shrink them. Only Huffman
 * codes shrink the half itself, which has 4 random bits in each byte. Ends early when the last two
 * levels both have tables. */
static void put_digits(unsigned entries)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned i = 0; i < entries; i++) {
        char key[16], value[VALUE_LEN];

        for (size_t k = 0; k < VALUE_LEN / 2; k++)
            value[k] = value[VALUE_LEN / 2 + k] = (char)('a' + kvt_rng_below(&rng, 16));
        OK(engine_put_pair(&t, engine_key(key, i * 7919 % entries),
                           kvi_slice_of(value, VALUE_LEN)));
        engine_idle(&t);
        if (engine_version(&t)->level[UPPER].count > 0 &&
            engine_version(&t)->level[UPPER + 1].count > 0 && i > entries / 2)
            return;
    }
}

/* Sets *upper and *last to the size of the last two levels, in percent of their values. */
static void measure_levels(int compression, uint64_t disk, uint64_t *upper, uint64_t *last)
{
    engine_begin(&t);
    t.options.shape = (kvi_lsm_sizes){.memtable_bytes = 8 << 10,
                                      .segment_bytes = 32 << 10,
                                      .table_bytes = 16 << 10,
                                      .level0_compact = 2};
    t.options.compression = compression;
    t.options.disk = disk;
    engine_open(&t);
    put_digits(900);
    for (unsigned level = UPPER; level < KV_LEVELS; level++) {
        const kvi_version *v = engine_version(&t);
        uint64_t bytes = 0, entries = 0;

        for (uint32_t i = 0; i < v->level[level].count; i++) {
            bytes += v->level[level].files[i]->size;
            entries += v->level[level].files[i]->entries;
        }
        cr_assert_gt(entries, 0, "level %u is empty", level);
        *(level == UPPER ? upper : last) = bytes * 100 / (entries * VALUE_LEN);
    }
    engine_end(&t);
}

Test(lsm_compact_bytes, tables_above_older_data_are_compressed_fast_if_there_is_space)
{
    uint64_t upper, last;

    measure_levels(1, 0, &upper, &last);
    cr_assert(upper > 45 && upper < 75, "the upper level has %d %%", (int)upper);
    cr_assert_lt(last, 40, "the last level has %d %%", (int)last);
    measure_levels(KV_COMPRESS_FAST, 0, &upper, &last);
    cr_assert(last > 45 && last < 75, "KV_COMPRESS_FAST leaves %d %%", (int)last);
    measure_levels(1, 2 << 20, &upper, &last);
    cr_assert_lt(upper, 40, "tables grow to %d %% on a small disk", (int)upper);
}
