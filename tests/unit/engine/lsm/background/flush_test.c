/*
 * Flushes: the table that they write, the waiters that they wake, and the state after failures.
 */
#include "unit/engine/lsm/one_engine.h"

Test(lsm_flush, an_empty_memtable_is_flushed_already, .init = setup_idle, .fini = teardown)
{
    engine_waiter w = engine_waiter_new();

    OK(kvi_lsm_flush(t.l, &w.waiter));
    engine_put(&t, 0, 0);
    OK(engine_flush(&t));
    OK(kvi_lsm_flush(t.l, &w.waiter));
    cr_assert_eq(w.woken, 0);
    cr_assert_eq(engine_stats(&t).table_files[0], 1);
}

static uint64_t flushes_when_woken;

static void note_flushes(kvi_lsm_waiter *waiter, int result)
{
    (void)waiter;
    flushes_when_woken = result == KV_OK ? atomic_load(&t.l->stats.flushes) : 0;
}

/* The woken thread may call kv_stats() before the worker runs on. */
Test(lsm_flush, is_counted_before_its_waiter_wakes, .init = setup_idle, .fini = teardown)
{
    kvi_lsm_waiter waiter = {.wake = note_flushes};

    engine_put(&t, 0, 0);
    cr_assert_eq(kvi_lsm_flush(t.l, &waiter), KVI_PENDING);
    engine_idle(&t);
    cr_assert_eq(flushes_when_woken, 1);
}

Test(lsm_flush, makes_one_table_of_level_0, .init = setup_idle, .fini = teardown)
{
    const kvi_version_file *f;

    engine_put_all(&t, 0, 50, 0);
    engine_put_all(&t, 10, 20, 1);
    engine_delete(&t, 30);
    OK(engine_flush(&t));
    cr_assert_eq(engine_stats(&t).table_files[0], 1);
    f = engine_version(&t)->level[0].files[0];
    cr_assert_eq(f->entries, 49, "older editions, and deletes with nothing beneath, are dropped");
    cr_assert_eq(f->deletes, 0);
    cr_assert_eq(f->seq_max, 60);
    cr_assert_eq(engine_flushed_seq(&t), 61);
    cr_assert_eq(engine_full_memtables(&t), 0);
    engine_delete(&t, 31);
    OK(engine_flush(&t));
    f = engine_version(&t)->level[0].files[0];
    cr_assert(f->entries == 1 && f->deletes == 1, "this one hides something");
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(kvi_memtable_count(t.l->active), 0);
    engine_check(&t, 0, 10, 0);
    engine_check(&t, 10, 20, 1);
    engine_check_none(&t, 30, 32);
    engine_check(&t, 32, 50, 0);
}

/* Flushes the keys, and returns how many blocks their gets do not find in the cache. */
static uint64_t misses_after_flush(unsigned from, unsigned to)
{
    uint64_t before;

    engine_put_all(&t, from, to, 0);
    OK(engine_flush(&t));
    before = engine_stats(&t).cache_misses;
    engine_check(&t, from, to, 0);
    return engine_stats(&t).cache_misses - before;
}

Test(lsm_flush, fills_free_cache_once_tables_are_read, .init = setup_idle, .fini = teardown)
{
    cr_assert_gt(misses_after_flush(0, 100), 10);
    cr_assert_eq(misses_after_flush(100, 200), 0);
}

/* The flush writes no table, but frees the log. */
Test(lsm_flush, keys_deleted_before_the_flush_leave_nothing, .init = setup_idle, .fini = teardown)
{
    for (unsigned i = 0; i < 20; i++) {
        engine_put(&t, i, 0);
        engine_delete(&t, i);
    }
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 0);
    cr_assert_eq(engine_flushed_seq(&t), 40);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(engine_flushed_seq(&t), 40);
    cr_assert_eq(kvi_lsm_last_seq(t.l), 40, "sequences go on behind it");
    engine_check_none(&t, 0, 20);
}

Test(lsm_flush, keeps_entries_visible_to_a_snapshot, .init = setup_idle, .fini = teardown)
{
    kvi_lsm_snapshot old;

    engine_put_all(&t, 0, 20, 0);
    kvi_lsm_snapshot_take(t.l, &old);
    engine_put_all(&t, 0, 10, 1);
    for (unsigned i = 10; i < 20; i++)
        engine_delete(&t, i);
    OK(engine_flush(&t));
    cr_assert_eq(engine_version(&t)->level[0].files[0]->entries, 40);
    engine_check_at(&t, 0, 20, 0, old.seq);
    engine_check(&t, 0, 10, 1);
    engine_check_none(&t, 10, 20);
    kvi_lsm_snapshot_drop(t.l, &old);
}

Test(lsm_flush, notifies_all_waiters, .init = setup_idle, .fini = teardown)
{
    engine_waiter w[3] = {engine_waiter_new(), engine_waiter_new(), engine_waiter_new()};

    engine_put(&t, 0, 0);
    cr_assert_eq(kvi_lsm_flush(t.l, &w[0].waiter), KVI_PENDING);
    cr_assert_eq(kvi_lsm_flush(t.l, &w[1].waiter), KVI_PENDING);
    engine_put(&t, 1, 0);
    cr_assert_eq(kvi_lsm_flush(t.l, &w[2].waiter), KVI_PENDING);
    cr_assert_eq(engine_full_memtables(&t), 2);
    engine_idle(&t);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(w[i].woken == 1 && w[i].result == KV_OK, "waiter %u", i);
    cr_assert_eq(engine_stats(&t).table_files[0], 2);
}

/* At most two memtables can be full, so the third flush waits for one of them to finish. */
Test(lsm_flush, waits_if_two_memtables_are_full, .init = setup_idle, .fini = teardown)
{
    engine_waiter w[3] = {engine_waiter_new(), engine_waiter_new(), engine_waiter_new()};

    for (unsigned i = 0; i < 3; i++) {
        engine_put(&t, i, 0);
        cr_assert_eq(kvi_lsm_flush(t.l, &w[i].waiter), KVI_PENDING);
    }
    engine_idle(&t);
    cr_assert(w[0].woken == 1 && w[0].result == KV_OK);
    cr_assert(w[1].woken == 1 && w[1].result == KV_OK);
    cr_assert(w[2].woken == 1 && w[2].result == KVI_AGAIN);
    OK(engine_flush(&t));
    cr_assert_eq(engine_stats(&t).table_files[0], 3);
}

/* A reader in progress keeps the flushed memtable, and the budget has no memory for another. */
Test(lsm_flush, waits_for_memory_that_a_reader_holds, .init = setup_idle, .fini = teardown)
{
    engine_waiter w = engine_waiter_new();
    kvi_epoch_section section;
    uint64_t free_bytes;

    engine_put(&t, 1, 0);
    section = kvi_epoch_enter(t.l->epoch);
    OK(engine_flush(&t));
    engine_put(&t, 2, 0);
    engine_idle(&t);
    free_bytes = t.budget.limit - atomic_load(&t.budget.used);
    OK(kvi_budget_reserve(&t.budget, KVI_BUDGET_WORK, (size_t)free_bytes - 1024));
    cr_assert_eq(kvi_lsm_flush(t.l, &w.waiter), KVI_PENDING);
    engine_idle(&t);
    cr_assert_eq(w.woken, 0, "the flush polls");
    kvi_epoch_leave(t.l->epoch, section);
    engine_idle(&t);
    cr_assert(w.woken == 1 && w.result == KVI_AGAIN, "%d", w.result);
    OK(engine_flush(&t));
    kvi_budget_release(&t.budget, KVI_BUDGET_WORK, (size_t)free_bytes - 1024);
    engine_check(&t, 1, 3, 0);
}

/* The buffers of a compaction of large values leave no memory for another memtable. */
Test(lsm_flush, waits_for_memory_that_a_compaction_holds, .init = setup_idle, .fini = teardown)
{
    engine_waiter w = engine_waiter_new();
    int r;

    engine_put(&t, 1, 0);
    atomic_store(&t.l->disk_space.compacting, 1);
    kvi_budget_charge(&t.budget, KVI_BUDGET_WORK, t.budget.limit);
    r = kvi_lsm_flush(t.l, &w.waiter);
    kvi_budget_release(&t.budget, KVI_BUDGET_WORK, t.budget.limit);
    atomic_store(&t.l->disk_space.compacting, 0);
    cr_assert_eq(r, KVI_PENDING, "the flush does not wait: %s", kvi_error_detail());
    engine_idle(&t);
    cr_assert(w.woken == 1 && w.result == KVI_AGAIN, "%d", w.result);
    OK(engine_flush(&t));
    engine_check(&t, 1, 2, 0);
}

/* Returns the bytes that the engine has allocated, but not charged. */
static int64_t uncharged(void)
{
    return (int64_t)atomic_load(&t.env.alloc.bytes) - (int64_t)atomic_load(&t.budget.used);
}

/* The description of each table has two keys, and the log keeps the buffer of its largest write. */
Test(lsm_flush, memory_that_stays_afterwards_is_charged, .init = setup_idle, .fini = teardown)
{
    static char key[6000];
    int64_t before = uncharged();

    for (key[0] = 'a'; key[0] < 'e'; key[0]++) {
        OK(engine_put_pair(&t, kvi_slice_of(key, sizeof key), text("value")));
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    cr_assert_lt(uncharged() - before, (int64_t)sizeof key, "memory is not charged");
    engine_reopen(&t);
    engine_idle(&t);
    cr_assert_lt(uncharged() - before, (int64_t)sizeof key, "memory is not charged after opening");
}

Test(lsm_flush, close_flushes_a_store_without_a_log)
{
    engine_begin(&t);
    t.options.log = false;
    engine_open(&t);
    engine_put_all(&t, 0, 500, 0); /* also fills memtables */
    engine_put_all(&t, 0, 10, 1);
    OK(engine_close(&t));
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_LOG), 0);
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    engine_open(&t);
    engine_check(&t, 0, 10, 1);
    engine_check(&t, 10, 500, 0);
    engine_end(&t);
}

#define SMALL_BUDGET (1u << 20)

static void begin_without_log(void)
{
    engine_begin(&t);
    t.options.log = false;
    t.options.shape.memtable_bytes = SMALL_BUDGET / 8;
    t.options.shape.table_bytes = 2 * SMALL_BUDGET;
    t.options.shape.description_bytes = UINT64_MAX; /* descriptions may fill the budget */
    t.memory = SMALL_BUDGET;
    engine_open(&t);
}

/* Closes while the budget has no space for another memtable, and looks for the last write. */
static void close_with_full_budget(void)
{
    int r;

    cr_assert_gt(atomic_load(&t.budget.used) + t.l->shape.memtable_bytes, t.budget.limit,
                 "the budget is not full");
    r = engine_close(&t);
    cr_assert_eq(r, KV_OK, "the close fails: %s", kvi_error_detail());
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    t.memory = 8 * SMALL_BUDGET;
    engine_open(&t);
    engine_check(&t, 0, 1, 0);
    engine_end(&t);
}

/* The description of each table has two keys, and no reclaimer can free it. */
Test(lsm_flush, close_flushes_although_long_keys_fill_the_budget)
{
    static char key[SMALL_BUDGET / 32];

    begin_without_log();
    for (key[0] = 0; key[0] < 16; key[0]++) {
        OK(engine_put_pair(&t, kvi_slice_of(key, sizeof key), text("value")));
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    engine_put(&t, 0, 0);
    close_with_full_budget();
}

/* A compaction has a buffer for each table of level 0. Nothing continues it during the close. */
Test(lsm_flush, close_flushes_although_a_compaction_fills_the_budget)
{
    static char value[1000];
    char key[16];

    begin_without_log();
    for (unsigned table = 0; table < 40; table++) {
        for (unsigned i = 1; i <= 50; i++)
            OK(engine_put_pair(&t, engine_key(key, 40 * i + table),
                               kvi_slice_of(value, sizeof value)));
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    engine_put(&t, 0, 0);
    engine_compact_at(&t, 2);
    engine_request_compaction(&t);
    while (!t.l->compaction)
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1, "no compaction is under way");
    close_with_full_budget();
}

/* --- failures ------------------------------------------------------------------------------- */

#define ENTRIES 120u

/* Makes a store with tables, and with entries in the log that need a flush. */
static kvi_sim_fs *make_disk(void)
{
    kvi_sim_fs *disk;

    setup_idle();
    engine_put_all(&t, 0, ENTRIES, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_put_all(&t, 40, 80, 1);
    OK(engine_close(&t));
    OK(kvi_sim_fs_crash_copy(t.env.fs, KVI_SIM_KEEP, 1, &disk));
    kvi_sim_env_deinit(&t.env);
    return disk;
}

static void check_entries(void)
{
    engine_check(&t, 0, 40, 0);
    engine_check(&t, 40, 80, 1);
    engine_check(&t, 80, ENTRIES, 0);
}

/* Makes call number n of a flush fail. All waiters must get the error. Nothing may be lost, neither
 * now nor after a crash. If the store is not broken, the flush must work when it is tried again.
 * Returns whether there was such a call. */
static bool flush_failing(kvi_sim_fs *disk, uint64_t n, int err, enum kvi_sim_crash variant)
{
    engine_waiter w[2] = {engine_waiter_new(), engine_waiter_new()};
    bool failed, broken;

    engine_begin_on(&t, disk, n + 1);
    engine_open(&t);
    engine_idle(&t);
    cr_assert_eq(kvi_lsm_flush(t.l, &w[0].waiter), KVI_PENDING);
    cr_assert_eq(kvi_lsm_flush(t.l, &w[1].waiter), KVI_PENDING);
    engine_fail(&t, KVI_SIM_CALL_ANY, n, err);
    engine_idle(&t);
    failed = engine_failed(&t);
    broken = kvi_lsm_check_broken(t.l) < 0;
    cr_assert(!broken || err != KV_ENOSPC, "a full disk has broken the store");
    cr_assert(w[0].woken == 1 && w[1].woken == 1, "each waiter is woken once");
    cr_assert_eq(w[0].result, w[1].result);
    if (w[0].result < 0) {
        cr_assert(failed && w[0].result == err);
        FAILS(kvi_lsm_restore_failure_detail(t.l, err), err, "(simulated)");
        cr_assert_eq(engine_flushed_seq(&t), ENTRIES);
        if (!broken && !t.l->doubt.manifest)
            cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 1, "its table stays");
    }
    check_entries();
    if (w[0].result < 0 && !broken && n % 2) {
        OK(engine_flush(&t));
        check_entries();
    }
    engine_crash(&t, variant, n);
    engine_open(&t);
    check_entries();
    engine_idle(&t);
    engine_check_tidy(&t);
    OK(engine_flush(&t));
    check_entries();
    engine_end(&t);
    return failed;
}

static void fail_each(int err)
{
    kvi_sim_fs *disk = make_disk();

    for (int v = 0; v < KVI_SIM_CRASHES; v++) {
        uint64_t n = 0;

        while (flush_failing(disk, n, err, (enum kvi_sim_crash)v))
            n++;
        cr_assert_gt(n, 6);
    }
    kvi_sim_fs_free(disk);
}

Test(lsm_flush, may_fail_at_each_call)
{
    fail_each(KV_EIO);
}

Test(lsm_flush, may_find_the_disk_full_at_each_call)
{
    fail_each(KV_ENOSPC);
}

/* Writers that wait for the flush get the error too, and continue when it works again. */
Test(lsm_flush, a_full_disk_stops_writers_for_as_long_as_it_is_full)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_CREATE, .from_then_on = true, .fail_with = KV_ENOSPC};
    unsigned i = 0;
    int r;

    engine_begin(&t);
    t.options.log = false;
    engine_open(&t);
    kvi_sim_fs_set_faults(t.env.fs, &faults);
    do {
        r = engine_try_put(&t, i++, 0);
    } while (r == KV_OK);
    cr_assert_eq(r, KV_ENOSPC);
    cr_assert_eq(engine_full_memtables(&t), KVI_LSM_IMM_MAX);
    cr_assert_eq(engine_try_put(&t, i, 0), KV_ENOSPC);
    engine_check(&t, 0, i - 1, 0);
    engine_repair(&t);
    engine_put_all(&t, i - 1, i + 1000, 0);
    engine_check(&t, 0, i + 1000, 0);
    engine_end(&t);
}

/* --- slices --------------------------------------------------------------------------------- */

#define SLICE (4u << 10)

/** Runs all background jobs and returns their number. Checks that no run writes much more than a
 *  slice. */
static unsigned run_slices(void)
{
    unsigned runs = 0;

    for (;; runs++) {
        uint64_t before = atomic_load(&t.l->disk_space.building[KVI_LSM_BUILDING_FLUSH]) +
                          atomic_load(&t.l->disk_space.building[KVI_LSM_BUILDING_COMPACTION]);
        uint64_t after;

        if (kvi_sim_exec_run_all(&t.env.exec, 1) == 0)
            return runs;
        after = atomic_load(&t.l->disk_space.building[KVI_LSM_BUILDING_FLUSH]) +
                atomic_load(&t.l->disk_space.building[KVI_LSM_BUILDING_COMPACTION]);
        cr_assert_leq(after, before + (64u << 10) + SLICE, "tables are counted in steps of 64 KiB");
    }
}

static void begin_sliced(void)
{
    engine_begin(&t);
    kvi_sim_env_set_slice(&t.env, SLICE);
    t.options.shape.memtable_bytes = 1 << 20;
    t.options.shape.segment_bytes = 1 << 20;
    t.options.shape.level0_compact = 1;
    engine_open(&t);
    engine_idle(&t);
}

Test(lsm_flush, runs_slice_by_slice_in_a_stepped_store)
{
    engine_waiter w = engine_waiter_new();
    unsigned entries = 4000, least = entries * ENGINE_VALUE_LEN / SLICE;

    begin_sliced();
    engine_put_all(&t, 0, entries, 0);
    cr_assert_eq(kvi_lsm_flush(t.l, &w.waiter), KVI_PENDING);
    while (!t.l->flushing)
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    engine_put_all(&t, 0, 10, 1); /* writes and reads work between the slices */
    engine_check(&t, 0, 10, 1);
    engine_check(&t, 10, entries, 0);
    cr_assert_eq(w.woken, 0);
    cr_assert_gt(run_slices(), least);
    cr_assert_eq(w.woken, 1);
    engine_check(&t, 10, entries, 0);
    engine_put_all(&t, 0, entries, 2);
    w = engine_waiter_new();
    cr_assert_eq(kvi_lsm_flush(t.l, &w.waiter), KVI_PENDING);
    cr_assert_gt(run_slices(), 3 * least, "a flush, and a compaction with the table of before");
    cr_assert_eq(engine_stats(&t).table_files[0], 0);
    engine_check(&t, 0, entries, 2);
    engine_end(&t);
}

Test(lsm_flush, leaves_nothing_when_closed_between_slices)
{
    engine_waiter w = engine_waiter_new();

    begin_sliced();
    engine_put_all(&t, 0, 4000, 0);
    cr_assert_eq(kvi_lsm_flush(t.l, &w.waiter), KVI_PENDING);
    while (engine_count(&t, KVI_FILE_NAME_IS_TABLE) == 0)
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    cr_assert_not_null(t.l->flushing);
    OK(engine_close(&t));
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 0);
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    engine_check(&t, 0, 4000, 0);
    engine_end(&t);
}
