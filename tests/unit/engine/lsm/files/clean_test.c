/*
 * The clean task deletes a table that compaction has replaced as soon as the last reader has
 * released it. Readers delete no files themselves.
 */
#include "unit/engine/lsm/fixture.h"

static engine e;

static void setup(void)
{
    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

static uint64_t newest_table(uint32_t level)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    uint64_t number;

    cr_assert_gt(v->level[level].count, 0);
    number = v->level[level].files[0]->number;
    kvi_version_unref(v);
    return number;
}

/* Flushes a table with this value of "k". The first table stays in level 0; the second is compacted
 * together with it. */
static void flush_value(const char *value)
{
    OK(engine_put_pair(&e, text("a"), text(value)));
    OK(engine_put_pair(&e, text("k"), text(value)));
    OK(engine_flush(&e));
    engine_idle(&e);
}

/* Returns the number of tables in the current version. */
static size_t current_tables(void)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    size_t n = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        n += v->level[level].count;
    kvi_version_unref(v);
    return n;
}

/* A retired view is freed after a grace period of a few polls. */
static void clean(void)
{
    for (unsigned i = 0; i < 4; i++) {
        kvi_lsm_task_request(&e.l->clean_task);
        engine_idle(&e);
    }
}

Test(lsm_clean, unreferenced_tables_are_deleted, .init = setup, .fini = teardown)
{
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    cr_assert(engine_has_table(&e, first));
    flush_value("2");
    clean();
    cr_assert(!engine_has_table(&e, first));
    cr_assert_eq(current_tables(), 1);
    cr_assert_eq(engine_tables(&e), 1);
    cr_assert_null(atomic_load(&e.l->obsolete_files));
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "2"));
}

/* A get is in progress while the tables that it may read are replaced. Nothing else happens
 * afterwards that would run the task. */
Test(lsm_clean, the_last_reader_has_them_deleted, .init = setup, .fini = teardown)
{
    kvi_epoch_section reader;
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    reader = kvi_epoch_enter(e.l->epoch);
    flush_value("2");
    clean();
    cr_assert(engine_has_table(&e, first), "it may be read");
    kvi_epoch_leave(e.l->epoch, reader);
    engine_idle(&e);
    cr_assert(!engine_has_table(&e, first));
}

/* Every get beyond the budget evicts a block from inside its epoch. */
Test(lsm_clean, evicted_blocks_wake_no_task, .init = setup, .fini = teardown)
{
    kvi_epoch_section reader;

    flush_value("1");
    clean();
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "1"));
    engine_idle(&e);
    reader = kvi_epoch_enter(e.l->epoch);
    cr_assert_gt(kvi_sst_cache_reclaim(e.l->cache, SIZE_MAX / 2), 0);
    cr_assert_gt(atomic_load(&e.budget.leaving), 0, "the reader may hold the block");
    kvi_epoch_leave(e.l->epoch, reader);
    cr_assert_eq(atomic_load(&e.l->clean_task.requests), 0);
    cr_assert_eq(atomic_load(&e.budget.leaving), 0);
}

/* The iterator still returns the same entries, from the new tables. */
Test(lsm_clean, an_idle_iterator_keeps_no_tables, .init = setup, .fini = teardown)
{
    kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it[2];
    kvi_lsm_entry entry;
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    for (size_t i = 0; i < 2; i++)
        OK(kvi_lsm_iter_open(e.l, &all, KVI_LSM_SEQ_LATEST, &it[i]));
    OK(kvi_lsm_iter_next(it[1], &entry));
    flush_value("2");
    clean();
    cr_assert(!engine_has_table(&e, first));
    cr_assert(kvi_slice_eq(entry.key, text("a")) && kvi_slice_eq(entry.value, text("1")));
    OK(kvi_lsm_iter_next(it[0], &entry));
    for (size_t i = 0; i < 2; i++) {
        OK(kvi_lsm_iter_next(it[i], &entry));
        cr_assert(kvi_slice_eq(entry.key, text("k")) && kvi_slice_eq(entry.value, text("1")));
        kvi_lsm_iter_close(it[i]);
    }
    engine_idle(&e);
    cr_assert_eq(engine_tables(&e), current_tables());
}

Test(lsm_clean, a_reader_of_a_view_keeps_its_tables, .init = setup, .fini = teardown)
{
    kvi_epoch_section section;
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    section = kvi_epoch_enter(e.l->epoch);
    flush_value("2");
    clean();
    cr_assert(engine_has_table(&e, first));
    kvi_epoch_leave(e.l->epoch, section);
    clean();
    cr_assert(!engine_has_table(&e, first));
}

Test(lsm_clean, a_version_keeps_its_tables, .init = setup, .fini = teardown)
{
    kvi_version *v;
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    v = kvi_lsm_version_current(e.l);
    flush_value("2");
    clean();
    cr_assert(engine_has_table(&e, first));
    cr_assert(atomic_load(&v->level[0].files[0]->doomed));
    kvi_version_unref(v);
    cr_assert(engine_has_table(&e, first));
    cr_assert_not_null(atomic_load(&e.l->obsolete_files), "it waits for the cleaner");
    engine_idle(&e);
    cr_assert(!engine_has_table(&e, first));
    cr_assert(engine_has_table(&e, newest_table(0)));
}

/* A file that no edit has removed is released but not deleted, because it may belong to the
 * store. */
Test(lsm_clean, live_tables_stay_on_the_disk, .init = setup, .fini = teardown)
{
    kvi_version *v;
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    v = kvi_lsm_version_current(e.l);
    flush_value("2");
    clean();
    atomic_store(&v->level[0].files[0]->doomed, false);
    kvi_version_unref(v);
    clean();
    cr_assert_null(atomic_load(&e.l->obsolete_files));
    cr_assert(engine_has_table(&e, first));
    engine_restart(&e); /* recovery knows that no version has the table */
    cr_assert(!engine_has_table(&e, first));
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "2"));
}

Test(lsm_clean, undeletable_file_is_deleted_by_the_next_open, .init = setup, .fini = teardown)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_UNLINK, .fail_with = KV_EIO, .from_then_on = true};
    uint64_t first;

    flush_value("1");
    first = newest_table(0);
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    flush_value("2");
    clean();
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    cr_assert(engine_has_table(&e, first));
    engine_restart(&e);
    cr_assert(!engine_has_table(&e, first));
    cr_assert_eq(engine_tables(&e), current_tables());
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "2"));
}

/* --- a failing open ----------------------------------------------------------------------- */

static unsigned ran;

/* An executor that runs each job before submit returns, like a pool with a very fast thread. */
static void run_at_once(kvi_os_executor *unused, kvi_os_job *job)
{
    (void)unused;
    ran++;
    job->fn(job->user);
}

static bool help_nothing(kvi_os_executor *unused)
{
    (void)unused;
    return false;
}

/* The failed open releases tables that it had read from the manifest, before there was a view. */
Test(lsm_clean, runs_while_an_open_fails, .init = setup, .fini = teardown)
{
    static const struct kvi_os_executor_ops ops = {.submit = run_at_once, .help = help_nothing};
    kvi_os_executor eager = {.ops = &ops};
    kvi_os_env env = e.env.os;
    const kvi_lsm_options o = {.env = &env,
                               .budget = &e.budget,
                               .path = ENGINE_PATH,
                               .log = true,
                               .layout = KV_PLACED,
                               .shape = kvt_small_sizes};
    kvi_lsm *l;
    bool created;

    env.exec = &eager;
    flush_value("1");
    OK(engine_close(&e));
    ran = 0;
    cr_assert_eq(kvi_lsm_open(&o, &l, &created), KV_ELAYOUT);
    cr_assert_gt(ran, 0);
    engine_open(&e);
    engine_idle(&e);
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "1"));
}
