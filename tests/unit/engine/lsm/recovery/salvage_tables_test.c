/*
 * Salvage of stores with missing or damaged tables.
 */
#include "engine/sstable/table_format.h"
#include "unit/engine/lsm/one_engine.h"

/* Entries 0 to 99 of edition 0 in one table, 50 to 149 of edition 1 in a newer one. */
static void make_two_tables(kvi_file_name newer)
{
    engine_files tables;

    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 50, 150, 1);
    OK(engine_flush(&t));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    tables = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    cr_assert_eq(tables.count, 2);
    kvi_file_name_table(newer, kvi_max_u64(tables.numbers[0], tables.numbers[1]));
}

static unsigned count_entries(void)
{
    const kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    unsigned count = 0;

    OK(kvi_lsm_iter_open(t.l, &all, KVI_LSM_SEQ_LATEST, &it));
    while (kvi_lsm_iter_next(it, &e) == KV_OK)
        count++;
    kvi_lsm_iter_close(it);
    return count;
}

static void check_older(void)
{
    cr_assert(t.l->salvage.begun);
    engine_check(&t, 0, 100, 0);
    engine_check_none(&t, 100, 150);
    cr_assert_eq(count_entries(), 100);
}

/* Deletes the newer table. Without KV_SALVAGE, all keys that it may have had return KV_ECORRUPT.
 * quarantined: it is a node, and an open has already replaced it by a table with missing ranges. */
static void lose_newer_table(bool quarantined)
{
    kvi_file_name name;
    unsigned edition;

    t.options.layout = quarantined ? KV_PLACED : KV_ORDERED;
    make_two_tables(name);
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
    if (!quarantined)
        return;
    engine_open(&t);
    FAILS(engine_get(&t, 60, KVI_LSM_SEQ_LATEST, &edition), KV_ECORRUPT, "missing");
    engine_idle(&t);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
}

Test(lsm_salvage_tables, older_values_replace_those_of_a_lost_table, .init = setup_closed,
     .fini = teardown)
{
    for (unsigned quarantined = 0; quarantined < 2; quarantined++) {
        uint64_t before;

        lose_newer_table(quarantined);
        before = engine_hash(&t);
        t.options.salvage = t.options.read_only = true;
        t.options.may_create = t.options.log = false;
        engine_open(&t);
        check_older();
        OK(engine_close(&t));
        cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
        kvi_sim_env_restart(&t.env);
        t.options.read_only = false;
        t.options.may_create = t.options.log = true;
        engine_open(&t);
        check_older();
        t.options.salvage = false;
        engine_reopen(&t);
        engine_check(&t, 0, 100, 0);
        engine_check_tidy(&t);
        engine_end(&t);
        engine_begin(&t);
    }
}

/* The readable part of a damaged table is kept. No other table is rewritten. */
Test(lsm_salvage_tables, truncated_table_keeps_its_beginning, .init = setup_closed,
     .fini = teardown)
{
    engine_files before, after;
    kvi_file_name name;
    unsigned newer = 0, edition;

    t.options.shape.block_bytes = 256;
    make_two_tables(name);
    OK(kvi_sim_fs_truncate(t.env.fs, ENGINE_PATH, name, 1000));
    before = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    t.options.salvage = true;
    engine_open(&t);
    after = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    cr_assert_eq(after.count, 2);
    cr_assert_eq(after.numbers[0], before.numbers[0]);
    engine_check(&t, 0, 50, 0);
    for (unsigned i = 50; i < 100; i++) {
        OK(engine_get(&t, i, KVI_LSM_SEQ_LATEST, &edition));
        newer += edition == 1;
    }
    cr_assert_gt(newer, 0);
    cr_assert_lt(newer, 50);
}

/* Every entry can be read, but no background work replaces a table that a copy may complete. */
Test(lsm_salvage_tables, table_that_lacks_only_its_end_is_rewritten, .init = setup_closed,
     .fini = teardown)
{
    for (size_t cut = 1; cut < 300; cut += 37) {
        kvi_file_name name;
        kvi_buf bytes;
        uint64_t number;

        make_two_tables(name);
        (void)kvi_file_name_parse(name, &number);
        kvi_buf_init(&bytes, engine_mem());
        OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes));
        OK(kvi_sim_fs_truncate(t.env.fs, ENGINE_PATH, name, bytes.len - cut));
        kvi_buf_deinit(&bytes);
        t.options.salvage = true;
        engine_open(&t);
        cr_assert(!engine_has_table(&t, number), "%zu bytes are missing", cut);
        t.options.salvage = false;
        engine_reopen(&t);
        engine_check(&t, 0, 50, 0);
        if (cut <= KVI_SST_FOOTER_LEN)
            engine_check(&t, 50, 150, 1);
        engine_end(&t);
        engine_begin(&t);
    }
}

/* A late table is the only copy of the keys that the salvage has given up. It does not
 * replace a file that is too short to prove whose it is. */
Test(lsm_salvage_tables, table_that_arrives_after_the_salvage_is_kept, .init = setup_closed,
     .fini = teardown)
{
    for (unsigned is_short = 0; is_short < 2; is_short++) {
        kvi_file_name name, kept;
        kvi_buf bytes, found;
        uint64_t number;

        make_two_tables(name);
        (void)kvi_file_name_parse(name, &number);
        kvi_file_name_kept(kept, number);
        kvi_buf_init(&bytes, engine_mem());
        kvi_buf_init(&found, engine_mem());
        OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes));
        OK(is_short ? kvi_sim_fs_truncate(t.env.fs, ENGINE_PATH, name, 100)
                    : kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
        t.options.salvage = true;
        engine_open(&t);
        t.options.salvage = false;
        engine_reopen(&t);
        OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, bytes.data, bytes.len));
        engine_reopen(&t);
        engine_reopen(&t);
        OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, is_short ? name : kept, &found));
        cr_assert(kvi_slice_eq(kvi_buf_slice(&found), kvi_buf_slice(&bytes)));
        cr_assert_eq(engine_has_table(&t, number), is_short);
        kvi_buf_deinit(&bytes);
        kvi_buf_deinit(&found);
        engine_end(&t);
        engine_begin(&t);
    }
}
