/*
 * Creation and recovery: directories that are refused, the state after a failure, and the removal
 * of leftovers.
 */
#include "engine/manifest/dir_listing.h"
#include "unit/engine/lsm/one_engine.h"

/* --- creation ------------------------------------------------------------------------------- */

static void remove_all(enum kvi_file_name_kind kind)
{
    engine_files files = engine_list(&t, kind);

    for (unsigned i = 0; i < files.count; i++) {
        kvi_file_name name;

        if (kind == KVI_FILE_NAME_IS_LOG)
            kvi_file_name_log(name, files.numbers[i]);
        else
            kvi_file_name_table(name, files.numbers[i]);
        OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
    }
}

static void refuses(int code, const char *text)
{
    uint64_t before = engine_hash(&t);

    kvi_sim_env_restart(&t.env);
    FAILS(engine_try_open(&t), code, text);
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
}

Test(lsm_recover, creates_no_store_over_the_remains_of_one, .init = setup_closed, .fini = teardown)
{
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 20, 40, 0);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, KVI_FILE_NAME_CURRENT));
    refuses(KV_ECORRUPT, "CURRENT is missing");
    remove_all(KVI_FILE_NAME_IS_LOG);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 1);
    refuses(KV_ECORRUPT, "CURRENT is missing");
}

Test(lsm_recover, a_log_alone_is_remains_too, .init = setup_closed, .fini = teardown)
{
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, KVI_FILE_NAME_CURRENT));
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 0);
    refuses(KV_ECORRUPT, "CURRENT is missing");
}

/* An interrupted creation leaves at most a manifest. */
Test(lsm_recover, creates_again_after_an_interrupted_creation, .init = setup_closed,
     .fini = teardown)
{
    for (uint64_t n = 0;; n++) {
        int r;

        engine_fail(&t, KVI_SIM_CALL_ANY, n, KV_EIO);
        r = engine_try_open(&t);
        if (!engine_failed(&t)) {
            OK(r);
            break;
        }
        engine_crash(&t, (enum kvi_sim_crash)(n % KVI_SIM_CRASHES), n);
        engine_open(&t);
        engine_put(&t, 1, 0);
        OK(engine_sync(&t));
        engine_crash(&t, KVI_SIM_DROP, n);
        engine_open(&t);
        engine_check(&t, 1, 2, 0);
        engine_idle(&t);
        engine_check_tidy(&t);
        engine_end(&t);
        engine_begin(&t);
    }
}

/* --- a failing open ------------------------------------------------------------------------- */

#define ENTRIES 600u

/* Makes a store with tables in two levels, and with a log that is too long to replay into one
 * memtable. */
static kvi_sim_fs *make_disk(void)
{
    kvi_sim_fs *disk;
    engine s;

    engine_begin(&s);
    engine_open(&s);
    engine_put_all(&s, 0, 100, 0);
    OK(engine_flush(&s));
    engine_put_all(&s, 50, 150, 1);
    OK(engine_flush(&s));
    OK(engine_close(&s));
    kvi_sim_env_restart(&s.env);
    s.options.shape.memtable_bytes = 1 << 20;
    engine_open(&s);
    engine_put_all(&s, 100, ENTRIES, 2);
    engine_crash(&s, KVI_SIM_KEEP, 1);
    OK(kvi_sim_fs_crash_copy(s.env.fs, KVI_SIM_KEEP, 1, &disk));
    engine_end(&s);
    return disk;
}

static void check_disk(engine *s)
{
    engine_check(s, 0, 50, 0);
    engine_check(s, 50, 100, 1);
    engine_check(s, 100, ENTRIES, 2);
}

static void spill_on_open(engine *s)
{
    s->options.shape.memtable_bytes = 16 << 10;
}

/* Makes call number n of its kind fail during the open. Whatever the result and the following power
 * loss, the next open must find all entries. Returns whether there was such a call. */
static bool open_failing(kvi_sim_fs *disk, enum kvi_sim_fs_call call, uint64_t n, int err,
                         enum kvi_sim_crash variant)
{
    engine s;
    bool failed;
    int r;

    engine_begin_on(&s, disk, n + 1);
    spill_on_open(&s);
    engine_fail(&s, call, n, err);
    r = engine_try_open(&s);
    failed = engine_failed(&s);
    if (r < 0)
        cr_assert(failed, "open fails without a cause: %s", kvi_error_detail());
    else
        check_disk(&s);
    engine_crash(&s, variant, n);
    engine_open(&s);
    cr_assert(engine_stats(&s).table_files[0] > 2, "nothing was spilled");
    check_disk(&s);
    engine_idle(&s);
    engine_check_tidy(&s);
    engine_end(&s);
    return failed;
}

static void fail_each(enum kvi_sim_fs_call call, int err, unsigned least)
{
    kvi_sim_fs *disk = make_disk();

    for (int v = 0; v < KVI_SIM_CRASHES; v++) {
        uint64_t n = 0;

        while (open_failing(disk, call, n, err, (enum kvi_sim_crash)v))
            n++;
        cr_assert_geq(n, least);
    }
    kvi_sim_fs_free(disk);
}

/* The open syncs the directory twice for the roll: for the names of the tables and the manifest,
 * and for the rename. */
Test(lsm_recover, loses_nothing_if_a_sync_of_the_directory_fails)
{
    fail_each(KVI_SIM_CALL_SYNC_DIR, KV_EIO, 2);
}

Test(lsm_recover, loses_nothing_if_a_rename_fails)
{
    fail_each(KVI_SIM_CALL_RENAME, KV_EIO, 1);
}

Test(lsm_recover, loses_nothing_whatever_call_fails)
{
    kvi_sim_fs *disk = make_disk();
    uint64_t n = 0;

    while (open_failing(disk, KVI_SIM_CALL_ANY, n, n % 2 ? KV_EIO : KV_ENOSPC,
                        (enum kvi_sim_crash)(n % KVI_SIM_CRASHES)))
        n++;
    cr_assert_gt(n, 50);
    kvi_sim_fs_free(disk);
}

/* An open ends at call number n of its kind, as if the process had died. The next open finds its
 * changes in the page cache. Everything that this next open shows must survive a power loss after
 * it. Returns whether there was such a call. */
static bool open_after_a_death(kvi_sim_fs *disk, enum kvi_sim_fs_call call, uint64_t n,
                               uint64_t seed)
{
    kvi_sim_fs_faults faults = {
        .fail_call = call, .fail_at = n, .from_then_on = true, .fail_with = KV_EIO};
    engine s;
    bool died;

    engine_begin_on(&s, disk, seed + 1);
    spill_on_open(&s);
    kvi_sim_fs_reset_counts(s.env.fs);
    kvi_sim_fs_set_faults(s.env.fs, &faults);
    if (engine_try_open(&s) == KV_OK)
        (void)engine_close(&s);
    died = engine_failed(&s);
    engine_repair(&s);
    kvi_sim_env_restart(&s.env);
    engine_open(&s);
    check_disk(&s);
    engine_crash(&s, (enum kvi_sim_crash)(seed % KVI_SIM_CRASHES), seed);
    engine_open(&s);
    check_disk(&s);
    engine_idle(&s);
    engine_check_tidy(&s);
    engine_end(&s);
    return died;
}

static void die_at_each(enum kvi_sim_fs_call call, uint64_t seeds)
{
    kvi_sim_fs *disk = make_disk();

    for (uint64_t seed = 0; seed < seeds; seed++)
        for (uint64_t n = 0; open_after_a_death(disk, call, n, seed); n++)
            ;
    kvi_sim_fs_free(disk);
}

Test(lsm_recover, shows_nothing_that_the_next_crash_may_take)
{
    die_at_each(KVI_SIM_CALL_ANY, KVI_SIM_CRASHES);
}

/* In the last case CURRENT was replaced, and the old manifest is deleted. */
Test(lsm_recover, relies_on_no_name_that_the_next_crash_may_take)
{
    die_at_each(KVI_SIM_CALL_SYNC_DIR, 8 * KVI_SIM_CRASHES);
}

Test(lsm_recover, leaves_nothing_behind_whatever_allocation_fails)
{
    kvi_sim_fs *disk = make_disk();
    bool failed = true;
    size_t n;

    for (n = 0; failed; n++) {
        engine s;
        int r;

        engine_begin_on(&s, disk, n + 1);
        spill_on_open(&s);
        kvi_sim_alloc_reset(&s.env.alloc, n, false);
        r = engine_try_open(&s); /* checks itself that nothing stays open */
        failed = atomic_load(&s.env.alloc.failed) > 0;
        cr_assert(r == KV_OK || (failed && r == KV_ENOMEM), "%d: %s", r, kvi_error_detail());
        kvi_sim_alloc_reset(&s.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        if (r == KV_OK)
            check_disk(&s);
        engine_end(&s);
    }
    cr_assert_gt(n, 50);
    kvi_sim_fs_free(disk);
}

/* The rename succeeded and its sync failed. After a crash the manifest that names the spilled
 * tables may be in force, so these tables stay. */
Test(lsm_recover, keeps_spilled_tables_that_a_manifest_may_name)
{
    kvi_sim_fs *disk = make_disk();
    engine s;
    unsigned before, syncs = 0;

    engine_begin_on(&s, disk, 1);
    spill_on_open(&s);
    kvi_sim_fs_reset_counts(s.env.fs);
    before = engine_count(&s, KVI_FILE_NAME_IS_TABLE);
    engine_open(&s);
    engine_end(&s);
    do { /* the first sync after the rename */
        engine_begin_on(&s, disk, 1);
        spill_on_open(&s);
        engine_fail(&s, KVI_SIM_CALL_SYNC_DIR, syncs++, KV_EIO);
        FAILS(engine_try_open(&s), KV_EIO, "");
        if (engine_count(&s, KVI_FILE_NAME_IS_MANIFEST) > 1) /* the new one was not taken back */
            break;
        cr_assert_eq(engine_count(&s, KVI_FILE_NAME_IS_TABLE), before,
                     "tables that nothing names were left");
        engine_end(&s);
    } while (syncs < 10);
    cr_assert_gt(engine_count(&s, KVI_FILE_NAME_IS_TABLE), before);
    engine_crash(&s, KVI_SIM_KEEP, 1);
    engine_open(&s);
    check_disk(&s);
    engine_end(&s);
    kvi_sim_fs_free(disk);
}

/* --- orphans -------------------------------------------------------------------------------- */

static void put_file(const char *name)
{
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, "some text", 9));
}

/** Copies the first of the store's files of this kind. */
static void put_copy(const char *name, enum kvi_file_name_kind kind)
{
    const kvi_dir_entry own = {
        kind == KVI_FILE_NAME_IS_CURRENT ? 0 : engine_list(&t, kind).numbers[0], kind};
    kvi_file_name original;
    kvi_buf bytes;

    kvi_dir_entry_name(&own, original);
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, original, &bytes));
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, name, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
}

static bool is_there(const char *name)
{
    kvi_buf bytes;
    int r;

    kvi_buf_init(&bytes, engine_mem());
    r = kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes);
    kvi_buf_deinit(&bytes);
    return r == KV_OK;
}

Test(lsm_recover, deletes_orphans_and_nothing_else, .init = setup_closed, .fini = teardown)
{
    static const char *const orphans[] = {"CURRENT.tmp",     "MANIFEST-000776", "MANIFEST-000777",
                                          "000001.log",      "000778.log.tmp",  "000779.sst",
                                          "000775.libkv-new"};
    static const enum kvi_file_name_kind copied[] = {
        KVI_FILE_NAME_IS_CURRENT, KVI_FILE_NAME_IS_MANIFEST, KVI_FILE_NAME_IS_MANIFEST,
        KVI_FILE_NAME_IS_LOG,     KVI_FILE_NAME_IS_LOG,      KVI_FILE_NAME_IS_TABLE,
        KVI_FILE_NAME_IS_TABLE};
    static const char *const foreign[] = {"notes.txt",  "00780.sst",   "000780.sst.bak",
                                          "000780.LOG", "MANIFEST-1x", "current"};

    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 20, 40, 0);
    engine_reopen(&t); /* so that the first log does not have number 1 */
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    for (size_t i = 0; i < sizeof orphans / sizeof orphans[0]; i++)
        put_copy(orphans[i], copied[i]);
    for (size_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++)
        put_file(foreign[i]);

    engine_open(&t);
    for (size_t i = 0; i < sizeof orphans / sizeof orphans[0]; i++)
        cr_assert(!is_there(orphans[i]), "%s is still there", orphans[i]);
    for (size_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++)
        cr_assert(is_there(foreign[i]), "%s is gone", foreign[i]);
    cr_assert_gt(atomic_load(&t.l->next_file), 779, "a number may be used twice");
    engine_check(&t, 0, 40, 0);
    engine_idle(&t);
    engine_check_tidy(&t);
}

Test(lsm_recover, opens_if_an_orphan_cannot_be_deleted, .init = setup_closed, .fini = teardown)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_UNLINK, .from_then_on = true, .fail_with = KV_EIO};

    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    put_file("000779.libkv-new");
    kvi_sim_fs_reset_counts(t.env.fs);
    kvi_sim_fs_set_faults(t.env.fs, &faults);
    engine_open(&t);
    cr_assert(engine_failed(&t));
    cr_assert(is_there("000779.libkv-new"));
    cr_assert_eq(t.env.log_counts[KV_LOG_WARN], 1);
    engine_check(&t, 0, 20, 0);
    engine_reopen(&t);
    cr_assert(!is_there("000779.libkv-new"));
}

/* --- layouts -------------------------------------------------------------------------------- */

Test(lsm_recover, refuses_another_layout_than_the_store_has, .init = setup_closed, .fini = teardown)
{
    engine_open(&t);
    cr_assert_eq(kvi_lsm_layout(t.l), KV_ORDERED);
    engine_put(&t, 1, 0);
    OK(engine_close(&t));
    t.options.layout = KV_ORDERED + 1;
    refuses(KV_ELAYOUT, "was created as KV_ORDERED");
    t.options.layout = KV_ORDERED;
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    engine_check(&t, 1, 2, 0);
}

/* A store of a later version of libkv. */
Test(lsm_recover, refuses_a_layout_that_it_does_not_know, .init = setup_closed, .fini = teardown)
{
    kvi_os_fs *fs = kvi_sim_fs_os(t.env.fs);
    kvi_manifest_state state = {.store = {.layout = 9}, .next_file = 2};
    kvi_manifest m;
    kvi_os_dir *dir;
    bool created;

    OK(fs->ops->open_dir(fs, ENGINE_PATH, true, &created, &dir));
    OK(kvi_version_new(engine_mem(), &state.version));
    kvi_manifest_init(&m, engine_mem(), dir);
    OK(kvi_manifest_roll(&m, &state, 1));
    kvi_manifest_close(&m);
    kvi_version_unref(state.version);
    OK(dir->ops->close(dir));
    OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, KVI_FILE_NAME_LOCK, "", 0));

    refuses(KV_ELAYOUT, "layout 9");
    t.options.layout = KV_ORDERED;
    refuses(KV_ELAYOUT, "layout 9");
}
