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

/* --- random keys ---------------------------------------------------------------------------- */

#define MEMTABLE   (32u << 10)
#define ENTRY      140u /* bytes in a table */
#define LIFE_MS    300000u
#define KEYS_PRIME 999983u

typedef struct stream {
    unsigned memtables; /* memtables that are written within LIFE_MS */
    unsigned pause_ms;  /* between two groups of puts */
    unsigned keys;      /* that are written in turn */
    bool mixed;         /* nine values of ten live for a tenth of LIFE_MS */
    /* Results, after two lives: compacted bytes in percent of the flushed ones, and the largest
     * size of the tables in percent of the live data. */
    uint64_t rewritten, space;
} stream;

static stream run_stream(stream s)
{
    uint64_t per_life = (uint64_t)s.memtables * MEMTABLE / (ENTRY + 30), most = 0, n = 0;
    uint64_t live = kvi_min_u64(s.mixed ? per_life * 19 / 100 : per_life, s.keys) * ENTRY;
    kv_statistics before = KV_STATISTICS_INIT;

    engine_start(&t, 8 << 20, (kvi_lsm_sizes){.memtable_bytes = MEMTABLE, .table_bytes = MEMTABLE});
    for (uint64_t ms = 0; ms < UINT64_C(4) * LIFE_MS; ms += s.pause_ms) {
        for (; n < ms * per_life / LIFE_MS; n++) {
            put_expiring((unsigned)(n % s.keys * 618034 % KEYS_PRIME),
                         s.mixed && n % 10 > 0 ? LIFE_MS / 10 : LIFE_MS);
            engine_idle(&t);
        }
        for (unsigned waited_ms = 0; waited_ms < s.pause_ms; waited_ms += 500) {
            kvi_sim_clock_advance(&t.env.clock, 500 * KVI_MS_NS);
            engine_idle(&t);
        }
        if (ms == UINT64_C(2) * LIFE_MS)
            before = engine_stats(&t);
        most = ms > UINT64_C(2) * LIFE_MS ? kvi_max_u64(most, table_bytes()) : 0;
    }
    s.rewritten = (written() - before.compaction_write_bytes) * 100 /
                  (engine_stats(&t).flush_bytes - before.flush_bytes);
    s.space = most * 100 / live;
    engine_end(&t);
    return s;
}

Test(lsm_expiry, random_keys_are_rewritten_once_or_twice)
{
    for (unsigned i = 0; i < 4; i++) {
        stream s = run_stream((stream){
            .memtables = i / 2 ? 96 : 32, .pause_ms = i % 2 ? 5000 : 500, .keys = KEYS_PRIME});

        cr_expect_leq(s.rewritten, i / 2 ? 230 : 140, "case %u: %u %%", i, (unsigned)s.rewritten);
        cr_expect_leq(s.space, 150, "case %u: %u %%", i, (unsigned)s.space);
    }
}

Test(lsm_expiry, mixed_and_renewed_values_take_at_most_twice_their_space)
{
    stream mixed =
        run_stream((stream){.memtables = 200, .pause_ms = 500, .keys = KEYS_PRIME, .mixed = true});
    stream renewed = run_stream((stream){.memtables = 200, .pause_ms = 500, .keys = 8000});

    cr_expect_leq(mixed.space, 200, "%u %%", (unsigned)mixed.space);
    cr_expect_leq(renewed.space, 200, "%u %%", (unsigned)renewed.space);
}
