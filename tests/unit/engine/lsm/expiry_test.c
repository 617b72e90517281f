/*
 * Disk space of expired entries (lsm/expiry.h).
 */
#include "engine/lsm/expiry.h"
#include "unit/engine/lsm/fixture.h"

#define SECOND_NS KVI_SECOND_NS

static engine t;

static void begin(void)
{
    engine_begin(&t);
    t.options.shape.memtable_bytes = 16 << 10;
    t.options.shape.level0_compact = 4;
    t.options.shape.level0_stall = 8;
    engine_open(&t);
}

static void put_expiring(unsigned i, uint64_t ttl_ms)
{
    char key[16], value[ENGINE_VALUE_LEN];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT_EXPIRING,
                     .key = engine_key(key, i),
                     .value = engine_value(value, i, 0),
                     .expires_ms = kvi_os_wall_ms(t.env.os.clock) + (int64_t)ttl_ms};

    OK(engine_write_op(&t, &op));
}

static uint64_t table_bytes(void)
{
    return kvi_version_bytes(engine_version(&t));
}

static uint64_t written(void)
{
    return engine_stats(&t).compaction_write_bytes;
}

/* Each second adds a hundred keys that live for ten seconds, like sessions or samples. Returns the
 * largest size of the tables. */
static uint64_t live(unsigned from, unsigned seconds)
{
    uint64_t most = 0;

    for (unsigned s = from; s < from + seconds; s++) {
        for (unsigned i = 0; i < 100; i++)
            put_expiring(s * 100 + i, 10000);
        kvi_sim_clock_advance(&t.env.clock, SECOND_NS);
        engine_idle(&t);
        most = s >= from + 10 ? kvi_max_u64(most, table_bytes()) : 0;
    }
    return most;
}

Test(lsm_expiry, keys_in_order_of_time_take_the_space_of_live_ones)
{
    uint64_t early, late, before;

    begin();
    early = live(0, 30);
    before = written();
    late = live(30, 300);
    cr_assert_leq(late, early + early / 2, "%llu bytes, before %llu", (unsigned long long)late,
                  (unsigned long long)early);
    cr_assert_leq(written() - before, 30000 * (ENGINE_VALUE_LEN + 20) / 4, "tables go unread");
    engine_end(&t);
}

/* One key in ten never expires, so no table can be dropped unread. */
Test(lsm_expiry, live_keys_among_expired_ones_stay)
{
    begin();
    for (unsigned i = 0; i < 4000; i++)
        if (i % 10 == 0)
            engine_put(&t, i, 0);
        else
            put_expiring(i, 10000);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_gt(table_bytes(), 300000);
    kvi_sim_clock_advance(&t.env.clock, 20 * SECOND_NS);
    engine_put_all(&t, 5000, 5300, 0);
    engine_idle(&t);
    cr_assert_lt(table_bytes(), 120000, "%llu bytes", (unsigned long long)table_bytes());
    for (unsigned i = 0; i < 4000; i += 10) {
        engine_check(&t, i, i + 1, 0);
        engine_check_none(&t, i + 1, i + 10);
    }
    engine_end(&t);
}

/* An older value lies in a deeper table. Dropping the newer table with expired entries unread would
 * make it visible again. */
Test(lsm_expiry, an_expired_value_still_hides_an_older_one)
{
    begin();
    engine_put_all(&t, 0, 400, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    for (unsigned i = 0; i < 400; i++)
        put_expiring(i, 1000);
    OK(engine_flush(&t));
    kvi_sim_clock_advance(&t.env.clock, 2 * SECOND_NS);
    for (unsigned round = 0; round < 3; round++) {
        engine_request_compaction(&t);
        engine_idle(&t);
        engine_check_none(&t, 0, 400);
    }
    cr_assert_lt(table_bytes(), 2000, "both are gone: %llu bytes",
                 (unsigned long long)table_bytes());
    engine_end(&t);
}

/* A snapshot does not keep expired values. It still sees the older ones below. */
Test(lsm_expiry, a_snapshot_holds_older_values_alone)
{
    kvi_lsm_snapshot s;
    uint64_t before;

    begin();
    engine_put_all(&t, 0, 10, 0);
    OK(engine_flush(&t));
    kvi_lsm_snapshot_take(t.l, &s);
    for (unsigned i = 0; i < 2000; i++)
        put_expiring(i, 1000);
    OK(engine_flush(&t));
    engine_idle(&t);
    kvi_sim_clock_advance(&t.env.clock, 2 * SECOND_NS);
    before = table_bytes();
    engine_request_compaction(&t);
    engine_idle(&t);
    cr_assert_lt(table_bytes(), before / 2);
    engine_check_at(&t, 0, 10, 0, s.seq);
    engine_check_none(&t, 0, 2000);
    kvi_lsm_snapshot_drop(t.l, &s);
    engine_end(&t);
}

Test(lsm_expiry, expiry_is_known_after_a_restart)
{
    begin();
    for (unsigned i = 0; i < 4000; i++)
        put_expiring(i, 10000);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_reopen(&t);
    engine_idle(&t);
    cr_assert_gt(table_bytes(), 300000);
    kvi_sim_clock_advance(&t.env.clock, 20 * SECOND_NS);
    engine_put_all(&t, 5000, 5100, 0); /* does not flush, but lets the engine read the clock */
    engine_idle(&t);
    cr_assert_eq(table_bytes(), 0);
    engine_check_tidy(&t);
    engine_end(&t);
}

Test(lsm_expiry, an_idle_store_does_nothing_once_its_expired_values_are_gone)
{
    kvi_sim_fs_counts before;

    begin();
    engine_put_all(&t, 0, 3000, 0);
    for (unsigned i = 3000; i < 6000; i++)
        put_expiring(i, 10000);
    for (unsigned i = 0; i < 60; i++) {
        engine_idle(&t);
        kvi_sim_clock_advance(&t.env.clock, SECOND_NS);
    }
    before = *kvi_sim_fs_get_counts(t.env.fs);
    for (unsigned i = 0; i < 1000; i++) {
        kvi_sim_clock_advance(&t.env.clock, SECOND_NS);
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 0, "something runs");
    }
    cr_assert_eq(memcmp(&before, kvi_sim_fs_get_counts(t.env.fs), sizeof before), 0);
    engine_end(&t);
}
