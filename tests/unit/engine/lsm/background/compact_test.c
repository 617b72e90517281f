/*
 * Compaction: the entries that it drops and keeps, trivial moves, and the state after failures.
 */
#include "engine/lsm/policy/requested.h"
#include "unit/engine/lsm/one_engine.h"

#define LATEST KVI_LSM_SEQ_LATEST
#define LAST   KVI_LSM_LAST_LEVEL

static void setup(void)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 2;
    engine_open(&t);
    engine_idle(&t);
}

static uint64_t table_bytes(void)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        bytes += engine_stats(&t).table_bytes[level];
    return bytes;
}

static uint32_t tables_in(uint32_t level)
{
    return engine_stats(&t).table_files[level];
}

static void flush_and_run(void)
{
    OK(engine_flush(&t));
    engine_idle(&t);
}

/* Adds a table over all keys, and merges it with all others. */
static void compact_all(void)
{
    kvi_lsm_request request = {.seq = LATEST};

    engine_put(&t, 0, 3);
    engine_put(&t, 999999, 3);
    OK(engine_flush(&t));
    while (!request.done) {
        engine_waiter w = engine_waiter_new();

        OK(engine_await(&t, &w, kvi_lsm_request_step(t.l, &request, &w.waiter)));
    }
    engine_idle(&t);
}

Test(lsm_compact, merges_level_0_into_the_deepest_free_level, .init = setup, .fini = teardown)
{
    kv_statistics s = KV_STATISTICS_INIT;

    engine_put_all(&t, 0, 300, 0);
    flush_and_run();
    cr_assert_eq(tables_in(0), 1);
    engine_put_all(&t, 100, 200, 1);
    flush_and_run();
    cr_assert_eq(tables_in(0), 0);
    cr_assert_gt(tables_in(LAST), 2, "tables end at their size");
    for (uint32_t i = 0; i < tables_in(LAST); i++)
        cr_assert_lt(engine_version(&t)->level[LAST].files[i]->size, 10u << 10);
    kvi_lsm_stats(t.l, &s);
    cr_assert_eq(s.compactions, 1);
    cr_assert(s.compaction_read_bytes > 0 && s.compaction_write_bytes == table_bytes());
    engine_check(&t, 0, 100, 0);
    engine_check(&t, 100, 200, 1);
    engine_check(&t, 200, 300, 0);
    engine_check_tidy(&t);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 100, 0);
    engine_check(&t, 100, 200, 1);
    engine_check(&t, 200, 300, 0);
}

static uint64_t cache_misses(void)
{
    return engine_stats(&t).cache_misses;
}

/* After a compaction, blocks that were cached are cached again, and blocks that no reader had used
 * are not. */
Test(lsm_compact, cached_blocks_stay_cached, .init = setup, .fini = teardown)
{
    uint64_t before;

    engine_put_all(&t, 0, 300, 0);
    flush_and_run();
    engine_check(&t, 0, 100, 0);
    engine_put_all(&t, 150, 310, 0);
    flush_and_run();
    cr_assert_eq(tables_in(0), 0);
    before = cache_misses();
    engine_check(&t, 0, 100, 0);
    cr_assert_eq(cache_misses(), before);
    engine_check(&t, 200, 300, 0);
    cr_assert_gt(cache_misses(), before + 5);
}

Test(lsm_compact, frees_the_disk_space_of_deleted_keys, .init = setup, .fini = teardown)
{
    uint64_t full;

    engine_put_all(&t, 0, 600, 0);
    flush_and_run();
    compact_all();
    full = table_bytes();
    for (unsigned i = 1; i < 600; i++)
        engine_delete(&t, i);
    flush_and_run();
    compact_all();
    cr_assert_lt(table_bytes() * 20, full);
    cr_assert_eq(engine_version(&t)->level[LAST].files[0]->deletes, 0, "nothing is left to hide");
    engine_check_none(&t, 1, 600);
    engine_check_tidy(&t);
}

Test(lsm_compact, frees_disk_space_without_further_writes, .init = setup, .fini = teardown)
{
    uint64_t full;

    engine_put_all(&t, 0, 600, 0);
    flush_and_run();
    compact_all();
    full = table_bytes();
    for (unsigned i = 0; i < 600; i++)
        if (i % 10 != 0)
            engine_delete(&t, i);
    flush_and_run();
    cr_assert_lt(table_bytes() * 5, full);
    for (unsigned i = 10; i < 600; i += 10) /* compact_all() has rewritten key 0 */
        engine_check(&t, i, i + 1, 0);
    engine_check_tidy(&t);
}

Test(lsm_compact, keeps_entries_visible_to_snapshots, .init = setup, .fini = teardown)
{
    kvi_lsm_snapshot first, second;
    uint64_t entries = 0;

    engine_put_all(&t, 10, 200, 0);
    kvi_lsm_snapshot_take(t.l, &first);
    engine_put_all(&t, 10, 200, 1);
    engine_put_all(&t, 10, 200, 2); /* no reader sees edition 1 */
    kvi_lsm_snapshot_take(t.l, &second);
    for (unsigned i = 10; i < 200; i++)
        engine_delete(&t, i);
    compact_all();
    cr_assert_eq(tables_in(0), 0);
    engine_check_at(&t, 10, 200, 0, first.seq);
    engine_check_at(&t, 10, 200, 2, second.seq);
    engine_check_none(&t, 10, 200);

    kvi_lsm_snapshot_drop(t.l, &first);
    compact_all();
    engine_check_at(&t, 10, 200, 2, second.seq);
    kvi_lsm_snapshot_drop(t.l, &second);
    compact_all();
    engine_check_none(&t, 10, 200);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < tables_in(level); i++)
            entries += engine_version(&t)->level[level].files[i]->entries;
    cr_assert_eq(entries, 2);
}

/* All versions of a key are in one table, however many there are. */
Test(lsm_compact, does_not_split_a_key_between_tables, .init = setup, .fini = teardown)
{
    enum { EDITIONS = 90 };
    static kvi_lsm_snapshot snapshots[EDITIONS];
    const uint64_t usual = t.options.shape.table_bytes;

    for (unsigned n = 0; n < EDITIONS; n++) {
        engine_put(&t, 5, n);
        engine_put(&t, 6, n);
        kvi_lsm_snapshot_take(t.l, &snapshots[n]);
    }
    compact_all();
    cr_assert_eq(tables_in(0), 0);
    cr_assert_gt(tables_in(LAST), 1);
    for (uint32_t i = 0; i < tables_in(LAST); i++)
        cr_assert_lt(engine_version(&t)->level[LAST].files[i]->size, 2 * usual + (4 << 10));
    for (unsigned n = 0; n < EDITIONS; n++)
        engine_check_at(&t, 5, 7, n, snapshots[n].seq);
    for (unsigned n = 0; n < EDITIONS; n++)
        kvi_lsm_snapshot_drop(t.l, &snapshots[n]);
}

Test(lsm_compact, moves_a_table_without_overlap)
{
    uint64_t number;

    engine_begin(&t);
    t.options.shape.level0_compact = 1;
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    if (tables_in(0) == 1)
        number = engine_version(&t)->level[0].files[0]->number;
    else
        number = engine_version(&t)->level[LAST].files[0]->number;
    engine_idle(&t);
    cr_assert_eq(tables_in(0), 0);
    cr_assert_eq(tables_in(LAST), 1);
    cr_assert_eq(engine_version(&t)->level[LAST].files[0]->number, number);
    cr_assert_eq(engine_stats(&t).trivial_moves, 1);
    cr_assert_eq(engine_stats(&t).compaction_write_bytes, 0);
    engine_check(&t, 0, 100, 0);
    engine_check_tidy(&t);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(tables_in(LAST), 1);
    engine_check(&t, 0, 100, 0);
    engine_end(&t);
}

Test(lsm_compact, fills_deeper_levels)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 2;
    engine_open(&t);
    for (unsigned n = 0; n < 6; n++) {
        engine_put_all(&t, n * 300, n * 300 + 1000, n);
        flush_and_run();
    }
    cr_assert_gt(tables_in(LAST), 0);
    for (unsigned n = 0; n < 5; n++)
        engine_check(&t, n * 300, n * 300 + 300, n);
    engine_check(&t, 1500, 2500, 5);
    engine_check_tidy(&t);
    engine_end(&t);
}

/* An iterator keeps its tables. They are deleted after it has let go of them. */
Test(lsm_compact, keeps_entries_visible_to_an_iterator_and_deletes_inputs, .init = setup,
     .fini = teardown)
{
    kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it;
    kvi_lsm_entry entry;
    unsigned n = 0;

    engine_put_all(&t, 0, 300, 0);
    flush_and_run();
    OK(kvi_lsm_iter_open(t.l, &all, LATEST, &it));
    engine_put_all(&t, 0, 300, 1);
    flush_and_run();
    cr_assert_eq(tables_in(0), 0);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), tables_in(LAST));
    while (kvi_lsm_iter_next(it, &entry) == KV_OK) {
        char key[16], value[ENGINE_VALUE_LEN];

        cr_assert(kvi_slice_eq(entry.key, engine_key(key, n)));
        cr_assert(kvi_slice_eq(entry.value, engine_value(value, n, 0)));
        n++;
    }
    cr_assert_eq(n, 300);
    kvi_lsm_iter_close(it);
    engine_idle(&t);
    kvi_lsm_task_request(&t.l->clean_task); /* the grace period may need another poll */
    engine_idle(&t);
    engine_check_tidy(&t);
}

/* --- failures ------------------------------------------------------------------------------- */

#define ENTRIES 400u

static void check_entries(void)
{
    engine_check(&t, 0, 100, 0);
    engine_check(&t, 100, 200, 1);
    engine_check_none(&t, 200, 300);
    engine_check(&t, 300, ENTRIES, 0);
}

/* Makes a store whose level 0 is full for the smaller shape of begin_full(). */
static kvi_sim_fs *make_disk(void)
{
    kvi_sim_fs *disk;

    engine_begin(&t);
    engine_open(&t);
    engine_put_all(&t, 0, ENTRIES, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 100, 200, 1);
    OK(engine_flush(&t));
    for (unsigned i = 200; i < 300; i++)
        engine_delete(&t, i);
    OK(engine_flush(&t));
    OK(engine_close(&t));
    OK(kvi_sim_fs_crash_copy(t.env.fs, KVI_SIM_KEEP, 1, &disk));
    kvi_sim_env_deinit(&t.env);
    return disk;
}

static void begin_full(kvi_sim_fs *disk, uint64_t seed)
{
    engine_begin_on(&t, disk, seed);
    t.options.shape.level0_compact = 2;
    engine_open(&t);
    cr_assert_geq(tables_in(0), 3);
}

/* Makes call number n of a compaction fail. Returns whether there was one. */
static bool compact_failing(kvi_sim_fs *disk, uint64_t n, int err, enum kvi_sim_crash variant)
{
    bool failed;

    begin_full(disk, n + 1);
    engine_fail(&t, KVI_SIM_CALL_ANY, n, err);
    engine_idle(&t);
    failed = engine_failed(&t);
    check_entries();
    /* The next flush makes the engine retry. */
    if (n % 2 && kvi_lsm_check_broken(t.l) == KV_OK && t.l->manifest.broken == KV_OK) {
        engine_put(&t, 0, 0);
        OK(engine_flush(&t));
        engine_idle(&t);
        cr_assert_lt(tables_in(0), 2);
        check_entries();
    }
    engine_crash(&t, variant, n);
    engine_open(&t);
    check_entries();
    engine_idle(&t);
    cr_assert_lt(tables_in(0), 2);
    check_entries();
    engine_check_tidy(&t);
    engine_end(&t);
    return failed;
}

static void fail_each(int err)
{
    kvi_sim_fs *disk = make_disk();
    uint64_t n = 0;

    while (compact_failing(disk, n, err, (enum kvi_sim_crash)(n % KVI_SIM_CRASHES)))
        n++;
    cr_assert_gt(n, 30);
    for (int v = 0; v < KVI_SIM_CRASHES; v++)
        for (uint64_t late = n - 10; late < n; late++)
            (void)compact_failing(disk, late, err, (enum kvi_sim_crash)v);
    kvi_sim_fs_free(disk);
}

Test(lsm_compact, may_fail_at_each_call)
{
    fail_each(KV_EIO);
}

Test(lsm_compact, may_find_the_disk_full_at_each_call)
{
    fail_each(KV_ENOSPC);
}

/* The input tables do not have the number of entries that the manifest records. The compaction
 * fails and produces nothing. */
Test(lsm_compact, refuses_inputs_with_another_number_of_entries)
{
    kvi_sim_fs *disk = make_disk();
    unsigned tables;

    begin_full(disk, 1);
    tables = engine_count(&t, KVI_FILE_NAME_IS_TABLE);
    engine_version(&t)->level[0].files[1]->entries++; /* as if the manifest had recorded it */
    engine_idle(&t);
    cr_assert(strstr(t.env.log_last, "entries, but its tables have"), "%s", t.env.log_last);
    cr_assert_eq(tables_in(0), 3);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), tables, "the outputs stay");
    cr_assert_eq(engine_stats(&t).compactions, 0);
    check_entries();
    engine_end(&t);
    kvi_sim_fs_free(disk);
}

/* The wrong number of entries is found only after several steps of the compaction. */
Test(lsm_compact, refuses_inputs_with_many_more_entries_than_were_named)
{
    kvi_sim_fs *disk = make_disk();

    begin_full(disk, 1);
    t.l->rate_limit.rate = 64 << 10;
    for (uint32_t i = 0; i < 3; i++)
        engine_version(&t)->level[0].files[i]->entries = 1;
    engine_idle(&t);
    cr_assert(strstr(t.env.log_last, "entries, but its tables have"), "%s", t.env.log_last);
    cr_assert_eq(tables_in(0), 3);
    check_entries();
    engine_end(&t);
    kvi_sim_fs_free(disk);
}

/* Closing abandons a running compaction and deletes its output. */
Test(lsm_compact, is_abandoned_once_when_the_store_closes)
{
    unsigned tables;

    engine_begin(&t);
    t.options.shape.memtable_bytes = 2 << 20;
    t.options.shape.segment_bytes = 1 << 20;
    engine_open(&t);
    for (unsigned n = 0; n < 2; n++) {
        engine_put_all(&t, 0, 12000, n);
        OK(engine_flush(&t));
    }
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    tables = engine_count(&t, KVI_FILE_NAME_IS_TABLE);
    engine_open(&t);
    engine_idle(&t);
    engine_compact_at(&t, 2);
    engine_request_compaction(&t);
    while (!t.l->compaction)
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    cr_assert_gt(engine_count(&t, KVI_FILE_NAME_IS_TABLE), tables);
    OK(engine_close(&t));
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), tables);
    kvi_sim_env_restart(&t.env);
    t.options.shape.level0_compact = 2;
    engine_open(&t);
    OK(engine_close(&t));
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), tables, "a reader has compacted");
    kvi_sim_env_restart(&t.env);
    t.options.log = false; /* so the close flushes */
    engine_open(&t);
    engine_put(&t, 0, 1);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    cr_assert_eq(tables_in(0), 0, "it is abandoned again");
    engine_check(&t, 0, 12000, 1);
    engine_end(&t);
}

Test(lsm_compact, level0_has_no_more_tables_than_may_be_open)
{
    engine_begin(&t);
    t.options.shape = (kvi_lsm_sizes){0};
    t.options.tables_open = 10;
    engine_open(&t);
    cr_assert_eq(t.l->shape.level0_stall, 5);
    engine_end(&t);
}

/* Descriptors were missing for a moment. */
Test(lsm_compact, tables_stay_open_again_after_a_lack_of_descriptors)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_OPEN, .fail_with = KV_EMFILE, .from_then_on = true};
    unsigned edition;

    engine_begin(&t);
    engine_open(&t);
    for (unsigned n = 0; n < 40; n++) {
        engine_put(&t, n, 1);
        OK(engine_flush(&t));
    }
    engine_check(&t, 0, 39, 1); /* opens all tables but one */
    kvi_sim_fs_set_faults(t.env.fs, &faults);
    cr_assert_eq(engine_get(&t, 39, KVI_LSM_SEQ_LATEST, &edition), KV_EMFILE);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    engine_check(&t, 0, 40, 1);
    cr_assert_lt(t.l->tables.open_count, 5);
    for (int times = 0; times < 10; times++) {
        kvi_sim_clock_advance(&t.env.clock, 10 * KVI_SECOND_NS);
        engine_check(&t, 0, 40, 1);
    }
    cr_assert_eq(t.l->tables.open_count, 40);
    engine_end(&t);
}

/* Level 0 has grown while there were enough descriptors for flushes but not for compactions. */
Test(lsm_compact, level0_goes_down_in_parts_if_it_has_more_tables_than_can_be_open)
{
    kvi_sim_fs_faults few = {.files_max = 20};

    engine_begin(&t);
    engine_open(&t);
    for (unsigned n = 0; n < 60; n++) {
        engine_put(&t, n % 40, n / 40);
        OK(engine_flush(&t));
    }
    cr_assert_eq(engine_stats(&t).table_files[0], 60);
    engine_compact_at(&t, 8);
    kvi_sim_fs_set_faults(t.env.fs, &few);
    engine_request_compaction(&t);
    engine_idle(&t);
    cr_assert_lt(engine_stats(&t).table_files[0], 10);
    engine_check(&t, 0, 20, 1);
    engine_check(&t, 20, 40, 0);
    engine_end(&t);
}

/* Each attempt opens the input tables again, so there is always a table that can be closed. */
Test(lsm_compact, lack_of_descriptors_is_reported_to_stalled_writers, .init = setup,
     .fini = teardown)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_CREATE, .fail_with = KV_EMFILE, .from_then_on = true};
    engine_waiter w = engine_waiter_new();

    for (unsigned n = 0; n < 2; n++) {
        engine_put_all(&t, 0, 10, n);
        OK(engine_flush(&t));
    }
    kvi_sim_fs_set_faults(t.env.fs, &faults);
    for (unsigned round = 0; round < 3 && w.result != KV_EMFILE; round++) {
        w = engine_waiter_new(); /* on each wake it tries and waits again, like a writer */
        kvi_os_mutex_lock(&t.l->write_lock);
        kvi_list_push_back(&t.l->stalled, &w.waiter.link);
        kvi_os_mutex_unlock(&t.l->write_lock);
        engine_request_compaction(&t);
        cr_assert_lt(kvi_sim_exec_run_all(&t.env.exec, 1000), 1000, "it is tried for ever");
        cr_assert_eq(w.woken, 1);
    }
    cr_assert_eq(w.result, KV_EMFILE, "%d", w.result);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    engine_put(&t, 0, 2);
    engine_check(&t, 0, 1, 2);
    engine_check(&t, 1, 10, 1);
}

/* Makes two tables in level 0, over a table with a delete, over data in the last level. */
static void stack_three_levels(void)
{
    engine_begin(&t);
    t.options.shape.merge_tables = 100;
    t.options.shape.level0_compact = 1;
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_delete(&t, 50);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_compact_at(&t, 100);
    for (unsigned edition = 1; edition <= 2; edition++) {
        engine_put_all(&t, 0, 60, edition);
        OK(engine_flush(&t));
    }
    cr_assert(tables_in(0) > 0 && tables_in(LAST - 1) > 0 && tables_in(LAST) > 0);
}

/* While disk space is low, two tables in level 0 stall writers. Such a writer asks for a compaction
 * whenever it is woken. So that has to make progress or to fail, with any amount of free space. */
Test(lsm_compact, level_0_that_stalls_writers_is_compacted_or_fails)
{
    for (uint64_t free_bytes = 0; free_bytes < 32 << 10; free_bytes += 2 << 10) {
        kvi_sim_fs_faults disk = {0};

        stack_three_levels();
        disk.capacity = kvi_sim_fs_used(t.env.fs) + free_bytes;
        kvi_sim_fs_set_faults(t.env.fs, &disk);
        kvi_lsm_disk_space_measure(t.l);
        engine_request_compaction(&t);
        engine_idle(&t);
        cr_assert(engine_stats(&t).table_files[0] < 2 || t.env.log_counts[KV_LOG_ERROR] > 0,
                  "with %llu free bytes, writers would wait for ever",
                  (unsigned long long)free_bytes);
        engine_end(&t);
    }
}

/* All of level 0 does not fit into the free space. Its oldest tables do, and they free some. */
Test(lsm_compact, oldest_tables_go_first_if_level_0_does_not_fit)
{
    const unsigned old = 4, tables = 12, keys = 200;
    kvi_sim_fs_faults full = {0};

    engine_start(&t, (size_t)8 << 20, manual_shape);
    for (unsigned i = 0; i < tables; i++) {
        for (unsigned k = 0; k < keys; k++)
            engine_put(&t, k * tables + (i < old ? 0 : i), i);
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    cr_assert_eq(engine_version(&t)->level[0].count, tables);
    full.capacity = kvi_sim_fs_used(t.env.fs) + engine_version(&t)->level[0].bytes / 2;
    kvi_sim_fs_set_faults(t.env.fs, &full);
    engine_compact_at(&t, tables);
    engine_request_compaction(&t);
    engine_idle(&t);
    cr_assert_lt(engine_version(&t)->level[0].count, tables, "level 0 is not compacted");
    engine_repair(&t);
    engine_end(&t);
}
