/*
 * Installing changes of the table set: the manifest is written first, and no file that it may name
 * is deleted.
 */
#include "unit/engine/lsm/fixture.h"

#define ENTRIES 100u

static engine t;

/* One table in level 0, and entries in the memtable. */
static void begin(void)
{
    engine_begin(&t);
    engine_open(&t);
    engine_put_all(&t, 0, ENTRIES, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_put_all(&t, 50, ENTRIES, 1);
    OK(engine_sync(&t));
}

static void check_entries(void)
{
    engine_check(&t, 0, 50, 0);
    engine_check(&t, 50, ENTRIES, 1);
}

/* Returns how many calls of this kind a flush makes. The last ones write the manifest. */
static uint64_t calls_of_flush(enum kvi_sim_fs_call call)
{
    uint64_t n;

    begin();
    kvi_sim_fs_reset_counts(t.env.fs);
    OK(engine_flush(&t));
    n = kvi_sim_fs_get_counts(t.env.fs)->calls[call];
    engine_end(&t);
    return n;
}

static bool is_there(uint64_t number)
{
    engine_files tables = engine_list(&t, KVI_FILE_NAME_IS_TABLE);

    for (unsigned i = 0; i < tables.count; i++)
        if (tables.numbers[i] == number)
            return true;
    return false;
}

static void check_refused(int err)
{
    FAILS(engine_try_put(&t, 1, 9), err, "(simulated); the store accepts no writes until");
    FAILS(engine_flush(&t), err, "(simulated); the store accepts no writes until");
    check_entries();
}

/* The write or sync of the manifest fails, so the flush's edit may or may not be on the disk. */
static void break_flush(enum kvi_sim_fs_call call, uint64_t n, enum kvi_sim_crash variant)
{
    begin();
    engine_fail(&t, call, n, KV_EIO);
    FAILS(engine_flush(&t), KV_EIO, "MANIFEST");
    cr_assert(engine_failed(&t));
    cr_assert_eq(kvi_lsm_check_broken(t.l), KV_EIO);
    cr_assert_eq(engine_stats(&t).table_files[0], 1, "a change shows that is not in force");
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 2);
    check_refused(KV_EIO);
    engine_idle(&t);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 2, "the manifest may name it");
    (void)engine_close(&t);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TABLE), 2, "the manifest may name it");
    OK(kvi_sim_env_crash(&t.env, variant, n));
    engine_open(&t);
    check_entries();
    engine_idle(&t);
    engine_check_tidy(&t);
    OK(engine_flush(&t));
    check_entries();
    engine_end(&t);
}

/* Returns the number of a flush's calls of this kind up to that for the watermark. Only the write
 * of the stamp follows, whose failure does no harm. */
static uint64_t calls_to_watermark(enum kvi_sim_fs_call call)
{
    return calls_of_flush(call) - (call == KVI_SIM_CALL_WRITE);
}

/* The call before that for the watermark is for the edit. */
static void break_edit_and_watermark(enum kvi_sim_fs_call call)
{
    uint64_t calls = calls_to_watermark(call);

    for (uint64_t n = calls - 2; n < calls; n++)
        for (int v = 0; v < KVI_SIM_CRASHES; v++)
            break_flush(call, n, (enum kvi_sim_crash)v);
}

Test(lsm_install, a_manifest_that_cannot_be_synced_breaks_the_store)
{
    break_edit_and_watermark(KVI_SIM_CALL_SYNC);
}

Test(lsm_install, a_manifest_that_cannot_be_written_breaks_the_store)
{
    break_edit_and_watermark(KVI_SIM_CALL_WRITE);
}

/* The next session relies on the edit and reuses the log, so damage must not pass as a torn end. */
static void fail_watermark_and_reopen(enum kvi_sim_fs_call call, bool crashes)
{
    uint64_t n = calls_to_watermark(call), edit_at;
    kvi_file_name name;

    begin();
    edit_at = t.l->manifest.end;
    kvi_file_name_manifest(name, t.l->manifest.journal.file_no);
    engine_fail(&t, call, n - 1, KV_EIO);
    FAILS(engine_flush(&t), KV_EIO, "MANIFEST");
    if (crashes)
        engine_crash(&t, KVI_SIM_KEEP, 1);
    else
        (void)engine_close(&t);
    engine_open(&t);
    cr_assert_eq(engine_stats(&t).table_files[0], 2);
    engine_crash(&t, KVI_SIM_DROP, 1);
    OK(kvi_sim_fs_patch(t.env.fs, ENGINE_PATH, name, edit_at, "damage", 6));
    FAILS(engine_try_open(&t), KV_ECORRUPT, "MANIFEST");
    engine_end(&t);
}

Test(lsm_install, an_edit_without_a_watermark_gets_a_durable_one_at_the_next_open)
{
    fail_watermark_and_reopen(KVI_SIM_CALL_WRITE, true);
    fail_watermark_and_reopen(KVI_SIM_CALL_WRITE, false);
    /* This open reads the watermark from the system's memory. */
    fail_watermark_and_reopen(KVI_SIM_CALL_SYNC, false);
}

/* If a compaction's edit may be on the disk, both its input and its output tables stay. */
static void break_compaction(uint64_t n, uint64_t *of, enum kvi_sim_crash variant)
{
    engine_files before, after;

    begin();
    OK(engine_flush(&t));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    t.options.shape.level0_compact = 2;
    t.options.log = false; /* no segment is prepared at the same time */
    engine_open(&t);
    before = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
    engine_fail(&t, KVI_SIM_CALL_SYNC, n, KV_EIO);
    engine_idle(&t);
    *of = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_SYNC];
    if (engine_failed(&t)) {
        cr_assert_eq(kvi_lsm_check_broken(t.l), KV_EIO);
        check_refused(KV_EIO);
        (void)engine_close(&t);
        for (unsigned i = 0; i < before.count; i++)
            cr_assert(is_there(before.numbers[i]), "an input is gone");
        after = engine_list(&t, KVI_FILE_NAME_IS_TABLE);
        cr_assert_gt(after.count, before.count, "an output is gone");
        OK(kvi_sim_env_crash(&t.env, variant, n));
        engine_open(&t);
        check_entries();
        engine_idle(&t);
        engine_check_tidy(&t);
    }
    check_entries();
    engine_end(&t);
}

Test(lsm_install, a_compaction_that_may_be_in_force_deletes_nothing)
{
    uint64_t n, ignored;

    break_compaction(UINT64_MAX, &n, KVI_SIM_DROP);
    cr_assert_gt(n, 1);
    for (int v = 0; v < KVI_SIM_CRASHES; v++)
        break_compaction(n - 1, &ignored, (enum kvi_sim_crash)v);
}

/* --- rolling the manifest ------------------------------------------------------------------- */

#define LONG_KEY 60000u

static void write_long(unsigned i)
{
    static char key[LONG_KEY];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT, .key = {key, sizeof key}};

    memset(key, 'k', sizeof key);
    (void)snprintf(key, sizeof key, "%06u", i);
    OK(engine_write_op(&t, &op));
    engine_idle(&t); /* the next log segment exists */
}

/* Adds a table with one long key. The manifest records the smallest and the largest key of each
 * table, so it grows fast. */
static void put_long(unsigned i)
{
    write_long(i);
    OK(engine_flush(&t));
    engine_idle(&t);
}

static void begin_long(void)
{
    engine_begin(&t);
    t.options.shape.memtable_bytes = 256 << 10;
    t.options.shape.segment_bytes = 128 << 10;
    t.options.shape.level0_compact = 2;
    t.options.shape.table_bytes = 32 << 20; /* one output table for each compaction */
    engine_open(&t);
}

Test(lsm_install, a_long_manifest_is_rolled)
{
    uint64_t first, now, most = 0;
    unsigned rolls = 0;

    begin_long();
    first = now = engine_manifest(&t);
    for (unsigned i = 0; i < 60; i++) {
        put_long(i % 3);
        most = kvi_max_u64(most, t.l->manifest.end);
        if (engine_manifest(&t) == now)
            continue;
        cr_assert_gt(engine_manifest(&t), now);
        now = engine_manifest(&t);
        rolls++;
        engine_check_tidy(&t);
    }
    cr_assert(now > first && rolls > 0);
    cr_assert_leq(most, KVI_MANIFEST_ROLL + (1 << 20));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(kvi_lsm_last_seq(t.l), 60);
    engine_end(&t);
}

/* If a roll fails, the old manifest stays in use, and each further edit tries to roll again. */
Test(lsm_install, a_roll_that_fails_is_no_harm)
{
    uint64_t old, rolled_at = 0;
    unsigned failures = 0;

    begin_long();
    old = engine_manifest(&t);
    for (unsigned i = 0; i < 60 && !rolled_at; i++) {
        uint64_t warnings = t.env.log_counts[KV_LOG_WARN];

        write_long(i % 3);
        if (t.l->manifest.end + (512 << 10) > KVI_MANIFEST_ROLL && failures < 3) {
            /* The first file that is created is the table, the second the new manifest. */
            engine_fail(&t, KVI_SIM_CALL_CREATE, 1, KV_ENOSPC);
        }
        OK(engine_flush(&t));
        engine_idle(&t);
        (void)engine_failed(&t);
        cr_assert_eq(kvi_lsm_check_broken(t.l), KV_OK);
        failures += t.env.log_counts[KV_LOG_WARN] > warnings;
        if (engine_manifest(&t) != old)
            rolled_at = i;
    }
    cr_assert_gt(failures, 0);
    cr_assert_gt(rolled_at, 0);
    engine_check_tidy(&t);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(kvi_lsm_last_seq(t.l), rolled_at + 1);
    engine_end(&t);
}
