/*
 * A store's time, through the public calls, in the cases in which the true time is not the whole
 * answer: crashes, and downtime that a store learns late. model/clocks has the others.
 */
#include "unit/api/one_store.h"

#define SECOND KVI_SECOND_MS
#define MINUTE KVI_MINUTE_MS
#define HOUR   KVI_HOUR_MS
#define DAY    KVI_DAY_MS
#define YEAR   (365 * DAY)

#define TIME_TEST(name) Test(store_time, name, .init = begin, .fini = end)

static kv_options options;

static void begin(void)
{
    options = (kv_options)KV_OPTIONS_INIT;
    options.mode = KV_STEPPED;
    options.memory = (size_t)4 << 20;
    kvt_store_start(&t, &options);
}

static void put(const char *key, int64_t ttl_ms)
{
    kvt_put_for(t.db, key, "v", (uint64_t)ttl_ms);
}

static bool has(const char *key)
{
    return kv_get(t.db, key, strlen(key), NULL, NULL) == KV_OK;
}

/** Lets time pass, while the open store does its background work. */
static void run(int64_t ms)
{
    uint64_t end_ns = t.env.clock.now_ns + (uint64_t)ms * KVI_MS_NS;

    do {
        uint64_t timer_ns;

        (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
        timer_ns = kvi_sim_exec_timer_ns(&t.env.exec);
        kvi_sim_clock_advance(&t.env.clock, kvi_min_u64(timer_ns, end_ns - t.env.clock.now_ns));
    } while (t.env.clock.now_ns < end_ns);
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
}

static void expires_after(const char *key, int64_t ms)
{
    run(ms - 1);
    cr_assert(has(key), "%s has expired early", key);
    run(1);
    cr_assert(!has(key), "%s expires late", key);
}

static void set_clock(int64_t ahead_ms)
{
    t.env.clock.wall_offset_ms = KVI_SIM_EPOCH_MS + ahead_ms;
}

static void lose_date(void)
{
    t.env.clock.wall_offset_ms = -(int64_t)(t.env.clock.now_ns / KVI_MS_NS);
}

/** Closes the store, loses all that was not synced, and lets the downtime pass. */
static void shut_down(int64_t downtime_ms)
{
    OK(kv_close(t.db));
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    kvt_pass_ms(&t, (uint64_t)downtime_ms);
}

static void lose_power(void)
{
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)kv_close(t.db);
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
}

static void boot(void)
{
    OK(kvi_api_open("store", &options, &t.env.os, NULL, &t.db));
}

static void boot_in_1970(void)
{
    lose_date();
    boot();
}

static uint64_t mutations(void)
{
    return kvi_sim_fs_get_counts(t.env.fs)->mutations;
}

/* --- nothing is revived ----------------------------------------------------------------------- */

TIME_TEST(a_value_that_expired_unseen_stays_so_after_a_power_loss)
{
    put("short", 10 * MINUTE);
    put("middle", 8 * DAY);
    put("long", YEAR);
    run(9 * DAY);
    lose_power();
    boot_in_1970();
    cr_assert(!has("short") && !has("middle") && has("long"));
}

TIME_TEST(a_value_that_a_read_has_missed_stays_expired_after_a_power_loss)
{
    put("token", 5 * SECOND);
    put("long", YEAR);
    expires_after("token", 5 * SECOND);
    run(0);
    lose_power();
    boot_in_1970();
    cr_assert(!has("token") && has("long"));
}

TIME_TEST(a_session_that_only_misses_a_value_keeps_it_expired)
{
    put("token", HOUR);
    shut_down(DAY);
    boot();
    cr_assert(!has("token"));
    shut_down(0);
    options.flags = KV_READ_ONLY;
    boot_in_1970();
    cr_assert(!has("token"));
}

TIME_TEST(a_power_loss_does_not_prolong_a_value_by_an_earlier_downtime)
{
    shut_down(YEAR);
    boot();
    put("token", HOUR);
    run(0);
    lose_power();
    boot_in_1970();
    expires_after("token", HOUR);
}

/* --- downtime --------------------------------------------------------------------------------- */

TIME_TEST(downtime_counts_when_the_clock_returns)
{
    put("hour", HOUR);
    put("week", 7 * DAY);
    shut_down(DAY);
    boot_in_1970();
    cr_assert(has("hour"));
    set_clock(0);
    cr_assert(!has("hour"));
    expires_after("week", 6 * DAY);
}

TIME_TEST(downtime_does_not_count_for_values_that_were_written_after_it)
{
    for (unsigned restarts = 0; restarts < 4; restarts++) {
        put("old", 7 * DAY);
        shut_down(DAY);
        boot_in_1970();
        put("before", MINUTE);
        if (restarts & 1)
            shut_down(0);
        set_clock(0);
        if (restarts & 1)
            boot();
        put("after", HOUR);
        if (restarts & 2) {
            shut_down(0);
            boot();
        }
        expires_after("before", MINUTE);
        expires_after("after", HOUR - MINUTE);
        expires_after("old", 6 * DAY - HOUR);
    }
}

TIME_TEST(a_power_loss_does_not_make_downtime_count_for_later_values)
{
    put("old", 7 * DAY);
    shut_down(DAY);
    boot_in_1970();
    put("first", MINUTE);
    run(2 * SECOND);
    put("token", HOUR);
    run(2 * SECOND);
    lose_power();
    set_clock(0);
    boot();
    run(HOUR - MINUTE);
    cr_assert(has("token"));
}

TIME_TEST(a_failed_note_that_protects_later_values_is_repeated_after_a_second)
{
    const kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_WRITE, .from_then_on = true, .fail_with = KV_EIO};

    put("old", 7 * DAY);
    shut_down(DAY);
    boot_in_1970();
    put("first", MINUTE);
    run(SECOND); /* ends with a note, so the next one has to wait */
    put("token", HOUR);
    run(SECOND - 1);
    kvi_sim_fs_set_faults(t.env.fs, &faults);
    run(1);
    cr_assert_gt(kvi_sim_fs_get_counts(t.env.fs)->failed, 0);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    run(SECOND);
    lose_power();
    set_clock(0);
    boot();
    run(HOUR - MINUTE);
    cr_assert(has("token"));
}

TIME_TEST(a_store_that_was_created_in_1970_loses_no_value_to_the_date)
{
    OK(kv_close(t.db));
    lose_date();
    OK(kvi_api_open("other", &options, &t.env.os, NULL, &t.db));
    put("token", HOUR);
    shut_down(0);
    set_clock(0);
    OK(kvi_api_open("other", &options, &t.env.os, NULL, &t.db));
    put("later", DAY);
    expires_after("token", HOUR);
    expires_after("later", DAY - HOUR);
}

TIME_TEST(a_clock_that_was_far_ahead_at_a_boot_does_no_lasting_harm)
{
    for (unsigned between = 0; between < 2; between++) {
        shut_down(0);
        set_clock(10 * YEAR);
        boot();
        put("early", HOUR);
        if (between)
            shut_down(0);
        set_clock(0);
        if (between)
            boot();
        put("late", 3 * DAY);
        expires_after("early", HOUR);
        shut_down(DAY);
        boot();
        shut_down(DAY);
        boot();
        expires_after("late", DAY - HOUR);
    }
}

/* --- costs ------------------------------------------------------------------------------------ */

TIME_TEST(an_untouched_store_is_not_written)
{
    put("token", YEAR);
    for (unsigned lost = 0; lost < 2; lost++) {
        uint64_t before;

        OK(kv_close(t.db));
        kvt_pass_ms(&t, DAY);
        if (lost)
            lose_date();
        before = mutations();
        boot();
        run(30 * SECOND);
        kvt_store_reopen(&t, &options);
        cr_assert_eq(mutations(), before);
    }
}

TIME_TEST(a_time_to_live_adds_no_change_of_the_disk_to_a_put)
{
    uint64_t changes[2];

    kvt_put(t.db, "k", "v");
    for (unsigned expires = 0; expires < 2; expires++) {
        run(0);
        changes[expires] = mutations();
        for (unsigned i = 0; i < 10; i++) {
            kvt_put_for(t.db, "k", "v", expires ? (uint64_t)HOUR : KV_TTL_NONE);
            run(SECOND);
        }
        changes[expires] = mutations() - changes[expires];
    }
    cr_assert_eq(changes[1], changes[0]);
}

TIME_TEST(an_idle_store_records_its_time_ever_more_seldom)
{
    uint64_t before;

    put("token", YEAR);
    run(100 * DAY);
    before = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_SYNC];
    run(10 * YEAR);
    cr_assert_leq(kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_SYNC] - before, 16);
    cr_assert_eq(kvi_sim_exec_timer_ns(&t.env.exec), KVI_OS_STEP_NONE);
}
