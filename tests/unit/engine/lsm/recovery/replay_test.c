/*
 * Replay of the log: the records that it accepts, drops and refuses.
 */
#include "sim/sim_disk.h"
#include "unit/engine/lsm/one_engine.h"

/* Writes entries of edition 0 until the log has this many segments. Returns the number of
 * entries. */
static unsigned fill_segments(unsigned segments, bool sync)
{
    unsigned i = 0;

    while (engine_segments(&t) < segments) {
        engine_put(&t, i++, 0);
        if (sync)
            OK(engine_sync(&t));
    }
    return i;
}

static kvi_lsm_segment *segment_at(unsigned index)
{
    kvi_list *n = t.l->segments.next;

    while (index-- > 0)
        n = n->next;
    return KVI_CONTAINER_OF(n, kvi_lsm_segment, link);
}

/* Inverts a byte of the file. */
static void damage(const char *name, uint64_t offset)
{
    kvi_buf bytes;
    uint8_t byte;

    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &bytes));
    cr_assert_lt(offset, bytes.len);
    byte = bytes.data[offset] ^ 0xffu;
    kvi_buf_deinit(&bytes);
    OK(kvi_sim_fs_patch(t.env.fs, ENGINE_PATH, name, offset, &byte, 1));
}

/* Requires that an open fails with this text and changes nothing on the disk. */
static void refuses(const char *text)
{
    uint64_t before = engine_hash(&t);

    kvi_sim_env_restart(&t.env);
    FAILS(engine_try_open(&t), KV_ECORRUPT, text);
    cr_assert_eq(engine_hash(&t), before, "the directory is not what it was");
}

Test(lsm_replay, brings_back_puts_deletes_and_expiries, .init = setup_closed, .fini = teardown)
{
    char key[16];
    kvi_lsm_get g = {.key = engine_key(key, 1000), .seq = KVI_LSM_SEQ_LATEST};
    kvi_lsm_op op = {.kind = KVI_KIND_PUT_EXPIRING, .key = g.key, .value = {"soon gone", 9}};
    kvi_lsm_value found = {0};
    uint64_t last;
    kvi_buf copy;

    engine_open(&t);
    op.expires_ms = kvi_os_wall_ms(t.env.os.clock) + 5000;
    engine_put_all(&t, 0, 40, 0);
    engine_put_all(&t, 10, 30, 1);
    for (unsigned i = 20; i < 30; i++)
        engine_delete(&t, i);
    OK(engine_write_op(&t, &op));
    last = kvi_lsm_last_seq(t.l);
    engine_reopen(&t);
    cr_assert_eq(kvi_lsm_last_seq(t.l), last);
    engine_check(&t, 0, 10, 0);
    engine_check(&t, 10, 20, 1);
    engine_check_none(&t, 20, 30);
    engine_check(&t, 30, 40, 0);

    kvi_buf_init(&copy, engine_mem());
    g.now_ms = op.expires_ms - 1;
    OK(kvi_lsm_get_value(t.l, &g, &copy, &found));
    cr_assert_eq(found.expires_ms, op.expires_ms);
    cr_assert(kvi_slice_eq(found.data, op.value));
    kvi_lsm_value_release(&found);
    g.now_ms = op.expires_ms;
    cr_assert_eq(kvi_lsm_get_value(t.l, &g, &copy, &found), KV_ENOTFOUND);
    kvi_buf_deinit(&copy);
}

Test(lsm_replay, refuses_a_log_that_misses_its_oldest_segment, .init = setup_closed,
     .fini = teardown)
{
    kvi_file_name oldest;

    engine_open(&t);
    (void)fill_segments(3, true);
    kvi_file_name_log(oldest, segment_at(0)->journal.file_no);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, oldest));
    refuses("missing");
}

Test(lsm_replay, refuses_a_log_that_misses_a_segment_in_between, .init = setup_closed,
     .fini = teardown)
{
    kvi_file_name middle;

    engine_open(&t);
    (void)fill_segments(4, true);
    kvi_file_name_log(middle, segment_at(1)->journal.file_no);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, middle));
    refuses("missing");
}

Test(lsm_replay, refuses_a_log_that_misses_its_newest_segment, .init = setup_closed,
     .fini = teardown)
{
    kvi_file_name newest;
    kvi_buf bytes;

    engine_open(&t);
    (void)fill_segments(3, true);
    for (unsigned i = 0; i < 3; i++) { /* also if nothing is written, or no edit is made */
        kvi_file_name_log(newest, kvi_lsm_segment_newest(t.l)->journal.file_no);
        OK(engine_close(&t));
        kvi_buf_init(&bytes, engine_mem());
        OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, newest, &bytes));
        OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, newest));
        refuses("newest writes");
        OK(kvi_sim_fs_put_file(t.env.fs, ENGINE_PATH, newest, bytes.data, bytes.len));
        kvi_buf_deinit(&bytes);
        kvi_sim_env_restart(&t.env);
        engine_open(&t);
        if (i == 1)
            engine_put_all(&t, 1000, 1100, 0);
    }
    OK(engine_flush(&t)); /* everything is in tables */
    kvi_file_name_log(newest, kvi_lsm_segment_newest(t.l)->journal.file_no);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, newest));
    refuses(newest); /* a later session may have written to it */
}

/* A write that takes the next segment can still be refused for lack of memory or of space for
 * tables. Then the newest writes are in the segment before. */
Test(lsm_replay, refuses_one_that_misses_the_last_before_an_empty_one, .init = setup_closed,
     .fini = teardown)
{
    const kvi_lsm_segment *last;
    kvi_file_name name;
    bool taken;

    engine_open(&t);
    (void)fill_segments(3, true);
    engine_idle(&t);
    last = kvi_lsm_segment_newest(t.l);
    kvi_file_name_log(name, last->journal.file_no);
    kvi_os_mutex_lock(&t.l->write_lock);
    taken = kvi_lsm_segment_has_space(t.l, last->capacity - last->used + KVI_JOURNAL_ALIGN);
    kvi_os_mutex_unlock(&t.l->write_lock);
    cr_assert(taken && kvi_lsm_segment_newest(t.l) != last);
    OK(engine_close(&t));
    OK(kvi_sim_fs_remove_file(t.env.fs, ENGINE_PATH, name));
    refuses("newest writes");
}

Test(lsm_replay, refuses_a_bad_byte_in_synced_records, .init = setup_closed, .fini = teardown)
{
    uint64_t end;
    kvi_file_name name;

    engine_open(&t);
    (void)fill_segments(3, true);
    kvi_file_name_log(name, segment_at(1)->journal.file_no);
    end = segment_at(1)->synced;
    cr_assert_gt(end, KVI_JOURNAL_HEADER_LEN);
    OK(engine_close(&t));
    damage(name, end - KVI_JOURNAL_ALIGN);
    refuses(name);
    damage(name, end - KVI_JOURNAL_ALIGN); /* restores the byte */
    damage(name, KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_RECORD_HEADER);
    refuses(name);
}

/* The last record of the first segment is torn and nothing was synced, so the records in later
 * segments no longer belong to the log. Makes the deletion of segment number n fail. The open must
 * fail then, because it would otherwise reuse sequence numbers of records that still exist. Returns
 * whether there was such a deletion. */
static bool drop_after_torn_tail(uint64_t n)
{
    unsigned first = 0, all;
    uint64_t end;
    kvi_file_name name;
    bool failed;

    engine_open(&t);
    while (engine_segments(&t) < 2)
        engine_put(&t, first++, 0);
    first -= 2; /* one entry is in the second segment, one will be torn */
    for (all = first + 2; engine_segments(&t) < 4; all++)
        engine_put(&t, all, 0);
    kvi_file_name_log(name, segment_at(0)->journal.file_no);
    end = segment_at(0)->used;
    engine_crash(&t, KVI_SIM_KEEP, 1);
    damage(name, end - KVI_JOURNAL_ALIGN);

    engine_fail(&t, KVI_SIM_CALL_UNLINK, n, KV_EIO);
    if (engine_try_open(&t) < 0)
        kvi_sim_env_restart(&t.env);
    failed = engine_failed(&t);
    if (!t.l)
        engine_open(&t);
    cr_assert_eq(kvi_lsm_last_seq(t.l), first);
    engine_check(&t, 0, first, 0);
    engine_check_none(&t, first, all);
    engine_put_all(&t, first, all, 1); /* reuses the sequence numbers of the dropped records */
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 2);
    engine_open(&t);
    engine_check(&t, 0, first, 0);
    engine_check(&t, first, all, 1);
    engine_idle(&t);
    engine_check_tidy(&t);
    return failed;
}

Test(lsm_replay, drops_the_segments_after_a_torn_tail)
{
    bool failed = true;

    for (uint64_t n = 0; failed; n++) {
        engine_begin(&t);
        failed = drop_after_torn_tail(n);
        engine_end(&t);
        cr_assert(failed || n > 2);
    }
}

/* --- continuing after a replay ------------------------------------------------------------ */

static void put_sized(unsigned i, unsigned edition, size_t len)
{
    char key[16], value[200];
    kvi_lsm_op op = {
        .kind = KVI_KIND_PUT, .key = engine_key(key, i), .value = kvi_slice_of(value, len)};

    memset(value, (int)('a' + edition), sizeof value);
    cr_assert_leq(len, sizeof value);
    OK(engine_write_op(&t, &op));
}

/* A record is torn, and the records after it are valid. The next session writes a record that ends,
 * with its mark, exactly where they begin, and their sequence numbers would follow its own. */
Test(lsm_replay, whole_records_after_a_torn_one_never_return, .init = setup_closed,
     .fini = teardown)
{
    kvi_file_name name;
    uint64_t torn;

    t.options.shape.segment_bytes = 64 << 10;
    for (unsigned edition = 0; edition < 2; edition++) {
        engine_open(&t);
        engine_put_all(&t, 0, 3, edition);
        OK(engine_sync(&t));
        kvi_file_name_log(name, segment_at(0)->journal.file_no);
        torn = segment_at(0)->used;
        for (unsigned i = 10; i < 20; i++)
            put_sized(i, 0, 100);
        engine_crash(&t, KVI_SIM_KEEP, 1);
        damage(name, torn + KVI_JOURNAL_RECORD_HEADER);

        engine_open(&t);
        engine_check(&t, 0, 3, edition);
        engine_check_none(&t, 10, 20);
        put_sized(10, 1, 100 - KVI_JOURNAL_MARK_LEN);
        cr_assert_eq(segment_at(0)->journal.file_no,
                     kvi_lsm_segments_min_log(t.l, 0, &(bool){false}));
        engine_crash(&t, KVI_SIM_KEEP, 2);
        engine_open(&t);
        engine_check_none(&t, 11, 20);
        engine_delete(&t, 10);
        OK(engine_close(&t));
        kvi_sim_env_restart(&t.env);
    }
}

static uint64_t calls(enum kvi_sim_fs_call call)
{
    return kvi_sim_fs_get_counts(t.env.fs)->calls[call];
}

Test(lsm_replay, open_after_a_close_changes_nothing, .init = setup_closed, .fini = teardown)
{
    unsigned log_files;

    t.options.shape.segment_bytes = 64 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, 40, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 20, 60, 1);
    OK(engine_close(&t));
    log_files = engine_count(&t, KVI_FILE_NAME_IS_LOG);
    for (unsigned i = 0; i < 5; i++) {
        uint64_t before = engine_hash(&t);

        kvi_sim_env_restart(&t.env);
        kvi_sim_fs_reset_counts(t.env.fs);
        engine_open(&t);
        engine_check(&t, 0, 20, 0);
        engine_check(&t, 20, 60, 1);
        engine_idle(&t);
        OK(engine_close(&t));
        cr_assert_eq(kvi_sim_fs_get_counts(t.env.fs)->mutations, 0);
        cr_assert_eq(engine_hash(&t), before);
    }
    for (unsigned i = 0; i < 50; i++) { /* the log must not gain a file at each open */
        kvi_sim_env_restart(&t.env);
        kvi_sim_fs_reset_counts(t.env.fs);
        engine_open(&t);
        cr_assert_eq(calls(KVI_SIM_CALL_SYNC) + calls(KVI_SIM_CALL_SYNC_DIR), 0);
        engine_put(&t, i, 2);
        OK(engine_close(&t));
    }
    cr_assert_leq(engine_count(&t, KVI_FILE_NAME_IS_LOG), log_files + 1);
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    engine_check(&t, 0, 50, 2);
    engine_check(&t, 50, 60, 1);
}

/* One sync each for the log, the manifest, its watermark and the directory. */
Test(lsm_replay, open_after_a_crash_syncs_four_times, .init = setup_closed, .fini = teardown)
{
    t.options.shape.segment_bytes = 64 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 10, 30, 1);
    engine_crash(&t, KVI_SIM_KEEP, 1);
    kvi_sim_fs_reset_counts(t.env.fs);
    engine_open(&t);
    cr_assert_eq(calls(KVI_SIM_CALL_SYNC), 3);
    cr_assert_eq(calls(KVI_SIM_CALL_SYNC_DIR), 1);
    engine_check(&t, 0, 10, 0);
    engine_check(&t, 10, 30, 1);
}

/* Kills the process without a power loss. Writes that were not synced can still be read, but are
 * still not durable. */
static void kill_process(void)
{
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)engine_close(&t);
    t.env.fs->off = false;
    kvi_sim_env_restart(&t.env);
}

/* Records that a replay makes readable were perhaps not synced before. They are durable after
 * it. */
Test(lsm_replay, makes_replayed_writes_durable, .init = setup_closed, .fini = teardown)
{
    unsigned all;

    engine_open(&t);
    all = fill_segments(3, false);
    kill_process();
    engine_open(&t);
    engine_check(&t, 0, all, 0);
    engine_crash(&t, KVI_SIM_DROP, 2);
    engine_open(&t);
    engine_check(&t, 0, all, 0);
}

Test(lsm_replay, spills_a_log_that_is_larger_than_the_budget, .init = setup_closed,
     .fini = teardown)
{
    const unsigned all = 4000;
    size_t log_bytes;

    t.options.shape.memtable_bytes = 2 << 20;
    t.options.shape.segment_bytes = 64 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, all, 0);
    engine_put_all(&t, 0, all / 2, 1);
    for (unsigned i = 0; i < all / 4; i++)
        engine_delete(&t, i);
    cr_assert_leq(engine_stats(&t).table_files[0], 1, "but for the first, small memtable");
    log_bytes = (size_t)engine_stats(&t).log_bytes;
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);

    t.options.shape.memtable_bytes = 32 << 10;
    t.memory = 384 << 10;
    cr_assert_gt(log_bytes, t.memory);
    engine_open(&t);
    cr_assert_gt(engine_stats(&t).table_files[0], 10);
    cr_assert_leq(atomic_load(&t.budget.used), t.memory);
    cr_assert_leq(kvi_budget_held(&t.budget, KVI_BUDGET_MEMTABLE), 4 * (32u << 10));
    engine_crash(&t, KVI_SIM_DROP, 3);
    engine_open(&t);
    engine_check_none(&t, 0, all / 4);
    engine_check(&t, all / 4, all / 2, 1);
    engine_check(&t, all / 2, all, 0);
    engine_idle(&t);
    engine_check_tidy(&t);
}

/* The memtable is far from full, but its replay takes long. The next open turns it into a table,
 * although nothing was written. */
Test(lsm_replay, a_long_log_is_replayed_once, .init = setup_closed, .fini = teardown)
{
    t.options.shape.memtable_bytes = 4 << 20;
    t.options.shape.segment_bytes = 256 << 10;
    t.memory = 32 << 20;
    engine_open(&t);
    engine_put_all(&t, 0, 12000, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 0, 12000, 1);
    cr_assert_gt(kvi_memtable_claimed(t.l->active), 1 << 20);
    engine_reopen(&t);
    engine_idle(&t);
    engine_check(&t, 0, 12000, 1);
    for (int i = 0; i < 2; i++) {
        engine_reopen(&t);
        cr_assert_eq(kvi_memtable_count(t.l->active), 0);
        cr_assert_eq(engine_full_memtables(&t), 0);
    }
    engine_check(&t, 0, 12000, 1);
}

/* A record that is larger than a memtable of this shape. */
Test(lsm_replay, replays_a_record_larger_than_the_memtable, .init = setup_closed, .fini = teardown)
{
    static char big[40 << 10];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT, .key = {"big", 3}, .value = {big, sizeof big}};
    kvi_lsm_get g = {.key = {"big", 3}, .seq = KVI_LSM_SEQ_LATEST};
    kvi_lsm_value found = {0};
    kvi_buf copy;

    memset(big, 'x', sizeof big);
    engine_open(&t);
    engine_put_all(&t, 0, 10, 0);
    OK(engine_write_op(&t, &op));
    engine_put_all(&t, 10, 20, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    t.options.shape.memtable_bytes = 16 << 10;
    engine_open(&t);
    engine_check(&t, 0, 20, 0);
    kvi_buf_init(&copy, engine_mem());
    OK(kvi_lsm_get_value(t.l, &g, &copy, &found));
    cr_assert(kvi_slice_eq(found.data, op.value));
    kvi_lsm_value_release(&found);
    kvi_buf_deinit(&copy);
}

/* Otherwise every open would read these logs again. */
Test(lsm_replay, keeps_no_log_of_which_all_is_in_tables, .init = setup_closed, .fini = teardown)
{
    t.options.shape.segment_bytes = 16 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_reopen(&t);
    cr_assert_eq(engine_segments(&t), 1, "the one that goes on alone");
    engine_put_all(&t, 15, 25, 1);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(engine_segments(&t), 1);
    engine_check(&t, 0, 15, 0);
    engine_check(&t, 15, 25, 1);
}

Test(lsm_replay, skips_flushed_records, .init = setup_closed, .fini = teardown)
{
    uint64_t last;

    engine_open(&t);
    engine_put_all(&t, 0, 20, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 15, 25, 1);
    last = kvi_lsm_last_seq(t.l);
    cr_assert_eq(engine_segments(&t), 1, "the flushed records are no longer in the log");
    for (int i = 0; i < 3; i++) {
        engine_reopen(&t);
        cr_assert_eq(kvi_memtable_count(t.l->active), 10);
        cr_assert_eq(engine_flushed_seq(&t), 20);
        cr_assert_eq(kvi_lsm_last_seq(t.l), last);
        engine_check(&t, 0, 15, 0);
        engine_check(&t, 15, 25, 1);
    }
}
