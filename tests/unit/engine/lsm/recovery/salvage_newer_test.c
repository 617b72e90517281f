/*
 * Salvage of a store over whose directory an older copy was put.
 */
#include "unit/engine/lsm/one_engine.h"

#define OLD "old"

static void copy_back(void *user, const char *name)
{
    kvi_buf bytes;

    (void)user;
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, OLD, name, &bytes));
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
}

static void close_store(void)
{
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
}

/* Copies a store with entries 0 to 99 in a table, and 100 to 119 in the log. Leaves it open. */
static void make_copy(void)
{
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 100, 120, 0);
    close_store();
    OK(kvi_sim_fs_copy_dir(t.env.fs, ENGINE_PATH, t.env.fs, OLD));
    engine_open(&t);
}

/* Flushes until the store has begun another log, so that the older copy does not replace that. */
static void flush_and_change_log(void)
{
    uint64_t log = kvi_lsm_segment_newest(t.l)->journal.file_no;

    while (kvi_lsm_segment_newest(t.l)->journal.file_no == log)
        engine_put_all(&t, 150, 200, 1);
    OK(engine_flush(&t));
}

static void restore_over(void)
{
    close_store();
    OK(kvi_sim_fs_each_file(t.env.fs, OLD, copy_back, NULL));
    FAILS(engine_try_open(&t), KV_ECORRUPT, "empty one");
    kvi_sim_env_restart(&t.env);
}

static void check_all(bool has_log)
{
    engine_check(&t, 0, 50, 0);
    engine_check(&t, 50, 110, 1);
    engine_check(&t, 110, 120, 0);
    engine_check(&t, 150, 200, 1);
    if (has_log)
        engine_check(&t, 200, 210, 2);
}

/* With a newer log, the replay continues after a gap, and ends later than the newer tables. */
Test(lsm_salvage_newer, newer_tables_are_used, .init = setup_closed, .fini = teardown)
{
    for (unsigned has_log = 0; has_log < 2; has_log++) {
        uint64_t before;

        make_copy();
        engine_put_all(&t, 50, 110, 1);
        engine_put_all(&t, 150, 200, 1);
        OK(engine_flush(&t));
        if (has_log) {
            flush_and_change_log();
            engine_put_all(&t, 200, 210, 2);
        }
        restore_over();
        before = engine_hash(&t);
        t.options.salvage = t.options.read_only = true;
        t.options.may_create = t.options.log = false;
        engine_open(&t);
        check_all(has_log);
        close_store();
        cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
        t.options.read_only = false;
        t.options.may_create = t.options.log = true;
        engine_open(&t);
        check_all(has_log);
        t.options.salvage = false;
        engine_reopen(&t);
        check_all(has_log);
        engine_end(&t);
        engine_begin(&t);
    }
}

/* The table with entries 100 to 119 is gone, so the older log is their only copy. */
Test(lsm_salvage_newer, log_that_newer_tables_supersede_is_kept, .init = setup_closed,
     .fini = teardown)
{
    char kept[sizeof(kvi_file_name) + 10];
    kvi_file_name table, log;
    kvi_buf bytes;

    make_copy();
    kvi_file_name_log(log, kvi_lsm_segment_newest(t.l)->journal.file_no);
    OK(engine_flush(&t));
    kvi_file_name_table(table, engine_list(&t, KVI_FILE_NAME_IS_TABLE).numbers[1]);
    engine_put_all(&t, 150, 200, 1);
    OK(engine_flush(&t));
    restore_over();
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, table));
    t.options.salvage = true;
    engine_open(&t);
    engine_check(&t, 150, 200, 1);
    (void)snprintf(kept, sizeof kept, "%s.damaged", log);
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, kept, &bytes));
    kvi_buf_deinit(&bytes);
}

Test(lsm_salvage_newer, failed_salvage_can_be_repeated, .init = setup_closed, .fini = teardown)
{
    bool failed = true;

    for (uint64_t call = 0; failed; call++) {
        make_copy();
        engine_put_all(&t, 50, 110, 1);
        flush_and_change_log();
        engine_put_all(&t, 150, 200, 1);
        engine_put_all(&t, 200, 210, 2);
        restore_over();
        t.options.salvage = true;
        engine_fail(&t, KVI_SIM_CALL_ANY, call, KV_EIO);
        if (engine_try_open(&t) == KV_OK) {
            failed = engine_failed(&t);
            close_store();
        } else {
            cr_assert(engine_failed(&t));
            kvi_sim_env_restart(&t.env);
        }
        engine_open(&t);
        check_all(true);
        engine_end(&t);
        engine_begin(&t);
    }
}
