/*
 * Writes: sequence numbers, limits, the order of publication, the effects of a failing log, and
 * stalls.
 *
 * A test delays a write by running other code between two of its steps (while_writing in
 * fixture.h). For real threads see write_threads_test.c.
 */
#include "engine/lsm/write/write_impl.h"
#include "unit/engine/lsm/fixture.h"

#define LATEST KVI_LSM_SEQ_LATEST

static engine e;

static void setup(void)
{
    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

/* For a broken engine, whose close returns an error. */
static void teardown_broken(void)
{
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    (void)engine_close(&e);
    kvi_sim_env_deinit(&e.env);
}

static void *filled(size_t len)
{
    void *p = malloc(len);

    cr_assert_not_null(p);
    memset(p, 'v', len);
    return p;
}

/* --- sequence and limits ------------------------------------------------------------------ */

Test(lsm_write, a_batch_takes_one_sequence_per_op, .init = setup, .fini = teardown)
{
    const kvi_lsm_op ops[] = {
        put_of(text("a"), text("1")),
        put_of(text("b"), text("2")),
        {KVI_KIND_DELETE, text("b"), text(""), 0},
        put_of(text("a"), text("3")),
    };
    kvi_lsm_write w = {.ops = ops, .count = 4};

    OK(engine_put_pair(&e, text("b"), text("0")));
    OK(engine_write(&e, &w));
    cr_assert_eq(w.last_seq, 5);
    cr_assert_eq(kvi_lsm_last_seq(e.l), 5);
    cr_assert(engine_has(&e, text("b"), 1, "0") && engine_has(&e, text("a"), 1, NULL));
    cr_assert(engine_has(&e, text("a"), 2, "1") && engine_has(&e, text("a"), 4, "1"));
    cr_assert(engine_has(&e, text("b"), 3, "2") && engine_has(&e, text("b"), 4, NULL));
    cr_assert(engine_has(&e, text("a"), LATEST, "3"), "the later one of a batch counts");
    w.count = 1;
    OK(engine_write(&e, &w));
    cr_assert_eq(w.last_seq, 6);
}

Test(lsm_write, too_big_begins_just_past_the_limit, .init = setup, .fini = teardown)
{
    size_t max = kvi_lsm_write_max(e.l);
    char *bytes = filled(max + 1);
    kvi_lsm_op ops[3];
    kvi_lsm_write w = {.ops = ops};

    cr_assert_eq(max, kvt_small_sizes.memtable_bytes + KVI_LSM_KEY_MAX);
    for (uint32_t count = 1; count <= 3; count++) {
        uint64_t last = kvi_lsm_last_seq(e.l);

        w.count = count;
        for (uint32_t i = 0; i < count; i++)
            ops[i] = put_of(kvi_slice_of(&"abc"[i], 1), kvi_slice_of(bytes, i + 1));
        ops[0].value.len = max + 1;
        for (uint32_t i = 0; i < count; i++)
            ops[0].value.len -= 1 + (i > 0 ? ops[i].value.len : 0);
        cr_assert_eq(engine_write(&e, &w), KV_ETOOBIG, "%u ops", count);
        cr_assert_eq(kvi_lsm_last_seq(e.l), last);
        ops[0].value.len--;
        OK(engine_write(&e, &w));
        cr_assert_eq(kvi_lsm_last_seq(e.l), last + count);
    }
    w.count = 1;
    ops[0].value.len = max;
    cr_assert_eq(engine_write(&e, &w), KV_ETOOBIG);
    w.merged = true; /* merged from several replicas, each within the client's limit */
    OK(engine_write(&e, &w));
    ops[0].value.len = SIZE_MAX / 2; /* these bytes are never read */
    cr_assert_eq(engine_write(&e, &w), KV_ETOOBIG);
    free(bytes);
}

/* The smallest budget that libkv allows, with the shape that follows from it. */
Test(lsm_write, the_largest_value_goes_into_the_smallest_budget)
{
    char key[16];
    size_t max, len;
    void *bytes;

    engine_start(&e, (size_t)4 << 20, (kvi_lsm_sizes){0});
    max = kvi_lsm_write_max(e.l);
    bytes = filled(max);
    for (unsigned i = 0; i < 24; i++) {
        kvi_lsm_op op;
        kvi_lsm_write w = {.ops = &op, .count = 1};

        (void)snprintf(key, sizeof key, "key%02u", i % 5);
        len = max - strlen(key) - (i % 3 == 2 ? 100 * i : 0);
        op = put_of(text(key), kvi_slice_of(bytes, len));
        op.kind = i % 2 ? KVI_KIND_PUT_EXPIRING : KVI_KIND_PUT;
        op.expires_ms = INT64_MAX;
        OK(engine_write(&e, &w));
    }
    engine_idle(&e);
    free(bytes);
    engine_end(&e);
}

/* --- the order of publication ------------------------------------------------------------- */

static kvi_lsm_op late_op;
static kvi_lsm_write late;
static engine_waiter late_waiter;
static int late_result;

/* Starts the later write while the earlier one is in progress. */
static void write_late(void)
{
    late_op = put_of(text("late"), text("2"));
    late = (kvi_lsm_write){.ops = &late_op, .count = 1, .waiter = &late_waiter.waiter};
    late_waiter = engine_waiter_new();
    late_result = kvi_lsm_write_ops(e.l, &late);
    if (late_result != KVI_PENDING)
        return;
    cr_assert_eq(late_waiter.woken, 0);
    cr_assert_eq(late.last_seq, kvi_lsm_last_seq(e.l) + 2);
    cr_assert(engine_has(&e, text("late"), LATEST, NULL), "not before the earlier one");
    cr_assert(engine_has(&e, text("early"), LATEST, NULL));
}

Test(lsm_write, no_write_is_readable_before_earlier_ones, .init = setup, .fini = teardown)
{
    e.while_writing = write_late;
    OK(engine_put_pair(&e, text("early"), text("1")));
    cr_assert_eq(late_result, KVI_PENDING);
    cr_assert_eq(late_waiter.woken, 1);
    cr_assert_eq(late_waiter.result, KV_OK);
    cr_assert_eq(kvi_lsm_last_seq(e.l), 2);
    cr_assert(engine_has(&e, text("early"), 1, "1") && engine_has(&e, text("late"), 1, NULL));
    cr_assert(engine_has(&e, text("late"), 2, "2"));
}

/* --- a failing log ------------------------------------------------------------------------ */

/* Makes a write to the log fail, after `skip` successful ones. */
static void fail_log_write(uint64_t skip)
{
    kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_WRITE, .fail_with = KV_EIO};

    faults.fail_at = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_WRITE] + skip;
    kvi_sim_fs_set_faults(e.env.fs, &faults);
}

static void check_broken(void)
{
    engine_waiter t = engine_waiter_new();

    cr_assert_eq(kvi_lsm_last_seq(e.l), 1);
    cr_assert_eq(engine_put_pair(&e, text("more"), text("x")), KV_EIO);
    cr_assert_eq(kvi_lsm_sync(e.l, 1, &t.waiter), KV_EIO);
    cr_assert_eq(kvi_lsm_flush(e.l, &t.waiter), KV_EIO);
    cr_assert_eq(t.woken, 0);
    cr_assert(engine_has(&e, text("before"), LATEST, "0"), "reads go on");
    cr_assert(engine_has(&e, text("early"), LATEST, NULL));
    cr_assert(engine_has(&e, text("late"), LATEST, NULL));
    cr_assert(engine_has(&e, text("more"), LATEST, NULL));
}

Test(lsm_write, a_failed_log_write_breaks_the_engine, .init = setup, .fini = teardown_broken)
{
    OK(engine_put_pair(&e, text("before"), text("0")));
    fail_log_write(0);
    cr_assert_eq(engine_put_pair(&e, text("early"), text("1")), KV_EIO);
    check_broken();
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    (void)engine_close(&e);
    engine_open(&e);
    engine_idle(&e);
    cr_assert(engine_has(&e, text("before"), LATEST, "0"));
    OK(engine_put_pair(&e, text("more"), text("x")));
}

/* The later write is reserved while the earlier one is written to the log, and waits for it. */
Test(lsm_write, writes_queued_after_a_failure_fail, .init = setup, .fini = teardown_broken)
{
    OK(engine_put_pair(&e, text("before"), text("0")));
    fail_log_write(0);
    e.while_writing = write_late;
    cr_assert_eq(engine_put_pair(&e, text("early"), text("1")), KV_EIO);
    cr_assert_eq(late_result, KVI_PENDING);
    cr_assert_eq(late_waiter.woken, 1);
    cr_assert_eq(late_waiter.result, KV_EIO);
    check_broken();
}

/* --- stalls ------------------------------------------------------------------------------- */

/* Writes without background tasks until a write has to wait. Returns the number of writes. */
static unsigned write_until_stalled(kvi_lsm_write *w, engine_waiter *t, size_t value_len)
{
    static kvi_lsm_op op;
    void *bytes = filled(value_len);
    unsigned n = 0;
    int r;

    op = put_of(text("k"), kvi_slice_of(bytes, value_len));
    *w = (kvi_lsm_write){.ops = &op, .count = 1, .waiter = &t->waiter};
    do {
        *t = engine_waiter_new();
        r = kvi_lsm_write_ops(e.l, w);
    } while (r == KV_OK && n++ < 1000);
    cr_assert_eq(r, KVI_PENDING);
    cr_assert_eq(kvi_lsm_last_seq(e.l), n, "nothing was written");
    op.value.len = 1; /* the next attempt must not read the freed bytes */
    free(bytes);
    op.value = text("v");
    return n;
}

/* stalls_at: offset in kv_statistics of the counter that the stall must increase. */
static void check_stall_ends(size_t stalls_at, size_t value_len)
{
    kvi_lsm_write w;
    engine_waiter t = engine_waiter_new();
    unsigned n = write_until_stalled(&w, &t, value_len);
    const kv_statistics stats = engine_stats(&e);
    uint64_t stalls;

    memcpy(&stalls, (const char *)&stats + stalls_at, sizeof stalls);
    cr_assert_eq(stalls, 1);
    cr_assert_eq(t.woken, 0);
    engine_idle(&e);
    cr_assert_eq(t.woken, 1);
    cr_assert_eq(t.result, KVI_AGAIN);
    OK(engine_write(&e, &w));
    cr_assert_eq(w.last_seq, n + 1);
}

Test(lsm_write, waits_for_the_log, .init = setup, .fini = teardown)
{
    check_stall_ends(offsetof(kv_statistics, stalls_log), 1000);
}

/* A task without work would wake the writer, which would request it again. */
Test(lsm_write, sleeps_while_another_thread_prepares_the_log, .init = setup, .fini = teardown)
{
    static const char value[1000];
    const kvi_lsm_op op = put_of(text("key"), kvi_slice_of(value, sizeof value));
    engine_waiter t = engine_waiter_new();
    kvi_lsm_write w;
    int r;

    e.l->preparing = true;
    do {
        engine_idle(&e);
        w = (kvi_lsm_write){.ops = &op, .count = 1, .waiter = &t.waiter};
        r = kvi_lsm_write_ops(e.l, &w);
    } while (r == KV_OK);
    cr_assert(r == KVI_PENDING && w.waits_for_segment);
    engine_idle(&e);
    cr_assert_eq(t.woken, 0);
    e.l->preparing = false;
    kvi_lsm_segment_run(e.l);
    cr_assert(t.woken == 1 && t.result == KVI_AGAIN);
}

static engine_waiter flusher;

static void fill_memtables_and_flush(void)
{
    kvi_os_mutex_lock(&e.l->write_lock);
    for (unsigned i = 0; i < KVI_LSM_IMM_MAX; i++)
        OK(kvi_lsm_rotate(e.l, 0));
    cr_assert(kvi_memtable_claim(e.l->active, 64));
    kvi_os_mutex_unlock(&e.l->write_lock);
    engine_idle(&e);
    flusher = engine_waiter_new();
    cr_assert_eq(kvi_lsm_flush(e.l, &flusher.waiter), KVI_PENDING);
    engine_idle(&e);
    cr_assert_eq(flusher.woken, 0);
}

Test(lsm_write, sleeps_while_the_oldest_memtable_awaits_a_write, .init = setup, .fini = teardown)
{
    OK(engine_put_pair(&e, text("a"), text("v")));
    e.while_writing = fill_memtables_and_flush;
    OK(engine_put_pair(&e, text("b"), text("v")));
    cr_assert_eq(engine_await(&e, &flusher, KVI_PENDING), KVI_AGAIN);
}

Test(lsm_write, waits_for_the_memtables)
{
    kvi_lsm_sizes shape = kvt_small_sizes;

    shape.segment_bytes = 256 << 10; /* a log segment is not the limit */
    engine_start(&e, (size_t)8 << 20, shape);
    check_stall_ends(offsetof(kv_statistics, stalls_memtable), 1000);
    engine_end(&e);
}

Test(lsm_write, waits_for_level_0)
{
    kvi_lsm_sizes shape = kvt_small_sizes;

    shape.segment_bytes = 256 << 10;
    engine_start(&e, (size_t)8 << 20, shape);
    engine_pretend_level0(&e, shape.level0_stall); /* only the count that writers read */
    check_stall_ends(offsetof(kv_statistics, stalls_level0), 1000);
    engine_end(&e);
}

Test(lsm_write, stalled_writer_gets_the_error_of_a_failed_flush)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_CREATE, .fail_with = KV_ENOSPC, .from_then_on = true};
    kvi_lsm_sizes shape = kvt_small_sizes;
    kvi_lsm_write w;
    engine_waiter t = engine_waiter_new();

    shape.segment_bytes = 256 << 10;
    engine_start(&e, (size_t)8 << 20, shape);
    (void)write_until_stalled(&w, &t, 1000);
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    cr_assert_eq(engine_await(&e, &t, KVI_PENDING), KV_ENOSPC);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    cr_assert_eq(engine_write(&e, &w), KV_ENOSPC, "it is tried again after a pause");
    kvi_sim_clock_advance(&e.env.clock, KVI_SECOND_NS);
    OK(engine_write(&e, &w));
    engine_end(&e);
}

/* No background task could free memory, so waiting would never end. */
Test(lsm_write, stalled_writer_fails_if_no_memory_is_freed)
{
    kvi_lsm_sizes shape = kvt_small_sizes;
    kvi_lsm_write w;
    size_t rest;
    engine_waiter t = engine_waiter_new();

    shape.segment_bytes = 256 << 10;
    engine_start(&e, (size_t)8 << 20, shape);
    rest = e.budget.limit - atomic_load(&e.budget.used);
    kvi_budget_charge(&e.budget, KVI_BUDGET_RESULT, rest);
    (void)write_until_stalled(&w, &t, 30000);
    cr_assert_eq(engine_await(&e, &t, KVI_PENDING), KVI_AGAIN, "there might have been something");
    ((kvi_lsm_op *)(uintptr_t)w.ops)->value = kvi_slice_of(filled(30000), 30000);
    cr_assert_eq(engine_write(&e, &w), KV_ENOMEM);
    kvi_budget_release(&e.budget, KVI_BUDGET_RESULT, rest);
    OK(engine_write(&e, &w));
    free((void *)(uintptr_t)w.ops[0].value.data);
    engine_end(&e);
}

/* A slow reader keeps memtables that were flushed in the meantime. */
Test(lsm_write, stalled_writer_gets_memory_that_a_reader_releases)
{
    kvi_slice value = kvi_slice_of(filled(20000), 20000);
    kvi_lsm_op op = put_of(text("key"), value);
    kvi_epoch_section section;
    engine_waiter t = {.woken = 1};
    kvi_lsm_write w;
    int r = KV_OK;

    engine_start(&e, (size_t)1 << 20, kvt_small_sizes);
    section = kvi_epoch_enter(e.l->epoch);
    for (unsigned tries = 0; r == KV_OK || t.woken; tries++) {
        cr_assert_lt(tries, 1000, "the writer polls, or exceeds the budget");
        if (r == KV_OK)
            w = (kvi_lsm_write){.ops = &op, .count = 1, .waiter = &t.waiter};
        t = engine_waiter_new();
        r = kvi_lsm_write_ops(e.l, &w);
        cr_assert(r == KV_OK || r == KVI_PENDING, "%s", kvi_error_detail());
        kvi_sim_clock_advance(&e.env.clock, KVI_SECOND_NS);
        engine_idle(&e);
    }
    cr_assert_leq(atomic_load(&e.budget.used), e.budget.limit);
    kvi_epoch_leave(e.l->epoch, section);
    cr_assert_eq(engine_await(&e, &t, KVI_PENDING), KVI_AGAIN);
    OK(engine_write(&e, &w));
    free((void *)(uintptr_t)value.data);
    engine_end(&e);
}
