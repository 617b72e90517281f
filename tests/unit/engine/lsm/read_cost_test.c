/*
 * The cost of runs for readers: which reads add to it, and when it pays for a merge or a flush.
 */
#include "unit/engine/lsm/one_engine.h"

static void setup(void)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 8; /* the usual compaction does not start */
    t.options.shape.level0_stall = 12;
    engine_open(&t);
    engine_idle(&t);
}

static uint32_t tables_in(uint32_t level)
{
    return engine_stats(&t).table_files[level];
}

/* Adds a table over all keys to level 0. */
static void add_table(unsigned generation)
{
    engine_put_all(&t, 0, 300, generation);
    OK(engine_flush(&t));
    engine_idle(&t);
}

static uint64_t compactions(void)
{
    kv_statistics s = KV_STATISTICS_INIT;

    kvi_lsm_stats(t.l, &s);
    return s.compactions;
}

/* Renews an iterator this many times, then runs the background tasks. */
static void seek(uint64_t times)
{
    static const kvi_lsm_bounds whole = {{0}, {0}};
    kvi_lsm_iter *it;

    OK(kvi_lsm_iter_open(t.l, &whole, KVI_LSM_SEQ_LATEST, &it));
    for (uint64_t i = 0; i < times; i++) {
        OK(kvi_lsm_iter_next(it, NULL));
        OK(kvi_lsm_iter_renew(it, NULL, KVI_LSM_SEQ_LATEST));
    }
    kvi_lsm_iter_close(it);
    engine_idle(&t);
}

Test(lsm_read_cost, iterators_pay_for_it, .init = setup, .fini = teardown)
{
    uint64_t price, each = 2 * KVI_LSM_READ_COST_SEEK; /* a merge would save two of three tables */

    for (unsigned i = 0; i < 3; i++)
        add_table(i);
    cr_assert_eq(tables_in(0), 3);
    price = engine_stats(&t).table_bytes[0];
    seek(price / each - 1);
    cr_assert_eq(tables_in(0), 3, "it is not paid for yet");
    seek(2);
    cr_assert_eq(tables_in(0), 0);
    cr_assert_gt(tables_in(KV_LEVELS - 1), 0);
    cr_assert_eq(compactions(), 1);
    engine_check(&t, 0, 300, 2);
    seek(2 * price / each);
    cr_assert_eq(compactions(), 1, "there is nothing left to merge");
}

Test(lsm_read_cost, gets_pay_for_it, .init = setup, .fini = teardown)
{
    uint64_t price;

    add_table(0);
    engine_put(&t, 0, 1);
    engine_put_all(&t, 999900, 999999, 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(tables_in(0), 2);
    price = engine_stats(&t).table_bytes[0];
    for (uint64_t paid = 0; paid <= 2 * price; paid += 299 * KVI_LSM_READ_COST_GET)
        engine_check(&t, 1, 300, 0);
    engine_idle(&t);
    cr_assert_eq(compactions(), 1);
    engine_check(&t, 1, 300, 0);
}

Test(lsm_read_cost, each_table_is_paid_for_separately, .init = setup, .fini = teardown)
{
    add_table(0);
    seek(10000);
    cr_assert_eq(tables_in(0), 1);
    add_table(1);
    cr_assert_eq(tables_in(0), 2, "what was read before is no reason");
    seek(10000);
    cr_assert_eq(tables_in(0), 0);
    add_table(2);
    cr_assert_eq(tables_in(0), 1);
    seek(10000);
    cr_assert_eq(tables_in(0), 0);
    engine_check(&t, 0, 300, 2);
}

Test(lsm_read_cost, single_pass_reads_a_range_at_once, .init = setup, .fini = teardown)
{
    char from[16], to[16];
    const kvi_lsm_bounds range = {engine_key(from, 100), engine_key(to, 160)};
    uint64_t reads;
    unsigned count = 0;
    kvi_lsm_iter *it;

    add_table(1);
    add_table(2);
    OK(kvi_lsm_iter_open_one_pass(t.l, &range, KVI_LSM_SEQ_LATEST, &it));
    memset(to, 0, sizeof to); /* the iterator has its own copy */
    reads = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_READ];
    while (kvi_lsm_iter_next(it, NULL) == KV_OK)
        count++;
    kvi_lsm_iter_close(it);
    cr_assert_eq(count, 60);
    reads = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_READ] - reads;
    cr_assert_leq(reads, 2, "%u reads of two tables", (unsigned)reads);
}

Test(lsm_read_cost, single_passes_do_not_pay_for_it, .init = setup, .fini = teardown)
{
    static const kvi_lsm_bounds whole = {{0}, {0}};
    kvi_lsm_iter *it;
    uint64_t cached;

    add_table(1);
    add_table(2);
    cached = engine_stats(&t).memory_cache;
    for (unsigned i = 0; i < 20; i++) {
        unsigned count = 0;

        OK(kvi_lsm_iter_open_one_pass(t.l, &whole, KVI_LSM_SEQ_LATEST, &it));
        while (kvi_lsm_iter_next(it, NULL) == KV_OK)
            count++;
        cr_assert_eq(count, 300);
        kvi_lsm_iter_close(it);
    }
    engine_idle(&t);
    cr_assert_eq(compactions(), 0);
    cr_assert_eq(engine_stats(&t).memory_cache, cached);
    seek(100);
    cr_assert_eq(compactions(), 1);
}

/* --- the memtable ------------------------------------------------------------------------- */

typedef int open_fn(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t seq, kvi_lsm_iter **out);

/* Fills this share of the memtable with puts of `count` keys, every second one from `first` on. */
static void fill_memtable(unsigned percent, unsigned first, unsigned count)
{
    size_t bytes = t.l->shape.memtable_bytes * percent / 100;

    for (unsigned i = 0; kvi_memtable_claimed(t.l->active) < bytes; i++)
        engine_put(&t, first + i % count * 2, 1);
}

/* Scans the store 20 times, each time after some puts. Returns the flushes that this has caused. */
static uint64_t flushes_by_scans(open_fn *open_iter, unsigned puts)
{
    static const kvi_lsm_bounds whole = {{0}, {0}};
    uint64_t before = engine_stats(&t).flushes;
    kvi_lsm_iter *it;

    for (unsigned i = 0; i < 20; i++) {
        engine_put_all(&t, 0, puts, 1);
        OK(open_iter(t.l, &whole, KVI_LSM_SEQ_LATEST, &it));
        while (kvi_lsm_iter_next(it, NULL) == KV_OK)
            ;
        kvi_lsm_iter_close(it);
        engine_idle(&t);
    }
    return engine_stats(&t).flushes - before;
}

Test(lsm_read_cost, scans_flush_overwrites_when_writes_subside, .init = setup, .fini = teardown)
{
    add_table(0);
    fill_memtable(20, 0, 150);
    cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open, 0), 0, "the table would be too small");
    fill_memtable(30, 0, 150);
    cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open, 4), 0, "the writer will fill the memtable");
    cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open_one_pass, 0), 0);
    cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open, 0), 1);
    engine_check(&t, 0, 5, 1);
    engine_check(&t, 5, 6, 0);
}

Test(lsm_read_cost, scans_flush_the_versions_of_a_hot_key, .init = setup, .fini = teardown)
{
    fill_memtable(50, 0, 1);
    cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open, 0), 1);
}

Test(lsm_read_cost, scans_do_not_flush_appended_keys, .init = setup, .fini = teardown)
{
    add_table(0);
    fill_memtable(50, 300, 10000);
    for (unsigned i = 0; i < 20; i++) /* each scan enters the memtable only once */
        cr_assert_eq(flushes_by_scans(kvi_lsm_iter_open, 0), 0);
}
