/*
 * The cost of collecting garbage, and collections while writes go on. The model test checks
 * that a store at rest has freed each kind of garbage.
 */
#include "api/store.h"
#include "support/rng.h"
#include "unit/api/one_store.h"

#define GARBAGE_TEST(name) Test(lsm_garbage, name, .init = begin, .fini = end)

#define FILES  100u
#define PARTS  20u /* of a file: one is large, so its delete hides many bytes but few entries */
#define LARGE  4000u
#define MINUTE 60u
#define HOUR   3600u

static kvt_rng rng;

static void begin(void)
{
    kvt_rng_init(&rng, 1);
    begin_small();
}

static const char *key_of(unsigned file, unsigned part)
{
    static char key[16];

    (void)snprintf(key, sizeof key, "%03u/%02u", file, part);
    return key;
}

static void put_files(uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;
    uint8_t value[LARGE];

    op.ttl_ms = ttl_ms;
    for (unsigned i = 0; i < FILES * PARTS; i++) {
        const char *key = key_of(i / PARTS, i % PARTS);
        size_t len = i % PARTS == 0 ? sizeof value : 1;

        for (size_t at = 0; at < len; at++)
            value[at] = (uint8_t)kvt_rng_next(&rng);
        OK(kv_put(t.db, key, strlen(key), value, len, &op, NULL));
    }
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
}

static void delete_contents(unsigned files)
{
    for (unsigned file = 0; file < files; file++)
        kvt_delete(t.db, key_of(file, 0));
}

/* Returns the size of the tables, in large values. */
static uint64_t stored(void)
{
    kv_statistics s = kvt_stats(t.db);
    uint64_t bytes = 0;

    for (unsigned level = 0; level < KV_LEVELS; level++)
        bytes += s.table_bytes[level];
    return bytes / LARGE;
}

static uint64_t reads(void)
{
    return kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_READ];
}

static void pass_ms(uint64_t ms)
{
    kvt_pass_ms(&t, ms);
    cr_assert_lt(kvi_sim_exec_run_all(&t.env.exec, 100000), 100000, "the work does not end");
}

/* Returns in how many of these seconds the store has woken up. */
static unsigned idle(unsigned seconds)
{
    unsigned wakes = 0;

    for (unsigned i = 0; i < seconds; i++) {
        uint64_t ran = t.env.exec.ran;

        pass_ms(1000);
        wakes += t.env.exec.ran != ran;
    }
    return wakes;
}

static void expect_sleep(void)
{
    (void)idle(2 * MINUTE);
    cr_assert_eq(kvi_sim_exec_timer_ns(&t.env.exec), KVI_OS_STEP_NONE, "an idle store wakes up");
}

GARBAGE_TEST(an_idle_store_has_no_timer_and_readers_set_none)
{
    kv_iter *it;

    expect_sleep();
    put_files(KV_TTL_NONE);
    delete_contents(FILES / 20);
    expect_sleep();
    OK(kv_iter_open(t.db, NULL, &it));
    OK(kv_iter_renew(it, NULL));
    kv_iter_close(it);
    cr_assert(kvt_has(t.db, key_of(0, 0), NULL));
    cr_assert_eq(idle(MINUTE), 0, "an idle store wakes up");
}

GARBAGE_TEST(values_that_will_expire_cause_few_wakes_and_no_reads)
{
    uint64_t before;

    put_files(2 * HOUR * 1000);
    (void)idle(2 * MINUTE);
    before = reads();
    cr_assert_leq(idle(HOUR), 6, "an idle store wakes up");
    cr_assert_eq(reads(), before);
    (void)idle(HOUR);
    cr_assert_eq(stored(), 0);
    expect_sleep();
}

GARBAGE_TEST(rare_writes_cause_a_sampling_a_minute_and_no_compaction)
{
    uint64_t compactions;
    unsigned samplings = 0;

    put_files(KV_TTL_NONE);
    compactions = kvt_stats(t.db).compactions;
    for (unsigned i = 0; i < 10 * MINUTE / 3; i++) {
        uint64_t before = reads();

        kvt_put(t.db, "clock", "tick");
        (void)idle(3);
        samplings += reads() != before;
    }
    cr_assert_leq(samplings, 10 + 6, "%u samplings", samplings); /* 6 before the back-off */
    cr_assert_eq(kvt_stats(t.db).compactions, compactions);
}

GARBAGE_TEST(data_that_a_snapshot_pins_is_not_rewritten)
{
    kv_snap *old, *young;
    uint64_t written;

    put_files(KV_TTL_NONE);
    OK(kv_snapshot(t.db, &old));
    for (unsigned i = 0; i < FILES * PARTS; i++)
        kvt_delete(t.db, key_of(i / PARTS, i % PARTS));
    OK(kv_flush(t.db));
    (void)idle(2 * MINUTE);
    written = kvt_stats(t.db).compaction_write_bytes;
    for (unsigned i = 0; i < 10; i++) { /* each round makes a sampling due */
        OK(kv_snapshot(t.db, &young));
        kvt_put(t.db, "clock", "tick");
        (void)idle(MINUTE);
        kv_snapshot_free(young);
        (void)idle(MINUTE);
    }
    cr_assert_eq(kvt_stats(t.db).compaction_write_bytes, written, "pinned data was rewritten");
    cr_assert_geq(stored(), FILES);
    expect_sleep();
    kv_snapshot_free(old);
    (void)idle(5);
    cr_assert_lt(stored(), FILES / 10, "garbage is left");
}

/* The stores of the model test have range deletes, for which any reader's end wakes them. */
GARBAGE_TEST(the_renewal_and_the_end_of_an_iterator_wake_an_idle_store)
{
    kv_iter *it;

    put_files(KV_TTL_NONE);
    OK(kv_iter_open(t.db, NULL, &it));
    delete_contents(FILES / 2);
    expect_sleep();
    OK(kv_iter_renew(it, NULL));
    (void)idle(5);
    cr_assert_lt(stored(), FILES * 3 / 4, "garbage is left");
    delete_contents(FILES);
    expect_sleep();
    cr_assert_geq(stored(), FILES / 2);
    kv_iter_close(it);
    (void)idle(5);
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
}

static void write_without_pause(unsigned seconds)
{
    for (unsigned i = 0; i < 2 * seconds; i++) {
        kvt_put(t.db, "clock", "tick");
        pass_ms(500);
    }
}

GARBAGE_TEST(a_store_that_never_rests_collects_when_half_is_garbage)
{
    uint64_t full;

    put_files(KV_TTL_NONE);
    full = stored();
    delete_contents(FILES * 2 / 5);
    write_without_pause(MINUTE + 5);
    cr_assert_geq(stored(), full);
    delete_contents(FILES * 4 / 5);
    write_without_pause(MINUTE + 5);
    cr_assert_lt(stored(), full / 2, "garbage is left");
}

GARBAGE_TEST(a_collection_that_fails_is_repeated_once_a_minute)
{
    kvi_sim_fs_faults full = {.capacity = 1};

    put_files(KV_TTL_NONE);
    delete_contents(FILES);
    OK(kv_flush(t.db));
    kvi_sim_fs_set_faults(t.env.fs, &full);
    cr_assert_lt(idle(HOUR), 2 * HOUR / MINUTE, "an idle store wakes up");
    cr_assert_geq(stored(), FILES);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    (void)idle(MINUTE + 5);
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
}

/* Reports the bytes of this many large values, as a node does after its deletes. */
static void report(unsigned files)
{
    uint64_t bytes = 0;

    OK(kvi_lsm_reclaim(t.db->store->lsm, (uint64_t)files * LARGE, FILES, &bytes));
    cr_assert_gt(bytes, 0, "the report was ignored");
}

GARBAGE_TEST(reported_garbage_is_collected_although_it_is_little_and_the_first_attempt_fails)
{
    kvi_sim_fs_faults broken = {.error_ppm[KVI_SIM_CALL_CREATE] = 1000000};
    uint64_t full;

    put_files(KV_TTL_NONE);
    full = stored();
    delete_contents(FILES / 10);
    OK(kv_flush(t.db));
    expect_sleep();
    cr_assert_geq(stored(), full);
    kvi_sim_fs_set_faults(t.env.fs, &broken);
    report(FILES / 10);
    (void)idle(MINUTE);
    cr_assert_geq(stored(), full);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    (void)idle(MINUTE + 5);
    cr_assert_leq(stored(), full - FILES / 10 + 1, "garbage is left");
    expect_sleep();
}

GARBAGE_TEST(reports_that_free_nothing_do_not_delay_other_collections)
{
    put_files(KV_TTL_NONE);
    for (unsigned i = 0; i < 5; i++) {
        kvt_put(t.db, key_of(0, 1), "tick");
        report(FILES / 10);
        pass_ms(100);
    }
    delete_contents(FILES);
    OK(kv_flush(t.db));
    (void)idle(5);
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
}
