/*
 * Manifests and logs that do not belong to the other files of the store.
 */
#include "unit/engine/lsm/one_engine.h"

/* Half of a backup was restored. Opening the store like this would delete the tables written since
 * the backup. */
Test(manifest_check, an_older_manifest_is_refused_and_salvaged, .init = setup_closed,
     .fini = teardown)
{
    kvi_file_name name;
    uint64_t before;
    kvi_buf older;

    kvi_buf_init(&older, engine_mem());
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    kvi_file_name_manifest(name, engine_manifest(&t));
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &older));
    engine_put_all(&t, 50, 150, 1);
    OK(engine_flush(&t));
    engine_compact_at(&t, 1);
    engine_request_compaction(&t);
    engine_idle(&t);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, older.data, older.len));
    kvi_buf_deinit(&older);
    before = engine_hash(&t);
    FAILS(engine_try_open(&t), KV_ECORRUPT, "older copy; " KVI_LSM_DAMAGE_REMEDY);
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
    kvi_sim_env_restart(&t.env);
    t.options.salvage = true;
    engine_open(&t);
    t.options.salvage = false;
    engine_check(&t, 0, 50, 0);
    engine_check(&t, 50, 150, 1);
    engine_reopen(&t);
    engine_check(&t, 0, 50, 0);
    engine_check(&t, 50, 150, 1);
}

static void log_name(kvi_file_name out)
{
    engine_files logs = engine_list(&t, KVI_FILE_NAME_IS_LOG);

    cr_assert_eq(logs.count, 1);
    kvi_file_name_log(out, logs.numbers[0]);
}

/* All records of the log are valid, but the last ones are missing. */
Test(manifest_check, an_older_log_is_refused_and_salvaged, .init = setup_closed, .fini = teardown)
{
    kvi_file_name name, newer;
    kvi_buf older;

    t.options.shape.segment_bytes = 16 << 10;
    kvi_buf_init(&older, engine_mem());
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_close(&t));
    log_name(name);
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &older));
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    engine_put_all(&t, 20, 30, 0);
    OK(engine_close(&t));
    log_name(newer);
    cr_assert_str_eq(newer, name);
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, older.data, older.len));
    kvi_buf_deinit(&older);
    kvi_sim_env_restart(&t.env);
    FAILS(engine_try_open(&t), KV_ECORRUPT, ".log may be an older copy; " KVI_LSM_DAMAGE_REMEDY);
    kvi_sim_env_restart(&t.env);
    t.options.salvage = true;
    engine_open(&t);
    t.options.salvage = false;
    engine_check(&t, 0, 20, 0);
    engine_check_none(&t, 20, 30);
    engine_reopen(&t);
    engine_check(&t, 0, 20, 0);
}

/* The newest writes are lost, and in a cluster the node's votes. */
Test(manifest_check, to_a_salvage_deleted_logs_are_a_loss, .init = setup_closed, .fini = teardown)
{
    engine_files logs;
    uint64_t copy;

    t.options.layout = KV_PLACED;
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_crash(&t, KVI_SIM_KEEP, 1);
    engine_open(&t);
    copy = kvi_lsm_copy(t.l);
    engine_crash(&t, KVI_SIM_KEEP, 1);
    logs = engine_list(&t, KVI_FILE_NAME_IS_LOG);
    for (unsigned i = 0; i < logs.count; i++) {
        kvi_file_name name;

        kvi_file_name_log(name, logs.numbers[i]);
        OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
    }
    t.options.salvage = true;
    engine_open(&t);
    t.options.salvage = false;
    cr_assert_neq(kvi_lsm_copy(t.l), copy, "a node would take the place that it had");
    engine_check(&t, 0, 20, 0);
}
