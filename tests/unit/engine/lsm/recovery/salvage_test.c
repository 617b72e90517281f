/*
 * Salvage: what remains of a store if some of its files are missing, truncated or damaged.
 */
#include "engine/lsm/keyspace.h"
#include "unit/engine/lsm/one_engine.h"

/* Makes a closed store: entries 0 to 99 in a table, 100 to 149 in the log. */
static void make_store(void)
{
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 100, 150, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
}

static void flip(const char *name, size_t at)
{
    kvi_buf bytes;

    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes));
    cr_assert_gt(bytes.len, at);
    bytes.data[at] ^= 1;
    OK(kvi_sim_fs_patch(t.env.fs, ENGINE_PATH, name, at, bytes.data + at, 1));
    kvi_buf_deinit(&bytes);
}

/* Salvages the store, which an ordinary open refuses. Afterwards it opens like any other. */
static void salvage(void)
{
    uint64_t before = engine_hash(&t);

    FAILS(engine_try_open(&t), KV_ECORRUPT, "KV_SALVAGE");
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
    kvi_sim_env_restart(&t.env);
    t.options.salvage = true;
    engine_open(&t);
    cr_assert(t.l->salvage.begun);
    t.options.salvage = false;
}

static void check_ordinary(void)
{
    engine_put_all(&t, 1000, 1100, 3);
    engine_reopen(&t);
    engine_check(&t, 1000, 1100, 3);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_check_tidy(&t);
}

/* Requires that the damaged file was renamed. */
static void check_kept(const char *name)
{
    char kept[sizeof(kvi_file_name) + 10];
    kvi_buf bytes;

    (void)snprintf(kept, sizeof kept, "%s.damaged", name);
    kvi_buf_init(&bytes, engine_mem());
    cr_assert_eq(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes), KV_ENOENT);
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, kept, &bytes));
    kvi_buf_deinit(&bytes);
}

/* Returns how many keys of [from, to) are found. */
static unsigned count_there(unsigned from, unsigned to)
{
    unsigned there = 0, edition;

    for (unsigned i = from; i < to; i++)
        there += engine_get(&t, i, KVI_LSM_SEQ_LATEST, &edition) == KV_OK;
    return there;
}

/* Returns the name of the newest log with entries. */
static void last_log(kvi_file_name out)
{
    engine_files logs = engine_list(&t, KVI_FILE_NAME_IS_LOG);
    uint64_t newest = 0;

    for (unsigned i = 0; i < logs.count; i++)
        newest = kvi_max_u64(newest, logs.numbers[i]);
    cr_assert_gt(newest, 0);
    kvi_file_name_log(out, newest);
}

static void remove_logs(void)
{
    engine_files logs = engine_list(&t, KVI_FILE_NAME_IS_LOG);

    for (unsigned i = 0; i < logs.count; i++) {
        kvi_file_name name;

        kvi_file_name_log(name, logs.numbers[i]);
        OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
    }
}

Test(lsm_salvage, tables_survive_their_log, .init = setup_closed, .fini = teardown)
{
    make_store();
    remove_logs();
    salvage();
    engine_check(&t, 0, 100, 0);
    engine_check_none(&t, 100, 150);
    check_ordinary();
    engine_check(&t, 0, 100, 0);
}

Test(lsm_salvage, changes_nothing_when_read_only, .init = setup_closed, .fini = teardown)
{
    uint64_t before;

    make_store();
    remove_logs();
    before = engine_hash(&t);
    t.options.salvage = t.options.read_only = true;
    t.options.may_create = t.options.log = false;
    engine_open(&t);
    engine_check(&t, 0, 100, 0);
    FAILS(kvi_lsm_checkpoint_check(t.l), KV_ENOTSUP, "kv_dump()");
    OK(engine_close(&t));
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
}

Test(lsm_salvage, changes_nothing_of_a_whole_store, .init = setup_closed, .fini = teardown)
{
    make_store();
    t.options.salvage = true;
    engine_open(&t);
    cr_assert(!t.l->salvage.begun);
    cr_assert_geq(kvi_lsm_last_seq(t.l), 150);
    engine_check(&t, 0, 150, 0);
    cr_assert_gt(engine_segments(&t), 0, "the log does not go on");
}

Test(lsm_salvage, one_damaged_record_costs_no_other, .init = setup_closed, .fini = teardown)
{
    kvi_file_name name;

    make_store();
    last_log(name);
    flip(name, KVI_JOURNAL_HEADER_LEN + 200);
    salvage();
    engine_check(&t, 0, 100, 0);
    cr_assert_eq(count_there(100, 150), 49);
    check_kept(name);
    check_ordinary();
    check_kept(name);
    cr_assert_eq(count_there(100, 150), 49);
}

Test(lsm_salvage, a_damaged_header_costs_no_record, .init = setup_closed, .fini = teardown)
{
    static const uint8_t zeros[512];
    kvi_file_name name;

    make_store();
    last_log(name);
    OK(kvi_sim_fs_patch(t.env.fs, ENGINE_PATH, name, 0, zeros, sizeof zeros));
    salvage();
    engine_check(&t, 0, 150, 0);
    check_ordinary();
    engine_check(&t, 0, 150, 0);
}

Test(lsm_salvage, truncated_log_keeps_its_beginning, .init = setup_closed, .fini = teardown)
{
    kvi_file_name name;
    unsigned left;

    make_store();
    last_log(name);
    OK(kvi_sim_fs_truncate(t.env.fs, ENGINE_PATH, name, KVI_JOURNAL_HEADER_LEN + 500));
    salvage();
    engine_check(&t, 0, 100, 0);
    left = count_there(100, 150);
    cr_assert_geq(left, 3);
    cr_assert_lt(left, 50);
    check_ordinary();
    cr_assert_eq(count_there(100, 150), left);
}

/* --- the manifest --------------------------------------------------------------------------- */

/* Editions 0 to 4 of overlapping keys in several levels, with the newest in the log. The newest
 * table begins with the first key. */
static void make_levels(void)
{
    engine_open(&t);
    for (unsigned edition = 0; edition < 4; edition++) {
        engine_put_all(&t, 50 * edition + 1, 400, edition);
        for (unsigned i = 1; edition == 3 && i < 20; i++)
            engine_delete(&t, i);
        engine_put(&t, 0, edition);
        if (edition < 3)
            engine_delete(&t, 0);
        OK(engine_flush(&t));
        engine_compact_at(&t, edition < 2 ? 1 : 100);
        engine_request_compaction(&t);
        engine_idle(&t);
    }
    engine_put_all(&t, 300, 350, 4);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
}

static void check_levels(void)
{
    engine_check(&t, 0, 1, 3);
    engine_check_none(&t, 1, 20);
    engine_check(&t, 20, 51, 0);
    engine_check(&t, 51, 101, 1);
    engine_check(&t, 101, 151, 2);
    engine_check(&t, 151, 300, 3);
    engine_check(&t, 300, 350, 4);
    engine_check(&t, 350, 400, 3);
}

static void manifest(kvi_file_name out)
{
    engine_files found = engine_list(&t, KVI_FILE_NAME_IS_MANIFEST);

    cr_assert_eq(found.count, 1);
    kvi_file_name_manifest(out, found.numbers[0]);
}

static void lose_current(void)
{
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, KVI_FILE_NAME_CURRENT));
}

static void damage_current(void)
{
    flip(KVI_FILE_NAME_CURRENT, 10);
}

static void lose_manifest(void)
{
    kvi_file_name name;

    manifest(name);
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
}

static void damage_manifest_header(void)
{
    kvi_file_name name;

    manifest(name);
    flip(name, 3);
}

static void damage_manifest_record(void)
{
    kvi_file_name name;

    manifest(name);
    flip(name, KVI_JOURNAL_HEADER_LEN + 20);
}

/* Damages the manifest's last edit. Everything before it stays readable. */
static void damage_last_edit(void)
{
    kvi_journal_reader r;
    kvi_journal_record record;
    kvi_file_name name;
    kvi_os_file *file;
    kvi_os_dir *dir;
    uint8_t id[16];
    uint64_t number, last = 0;
    bool made;

    manifest(name);
    OK(t.env.os.fs->ops->open_dir(t.env.os.fs, ENGINE_PATH, false, &made, &dir));
    OK(kvi_current_read(dir, id, &number));
    OK(dir->ops->open(dir, name, KVI_OS_READ, &file));
    OK(kvi_journal_reader_open(&r, engine_mem(), file, name, KVI_JOURNAL_MANIFEST, id, number,
                               NULL));
    while (kvi_journal_reader_next(&r, &record) == KV_OK)
        last = record.offset;
    kvi_journal_reader_close(&r);
    OK(file->ops->close(file));
    OK(dir->ops->close(dir));
    flip(name, last + 20);
}

static void cut_manifest(void)
{
    kvi_file_name name;

    manifest(name);
    OK(kvi_sim_fs_truncate(t.env.fs, ENGINE_PATH, name, KVI_JOURNAL_HEADER_LEN + 200));
}

static void lose_current_and_manifest(void)
{
    lose_manifest();
    lose_current();
}

typedef void loss(void);
static loss *const losses[] = {lose_current,
                               damage_current,
                               lose_manifest,
                               damage_manifest_header,
                               damage_manifest_record,
                               cut_manifest,
                               lose_current_and_manifest};

/* A range tombstone is in no table, so the tables end in the middle of the batch. */
Test(lsm_salvage, replays_the_part_of_a_batch_that_no_table_has, .init = setup_closed,
     .fini = teardown)
{
    char key[16], from[16], to[16], value[ENGINE_VALUE_LEN];
    const kvi_lsm_op ops[] = {put_of(engine_key(key, 10), engine_value(value, 10, 0)),
                              {KVI_KIND_DELETE_RANGE, engine_key(from, 0), engine_key(to, 5), 0}};
    kvi_file_name name;
    kvi_buf log;

    engine_open(&t);
    engine_put_all(&t, 0, 10, 0);
    OK(engine_flush(&t));
    OK(engine_write(&t, &(kvi_lsm_write){.ops = ops, .count = 2}));
    OK(engine_sync(&t));
    kvi_file_name_log(name, kvi_lsm_segment_newest(t.l)->journal.file_no);
    kvi_buf_init(&log, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &log));
    OK(engine_flush(&t));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, log.data, log.len));
    kvi_buf_deinit(&log);
    lose_manifest();
    salvage();
    engine_check_none(&t, 0, 5);
    engine_check(&t, 5, 11, 0);
    check_ordinary();
}

Test(lsm_salvage, nothing_is_lost_with_the_manifest, .init = setup_closed, .fini = teardown)
{
    for (size_t i = 0; i < sizeof losses / sizeof losses[0]; i++) {
        make_levels();
        losses[i]();
        salvage();
        check_levels();
        check_ordinary();
        check_levels();
        engine_end(&t);
        engine_begin(&t);
    }
}

Test(lsm_salvage, reads_without_the_manifest_and_changes_nothing, .init = setup_closed,
     .fini = teardown)
{
    for (size_t i = 0; i < sizeof losses / sizeof losses[0]; i++) {
        uint64_t before;

        make_levels();
        losses[i]();
        before = engine_hash(&t);
        t.options.salvage = t.options.read_only = true;
        t.options.may_create = t.options.log = false;
        engine_open(&t);
        check_levels();
        OK(engine_close(&t));
        cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
        engine_end(&t);
        engine_begin(&t);
    }
}

/* --- information that only the manifest has --------------------------------------------------- */

/* The votes of the node may be lost, so it must become a new node. */
Test(lsm_salvage, a_placed_store_becomes_a_copy, .init = setup_closed, .fini = teardown)
{
    static const uint8_t identity[] = {KVI_KEYSPACE_OWN, KVI_KEYSPACE_NODE};
    const kvi_lsm_op op = {KVI_KIND_PUT, kvi_slice_of(identity, sizeof identity),
                           kvi_slice_of("node", 4), 0};

    for (unsigned flushed = 0; flushed < 2; flushed++) {
        uint64_t copy;

        t.options.layout = KV_PLACED;
        engine_open(&t);
        OK(engine_write_op(&t, &op));
        engine_put_all(&t, 0, 20, 0);
        if (flushed)
            OK(engine_flush(&t));
        cr_assert_eq(kvi_lsm_copy(t.l), 0);
        OK(engine_close(&t));
        kvi_sim_env_restart(&t.env);
        lose_manifest();
        salvage();
        copy = kvi_lsm_copy(t.l);
        cr_assert_neq(copy, 0);
        cr_assert_eq(kvi_lsm_layout(t.l), KV_PLACED);
        engine_reopen(&t);
        cr_assert_eq(kvi_lsm_copy(t.l), copy);
        engine_check(&t, 0, 20, 0);
        engine_end(&t);
        engine_begin(&t);
    }
}

Test(lsm_salvage, another_layout_is_refused_and_nothing_changed, .init = setup_closed,
     .fini = teardown)
{
    uint64_t before;

    make_store();
    lose_manifest();
    before = engine_hash(&t);
    t.options.salvage = true;
    t.options.layout = KV_PLACED;
    FAILS(engine_try_open(&t), KV_ELAYOUT, "KV_ORDERED");
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
}

/* A reader had kept a compacted table until the process died. The deletes of entries 10 to 19 were
 * in another table and were compacted away. The store has entries 0 to 49, and 60. */
static void make_leftover(void)
{
    engine_files before, after;
    kvi_file_name name;
    kvi_buf bytes;

    engine_open(&t);
    engine_put_all(&t, 0, 50, 0);
    OK(engine_flush(&t));
    before = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    cr_assert_eq(before.count, 1);
    kvi_file_name_table(name, before.numbers[0]);
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes));
    for (unsigned i = 10; i < 20; i++)
        engine_delete(&t, i);
    OK(engine_flush(&t));
    engine_compact_at(&t, 1);
    engine_request_compaction(&t);
    engine_idle(&t);
    after = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    cr_assert_eq(after.count, 1);
    engine_put(&t, 60, 0);
    OK(engine_flush(&t));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
}

Test(lsm_salvage, tables_that_were_removed_bring_no_key_back, .init = setup_closed,
     .fini = teardown)
{
    make_leftover();
    damage_last_edit();
    salvage();
    engine_check(&t, 0, 10, 0);
    engine_check_none(&t, 10, 20);
    engine_check(&t, 20, 50, 0);
    engine_check(&t, 60, 61, 0);
}

/* Moves over all entries in both directions. Returns their number. */
static unsigned walk(void)
{
    const kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    unsigned forth = 0, back = 1;
    kvi_buf last;

    kvi_buf_init(&last, engine_mem());
    OK(kvi_lsm_iter_open(t.l, &all, KVI_LSM_SEQ_LATEST, &it));
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        cr_assert(forth++ == 0 || kvi_slice_cmp(kvi_buf_slice(&last), e.key) < 0);
        OK(kvi_buf_set(&last, e.key.data, e.key.len));
    }
    OK(kvi_lsm_iter_prev(it, &e));
    while (kvi_lsm_iter_prev(it, &e) == KV_OK) {
        cr_assert(kvi_slice_cmp(kvi_buf_slice(&last), e.key) > 0);
        OK(kvi_buf_set(&last, e.key.data, e.key.len));
        back++;
    }
    kvi_lsm_iter_close(it);
    kvi_buf_deinit(&last);
    cr_assert_eq(forth, back);
    return forth;
}

/* Without the manifest it is unknown that the table was compacted. The deleted keys are back, and
 * every key is returned once. */
Test(lsm_salvage, a_table_and_its_successor_have_each_key_once, .init = setup_closed,
     .fini = teardown)
{
    make_leftover();
    lose_manifest();
    t.options.salvage = t.options.read_only = true;
    t.options.may_create = t.options.log = false;
    engine_open(&t);
    cr_assert_eq(walk(), 51);
    engine_check(&t, 0, 50, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    t.options.read_only = false;
    t.options.may_create = t.options.log = true;
    engine_open(&t);
    cr_assert_eq(walk(), 51);
    engine_check(&t, 0, 50, 0);
}
