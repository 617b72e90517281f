/*
 * Log segments: preparation in advance, recycling, and segments for large records. Also the effects
 * of a full disk or a lack of address space on writers.
 */
#include "engine/lsm/write/write_impl.h"
#include "support/mutex.h"
#include "unit/engine/lsm/one_engine.h"

static uint64_t calls(enum kvi_sim_fs_call call)
{
    return kvi_sim_fs_get_counts(t.env.fs)->calls[call];
}

Test(lsm_log_segment, flushed_ones_are_used_again, .init = setup_closed, .fini = teardown)
{
    engine_open(&t);
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_gt(t.l->spare_count, 0);
    kvi_sim_fs_reset_counts(t.env.fs);
    for (unsigned edition = 1; edition < 20; edition++) {
        uint64_t last = kvi_lsm_segment_newest(t.l)->journal.file_no;

        engine_put_all(&t, 0, 100, edition);
        OK(engine_sync(&t));
        cr_assert_gt(kvi_lsm_segment_newest(t.l)->journal.file_no, last, "numbers do not ascend");
        OK(engine_flush(&t));
        engine_idle(&t);
    }
    cr_assert_gt(calls(KVI_SIM_CALL_RENAME), 19);
    cr_assert_lt(engine_count(&t, KVI_FILE_NAME_IS_LOG), 12);
    engine_check_tidy(&t);
}

Test(lsm_log_segment, reuse_syncs_the_header_but_no_old_records, .init = setup_closed,
     .fini = teardown)
{
    static const uint8_t zeros[1000];
    const size_t records = KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_END_LEN;
    kvi_file_name name;
    kvi_sim_fs *disk;
    kvi_buf cached, durable;

    kvi_buf_init(&cached, engine_mem());
    kvi_buf_init(&durable, engine_mem());
    engine_open(&t);
    for (unsigned edition = 0; edition < 5; edition++) {
        engine_put_all(&t, 0, 100, edition);
        OK(engine_flush(&t));
        engine_idle(&t);
    }
    kvi_file_name_log(name, t.l->ready->journal.file_no);
    OK(kvi_sim_fs_crash_copy(t.env.fs, KVI_SIM_DROP, 1, &disk));
    OK(kvi_sim_fs_file_bytes(t.env.fs, ENGINE_PATH, name, &cached));
    OK(kvi_sim_fs_file_bytes(disk, ENGINE_PATH, name, &durable));
    cr_assert_eq(durable.len, cached.len);
    cr_assert_eq(memcmp(durable.data, cached.data, records), 0);
    cr_assert_neq(memcmp(cached.data + records, zeros, sizeof zeros), 0);
    cr_assert_eq(memcmp(durable.data + records, zeros, sizeof zeros), 0);
    kvi_buf_deinit(&cached);
    kvi_buf_deinit(&durable);
    kvi_sim_fs_free(disk);
}

/* Old records in a recycled file never pass for new ones. */
Test(lsm_log_segment, nothing_comes_back_out_of_a_recycled_one, .init = setup_closed,
     .fini = teardown)
{
    engine_open(&t);
    for (unsigned edition = 0; edition < 12; edition++) {
        enum kvi_sim_crash variant = (enum kvi_sim_crash)(edition % KVI_SIM_CRASHES);

        engine_put_all(&t, 0, 100, edition);
        OK(engine_flush(&t));
        engine_idle(&t);
        engine_put_all(&t, 0, 30 + edition, edition + 1);
        OK(engine_sync(&t));
        engine_crash(&t, variant, edition);
        engine_open(&t);
        engine_check(&t, 0, 30 + edition, edition + 1);
        engine_check(&t, 30 + edition, 100, edition);
    }
}

Test(lsm_log_segment, no_more_spares_are_kept_than_are_of_use, .init = setup_closed,
     .fini = teardown)
{
    t.options.shape.memtable_bytes = 32 << 10; /* as large as four segments */
    engine_open(&t);
    for (unsigned i = 0; engine_segments(&t) <= 6; i++) {
        if (!t.l->ready) /* no writer waits, and nothing is flushed */
            kvi_lsm_segment_run(t.l);
        engine_put(&t, i, 0);
    }
    OK(engine_flush(&t));
    engine_put_all(&t, 0, 100, 1); /* requests a segment; preparing it trims the spare ones */
    engine_idle(&t);
    cr_assert_leq(t.l->spare_count, 4);
    cr_assert_eq(t.l->spare_count, engine_list_len(&t.l->spare));
    engine_check_tidy(&t);
}

/* However large the usual segment is, the first writers wait only for a small one. */
Test(lsm_log_segment, they_grow_to_the_usual_size, .init = setup_closed, .fini = teardown)
{
    uint64_t last;

    t.options.shape.memtable_bytes = 4 << 20;
    t.options.shape.segment_bytes = 2 << 20;
    engine_open(&t);
    last = kvi_lsm_segment_newest(t.l)->file_bytes;
    cr_assert_eq(last, 24u << 10);
    for (unsigned i = 0; kvi_lsm_segment_newest(t.l)->file_bytes < 2u << 20; i++) {
        engine_put(&t, i, 0);
        engine_idle(&t);
        cr_assert_leq(kvi_lsm_segment_newest(t.l)->file_bytes, 8 * last);
        cr_assert_leq(t.l->ready->file_bytes, 2u << 20);
        last = kvi_lsm_segment_newest(t.l)->file_bytes;
    }
}

/* All threads of the executor are busy with long tasks. */
Test(lsm_log_segment, waiting_writer_may_prepare_a_segment, .init = setup_closed, .fini = teardown)
{
    char key[16], value[ENGINE_VALUE_LEN];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT, .key = engine_key(key, 1)};
    unsigned waits = 0;

    op.value = engine_value(value, 1, 0);
    engine_open(&t);
    while (waits < 3) {
        engine_waiter w = engine_waiter_new();
        kvi_lsm_write write = {.ops = &op, .count = 1, .waiter = &w.waiter};

        if (kvi_lsm_write_ops(t.l, &write) == KV_OK)
            continue;
        waits++;
        kvi_lsm_unstall(t.l); /* woken without a new segment: still the same stall */
        cr_assert_eq(w.result, KVI_AGAIN);
        w = engine_waiter_new();
        cr_assert_eq(kvi_lsm_write_ops(t.l, &write), KVI_PENDING);
        kvi_lsm_write_prepare_segment(t.l, &write);
        cr_assert_eq(w.woken, 1);
        cr_assert_eq(w.result, KVI_AGAIN);
        OK(kvi_lsm_write_ops(t.l, &write));
        cr_assert_eq(engine_stats(&t).stalls_log, waits);
    }
    engine_idle(&t); /* the task finds the segment ready */
    engine_check(&t, 1, 2, 0);
}

/* No later write needs the next segment. */
Test(lsm_log_segment, closing_prepares_none, .init = setup_closed, .fini = teardown)
{
    uint64_t used;

    engine_open(&t);
    used = kvi_sim_fs_used(t.env.fs);
    kvi_sim_fs_reset_counts(t.env.fs);
    atomic_store(&t.l->task_group.stopping, true);
    kvi_lsm_segment_run(t.l);
    atomic_store(&t.l->task_group.stopping, false);
    cr_assert_null(t.l->ready);
    cr_assert_eq(calls(KVI_SIM_CALL_SYNC), 0);
    cr_assert_eq(kvi_sim_fs_used(t.env.fs), used);
    cr_assert_eq(t.env.log_counts[KV_LOG_ERROR], 0);
    engine_put_all(&t, 0, 300, 0);
    engine_check(&t, 0, 300, 0);
}

Test(lsm_log_segment, a_large_record_gets_a_large_one, .init = setup_closed, .fini = teardown)
{
    static char big[40 << 10];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT, .key = {"big", 3}, .value = {big, sizeof big}};
    kvi_lsm_get g = {.key = {"big", 3}, .seq = KVI_LSM_SEQ_LATEST};

    memset(big, 'x', sizeof big);
    engine_open(&t);
    engine_idle(&t);
    cr_assert_not_null(t.l->ready);
    cr_assert_lt(t.l->ready->capacity, sizeof big);
    for (unsigned i = 0; i < 5; i++) {
        kvi_lsm_value found = {0};
        kvi_buf copy;

        big[0] = (char)('0' + i);
        engine_put(&t, i, i);
        OK(engine_write_op(&t, &op));
        cr_assert_gt(kvi_lsm_segment_newest(t.l)->capacity, sizeof big);
        engine_put(&t, i + 10, i);
        OK(engine_sync(&t));
        engine_idle(&t);
        if (i == 0) /* there are no spare segments yet */
            cr_assert_eq(t.l->ready->file_bytes, 8u << 10, "the next one is of the usual size");
        engine_crash(&t, KVI_SIM_DROP, i);
        engine_open(&t);
        engine_check(&t, i, i + 1, i);
        engine_check(&t, i + 10, i + 11, i);
        kvi_buf_init(&copy, engine_mem());
        OK(kvi_lsm_get_value(t.l, &g, &copy, &found));
        cr_assert(kvi_slice_eq(found.data, op.value), "edition %u of the large value", i);
        kvi_lsm_value_release(&found);
        kvi_buf_deinit(&copy);
    }
}

/* Writes until a write fails with this code. Returns the number of the next entry. */
static unsigned put_until_full(unsigned from, int code)
{
    uint64_t last;
    int r;

    do {
        last = kvi_lsm_last_seq(t.l);
        r = engine_try_put(&t, from++, 0);
    } while (r == KV_OK);
    cr_assert_eq(r, code, "%d: %s", r, kvi_error_detail());
    cr_assert_eq(kvi_lsm_last_seq(t.l), last);
    cr_assert_eq(t.l->next_seq, last + 1);
    cr_assert(kvi_list_empty(&t.l->order) && kvi_list_empty(&t.l->stalled));
    return from - 1;
}

Test(lsm_log_segment, a_full_disk_fails_the_write_and_no_more, .init = setup_closed,
     .fini = teardown)
{
    unsigned full;
    kvi_sim_fs_faults faults = {0};

    engine_open(&t);
    engine_idle(&t);
    for (int times = 0; times < 3; times++) {
        faults.capacity = kvi_sim_fs_used(t.env.fs) + (5u << 10); /* less than one segment */
        kvi_sim_fs_set_faults(t.env.fs, &faults);
        full = put_until_full((unsigned)times * 1000, KV_ENOSPC);
        cr_assert_eq(put_until_full(full, KV_ENOSPC), full, "and again");
        engine_check(&t, (unsigned)times * 1000, full, 0);
        engine_check_none(&t, full, full + 1);
        OK(engine_sync(&t));
        cr_assert_eq(kvi_lsm_check_broken(t.l), KV_OK);
        engine_idle(&t);
        engine_check_tidy(&t); /* no files of failed segments */

        engine_repair(&t);
        engine_put_all(&t, full, full + 100, 0);
        engine_check(&t, (unsigned)times * 1000, full + 100, 0);
    }
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 2000, full + 100, 0);
}

/* Writes entries until a write waits for a segment, then prepares it. Returns what the write was
 * told. */
static int prepare_for_writer(uint64_t failing, unsigned *i)
{
    char key[16], value[ENGINE_VALUE_LEN];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT};
    kvi_lsm_write write = {.ops = &op, .count = 1};
    engine_waiter w;
    int r;

    do {
        w = engine_waiter_new();
        op.key = engine_key(key, *i);
        op.value = engine_value(value, *i, 1);
        write.waiter = &w.waiter;
        r = kvi_lsm_write_ops(t.l, &write);
        *i += r == KV_OK;
    } while (r == KV_OK);
    cr_assert(r == KVI_PENDING && write.waits_for_segment);
    engine_fail(&t, KVI_SIM_CALL_ANY, failing, KV_EIO);
    kvi_lsm_write_prepare_segment(t.l, &write);
    cr_assert_eq(w.woken, 1);
    return w.result;
}

/* Makes call number n of preparing a segment fail. The waiting writer must get the error, and
 * succeed when it tries again. Returns whether there was such a call. */
static bool prepare_failing(uint64_t n, bool recycled)
{
    unsigned i = 0;
    bool failed;
    int r;

    engine_begin(&t);
    engine_open(&t);
    engine_put_all(&t, 0, 150, 0);
    if (recycled)
        OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(t.l->spare_count > 0, recycled);

    r = prepare_for_writer(n, &i);
    failed = engine_failed(&t);
    cr_assert(r == KVI_AGAIN || (failed && r == KV_EIO), "%d", r);
    cr_assert_eq(kvi_lsm_check_broken(t.l), KV_OK);
    engine_put_all(&t, i, i + 10, 1);
    i += 10;
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, n);
    engine_open(&t);
    engine_check(&t, 0, i, 1);
    engine_check(&t, i, 150, 0);
    engine_idle(&t);
    engine_check_tidy(&t);
    engine_end(&t);
    return failed;
}

Test(lsm_log_segment, preparing_may_fail_at_each_call)
{
    for (int recycled = 0; recycled < 2; recycled++) {
        uint64_t n = 0;

        while (prepare_failing(n, recycled))
            n++;
        cr_assert_gt(n, 4);
    }
}

/* --- a change of segment during the installation of a flush ----------------------------------- */

#define CUTS 40u

static kvi_sim_fs *copies[4000];
static unsigned copy_count;
static bool written;

/* Writes when the manifest is on the disk but the engine has not installed the new version yet. */
static void write_meanwhile(void)
{
    static uint64_t mutations;
    static const char large[3500];
    static engine_waiter w;
    char key[16];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT,
                     .key = engine_key(key, 500),
                     .value = kvi_slice_of(large, sizeof large)};
    kvi_lsm_write write = {.ops = &op, .count = 1};

    if (kvt_is_free(&t.l->manifest_lock))
        mutations = kvi_sim_fs_get_counts(t.env.fs)->mutations;
    if (written || !kvt_is_free(&t.l->write_lock) ||
        kvi_sim_fs_get_counts(t.env.fs)->mutations == mutations)
        return;
    written = true;
    w = engine_waiter_new();
    write.waiter = &w.waiter;
    cr_assert_geq(kvi_lsm_write_ops(t.l, &write), 0); /* succeeds now, or when there is a segment */
}

static void cut_power(void *user, kvi_sim_fs *fs, uint64_t n)
{
    (void)user;
    (void)n;
    for (unsigned i = 0; i < CUTS && copy_count < sizeof copies / sizeof copies[0]; i++)
        OK(kvi_sim_fs_crash_copy(fs, i % 2 ? KVI_SIM_RANDOM : KVI_SIM_TORN_512, i,
                                 &copies[copy_count++]));
}

/* The next open reads the log that the manifest in force names, so that log must keep its name. */
Test(lsm_log_segment, one_that_the_manifest_names_keeps_its_name)
{
    static engine after;

    engine_begin(&t);
    engine_open(&t);
    engine_put_all(&t, 0, 30, 0);
    OK(engine_sync(&t));
    engine_idle(&t);
    t.in_between = write_meanwhile;
    OK(engine_flush(&t));
    t.in_between = NULL;
    cr_assert(written);
    kvi_sim_fs_set_hook(t.env.fs, cut_power, NULL);
    engine_idle(&t);
    kvi_sim_fs_set_hook(t.env.fs, NULL, NULL);
    engine_end(&t);
    cr_assert_gt(copy_count, CUTS);
    for (unsigned i = 0; i < copy_count; i++) {
        engine_begin_on(&after, copies[i], i);
        engine_open(&after);
        engine_check(&after, 0, 30, 0);
        engine_end(&after);
        kvi_sim_fs_free(copies[i]);
    }
}
