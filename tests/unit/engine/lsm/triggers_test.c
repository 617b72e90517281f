/*
 * A given time (kvi_lsm_give_time()), and snapshots within one write, by which the replicas of a
 * commit log all read the same states.
 */
#include "engine/lsm/keyspace.h"
#include "unit/engine/lsm/one_engine.h"

#define OFFSET_MS 7000

static int64_t wall_ms(void)
{
    return kvi_os_wall_ms(t.env.os.clock);
}

static void pass(uint64_t ms)
{
    kvi_sim_clock_advance(&t.env.clock, ms * KVI_MS_NS);
    engine_idle(&t);
}

static void put_until(unsigned i, int64_t expires_ms)
{
    char key[16], value[ENGINE_VALUE_LEN];

    OK(engine_write_op(&t, &(kvi_lsm_op){KVI_KIND_PUT_EXPIRING, engine_key(key, i),
                                         engine_value(value, i, 0), expires_ms}));
}

static void flush(void)
{
    OK(engine_flush(&t));
    engine_request_compaction(&t);
    engine_idle(&t);
}

Test(lsm_given_time, alone_decides_what_is_reclaimed, .init = setup_idle, .fini = teardown)
{
    int64_t start_ms = wall_ms();

    kvi_lsm_give_time(t.l, start_ms, 0);
    put_until(0, start_ms + 1000);
    pass(60000);
    flush();
    cr_assert_eq(kvi_lsm_now_ms(t.l), start_ms);
    engine_check(&t, 0, 1, 0);
    kvi_lsm_give_time(t.l, start_ms + 1000, 0);
    engine_idle(&t);
    cr_assert_eq(engine_tables(&t), 0);
}

Test(lsm_given_time, counts_from_the_open_on, .init = setup_closed, .fini = teardown)
{
    static const kvi_lsm_traits plain;

    t.options.layout = KV_PLACED;
    t.options.placed = &plain;
    engine_open(&t);
    engine_idle(&t);
    put_until(0, wall_ms() + 1000);
    OK(engine_sync(&t));
    OK(engine_close(&t));
    pass(60000);
    t.options.placed_given_ms = 1;
    engine_open(&t);
    flush();
    cr_assert_eq(kvi_lsm_now_ms(t.l), 1);
    engine_check(&t, 0, 1, 0);
    kvi_lsm_give_time(t.l, 0, 0);
    cr_assert_eq(kvi_lsm_now_ms(t.l), wall_ms());
}

Test(lsm_given_time, leaves_the_stores_clock_alone, .init = setup_idle, .fini = teardown)
{
    int64_t far_ms = wall_ms() + 100 * KVI_DAY_MS;

    kvi_lsm_give_time(t.l, far_ms, 100 * KVI_DAY_MS);
    put_until(0, kvi_lsm_expiry_from(kvi_lsm_expiry_after(t.l, far_ms, 5), far_ms));
    kvi_lsm_expiry_found(t.l, far_ms, far_ms);
    cr_assert_eq(kvi_store_time_note_due(&t.l->time), KVI_STORE_TIME_NEVER);
    flush();
    engine_reopen(&t);
    cr_assert_eq(kvi_lsm_now_ms(t.l), wall_ms());
    cr_assert_eq(kvi_store_time_note(&t.l->time).last_expiry_ms, 0);
}

Test(lsm_given_time, converts_times_to_live_and_dates, .init = setup_idle, .fini = teardown)
{
    int64_t relative;

    kvi_lsm_give_time(t.l, wall_ms() + OFFSET_MS, OFFSET_MS);
    pass(3000);
    relative = kvi_lsm_expiry_after(t.l, kvi_lsm_now_ms(t.l), 250);
    cr_assert_eq(relative, -251);
    cr_assert_eq(kvi_lsm_expiry_from(relative, 1000), 1250);
    cr_assert_eq(kvi_lsm_expiry_from(77, 1000), 77);
    cr_assert_eq(kvi_lsm_expiry_from(0, 1000), 0);
    cr_assert_gt(kvi_lsm_expiry_from(INT64_MIN, INT64_MAX), 0);
    cr_assert_eq(kvi_lsm_expiry_date(t.l, relative), wall_ms() + 250);
    cr_assert_eq(kvi_lsm_expiry_at(t.l, wall_ms() + 9), wall_ms() + 9 + OFFSET_MS);
    cr_assert_eq(kvi_lsm_expiry_date(t.l, wall_ms() + 9 + OFFSET_MS), wall_ms() + 9);
}

Test(lsm_given_time, timers_back_off_while_it_stands_still, .init = setup_idle, .fini = teardown)
{
    int64_t at_ms = wall_ms() + OFFSET_MS + 500;
    unsigned wakes = 0;

    kvi_lsm_give_time(t.l, at_ms - 500, OFFSET_MS);
    pass(200);
    cr_assert_eq(kvi_lsm_until_ms(t.l, at_ms), 300);
    while (wall_ms() + OFFSET_MS < at_ms + 60000) {
        cr_assert_lt(++wakes, 30);
        pass(kvi_lsm_until_ms(t.l, at_ms));
    }
    kvi_lsm_give_time(t.l, at_ms, OFFSET_MS);
    cr_assert_eq(kvi_lsm_until_ms(t.l, at_ms), 0);
}

Test(lsm_snapshot_at, sees_the_middle_of_a_flushed_write, .init = setup_idle, .fini = teardown)
{
    char key[16], end[16], values[3][ENGINE_VALUE_LEN];
    const kvi_slice k = engine_key(key, 0);
    const kvi_lsm_op ops[] = {put_of(k, engine_value(values[0], 0, 1)),
                              put_of(k, engine_value(values[1], 0, 2)),
                              {KVI_KIND_DELETE_RANGE, k, engine_key(end, 1), 0},
                              put_of(k, engine_value(values[2], 0, 4)),
                              {KVI_KIND_DELETE, k, {NULL, 0}, 0}};
    kvi_lsm_write w = {.ops = ops, .count = 5};
    kvi_lsm_snapshot keeping, views[6];

    engine_compact_at(&t, 1);
    engine_put(&t, 0, 0);
    kvi_lsm_snapshot_take_keeping(t.l, &keeping);
    OK(engine_write(&t, &w));
    flush();
    for (unsigned i = 6; i-- > 0;)
        kvi_lsm_snapshot_take_at(t.l, &views[i], w.last_seq - 5 + i);
    kvi_lsm_snapshot_drop(t.l, &keeping);
    engine_put(&t, 0, 9);
    flush();
    for (unsigned i = 0; i < 6; i++) {
        unsigned edition = 99;
        bool deleted = i == 3 || i == 5;

        cr_assert_eq(engine_get(&t, 0, views[i].seq, &edition), deleted ? KV_ENOTFOUND : KV_OK);
        cr_assert_eq(edition, deleted ? 99 : i);
        kvi_lsm_snapshot_drop(t.l, &views[i]);
    }
}

Test(lsm_snapshot_at, spares_what_a_newer_snapshot_has_at_an_earlier_time, .init = setup_idle,
     .fini = teardown)
{
    kvi_lsm_snapshot keeping, earlier, later;

    kvi_lsm_give_time(t.l, 1000, 0);
    kvi_lsm_snapshot_take_keeping(t.l, &keeping);
    put_until(0, 1500);
    engine_put(&t, 1, 0);
    kvi_lsm_snapshot_take(t.l, &earlier);
    kvi_lsm_give_time(t.l, 2000, 0);
    kvi_lsm_snapshot_take_at(t.l, &later, earlier.seq - 1);
    kvi_lsm_snapshot_drop(t.l, &keeping);
    cr_assert(earlier.now_ms == 1000 && later.now_ms == 2000);
    flush();
    engine_check_at(&t, 0, 2, 0, earlier.seq);
    kvi_lsm_snapshot_drop(t.l, &earlier);
    kvi_lsm_snapshot_drop(t.l, &later);
}

Test(lsm_keyspace, a_version_is_taken_only_from_a_value_that_has_one)
{
    kvi_slice value = {"ab\2\1\0\0\0\0\0\0", 10};
    uint64_t seq = 0;

    for (unsigned i = 0; i < 2; i++) {
        kvi_keyspace_take_version(&value, &seq);
        cr_assert(value.len == 2 && seq == 0x102);
    }
}
