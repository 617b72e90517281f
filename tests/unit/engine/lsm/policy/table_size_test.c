/*
 * Tables grow with the store, and small ones are joined (lsm/policy/table_size.h).
 */
#include "engine/lsm/policy/requested.h"
#include "unit/engine/lsm/one_engine.h"

#define KEYS         6000u
#define LEVEL_TABLES 8u
#define TABLE_BYTES  (8u << 10)
#define STRIDE       2713u /* has no divisor in common with KEYS */

static void setup(void)
{
    engine_begin(&t);
    t.options.compression = KV_COMPRESS_NONE;
    t.options.shape.memtable_bytes = TABLE_BYTES;
    t.options.shape.table_bytes = TABLE_BYTES;
    t.options.shape.merge_tables = 8;
    t.options.shape.level0_compact = 2;
    t.options.shape.level_tables = LEVEL_TABLES;
}

typedef struct outcome {
    uint64_t tables, bytes, rewritten;
} outcome;

static outcome fill(uint32_t stride)
{
    outcome o = {0, 0, 0};
    kv_statistics s;

    engine_open(&t);
    for (uint32_t i = 0; i < KEYS; i++) {
        engine_put(&t, i * stride % KEYS, 1);
        engine_idle(&t);
    }
    engine_check(&t, 0, KEYS, 1);
    s = engine_stats(&t);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        o.tables += s.table_files[level];
        o.bytes += s.table_bytes[level];
    }
    o.rewritten = s.compaction_write_bytes;
    cr_assert_gt(o.bytes, 10 * LEVEL_TABLES * TABLE_BYTES);
    return o;
}

Test(lsm_table_size, keeps_the_tables_few_under_random_puts, .init = setup, .fini = teardown)
{
    outcome o = fill(STRIDE);

    cr_assert_leq(o.tables, 4 * LEVEL_TABLES, "%llu tables", (unsigned long long)o.tables);
}

Test(lsm_table_size, joins_the_tables_of_ascending_keys, .init = setup, .fini = teardown)
{
    outcome o = fill(1);

    cr_assert_leq(o.tables, 4 * LEVEL_TABLES, "%llu tables", (unsigned long long)o.tables);
    cr_assert_leq(o.rewritten, 3 * o.bytes, "%llu bytes rewritten of %llu",
                  (unsigned long long)o.rewritten, (unsigned long long)o.bytes);
}

Test(lsm_table_size, joins_nothing_in_a_store_with_few_tables, .init = setup, .fini = teardown)
{
    t.options.shape.level_tables = KEYS;
    cr_assert_eq(fill(1).rewritten, 0);
}

/* Without the limit on descriptions, the test above leaves more than 80 tables. */
Test(lsm_table_size, joins_tables_whose_descriptions_take_too_much, .init = setup, .fini = teardown)
{
    outcome o;

    t.options.shape.level_tables = KEYS;
    t.options.shape.description_bytes = 2 * LEVEL_TABLES * sizeof(kvi_version_file);
    o = fill(1);
    cr_assert_leq(o.tables, 2 * LEVEL_TABLES + 2, "%llu tables", (unsigned long long)o.tables);
    cr_assert_leq(o.rewritten, 8 * o.bytes, "%llu bytes rewritten of %llu",
                  (unsigned long long)o.rewritten, (unsigned long long)o.bytes);
}

/* Does a requested compaction of everything. It splits tables with much data under them, and a join
 * could put the parts together again. pauses: the compaction task looks for work between the steps,
 * as it does if the progress callback flushes, or waits until the timer has fired. */
static void compact_all(bool pauses)
{
    kvi_lsm_request request = {.done = false};
    uint64_t bytes;

    t.options.shape.level_tables = LEVEL_TABLES / 2;
    bytes = fill(STRIDE).bytes;
    OK(engine_flush(&t));
    request.seq = kvi_lsm_last_seq(t.l);
    while (!request.done) {
        engine_waiter w = engine_waiter_new();

        OK(engine_await(&t, &w, kvi_lsm_request_step(t.l, &request, &w.waiter)));
        cr_assert_lt(request.written, 5 * bytes, "the requested compaction does not end");
        if (pauses) {
            engine_idle(&t);
            engine_request_compaction(&t);
            engine_idle(&t);
        }
    }
    engine_check(&t, 0, KEYS, 1);
}

Test(lsm_table_size, joins_let_a_requested_compaction_end, .init = setup, .fini = teardown)
{
    compact_all(false);
}

Test(lsm_table_size, joins_between_its_steps_let_it_end, .init = setup, .fini = teardown)
{
    compact_all(true);
}

/* The keys differ in their last bytes, so the index has them whole, and ends each table early. */
Test(lsm_table_size, pauses_after_a_join_in_vain, .init = setup, .fini = teardown)
{
    static char key[500];
    static const char value[4000];
    kv_statistics s;

    t.memory = 1 << 20;
    t.options.shape.description_bytes = sizeof key;
    engine_open(&t);
    for (uint32_t i = 0; i < 600; i++) {
        (void)snprintf(key + sizeof key - 8, 8, "%07u", i);
        OK(engine_put_pair(&t, kvi_slice_of(key, sizeof key), kvi_slice_of(value, sizeof value)));
        cr_assert_lt(kvi_sim_exec_run_all(&t.env.exec, 1000), 1000, "the joins do not end");
    }
    s = engine_stats(&t);
    cr_assert_gt(t.l->join_after, 0, "no join was in vain");
    cr_assert_lt(s.compaction_write_bytes, 40 * 600 * sizeof value);
}
