/*
 * The log of an idle store: one small segment, however much was written before. Also writers that
 * arrive at the moment when the log shrinks.
 */
#include "support/mutex.h"
#include "unit/engine/lsm/fixture.h"

static engine t;

static void setup(void)
{
    engine_begin(&t);
    t.memory = 64 << 20;
    t.options.shape.memtable_bytes = 4 << 20;
    t.options.shape.segment_bytes = 4 << 20;
    engine_open(&t);
    engine_idle(&t);
}

static void teardown(void)
{
    t.in_between = NULL;
    engine_end(&t);
}

static kvi_lsm_segment *newest(void)
{
    return kvi_lsm_segment_newest(t.l);
}

/* Puts count values of 100 KiB. */
static void put_large(unsigned count, char with)
{
    static char value[100 << 10];

    memset(value, with, sizeof value);
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        kvi_lsm_op op = {.kind = KVI_KIND_PUT,
                         .key = engine_key(key, i),
                         .value = kvi_slice_of(value, sizeof value)};

        OK(engine_write_op(&t, &op));
        engine_idle(&t);
    }
}

static void flush(void)
{
    OK(engine_flush(&t));
    engine_idle(&t);
}

static void check_rests(void)
{
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_LOG), 1);
    cr_assert_leq(newest()->file_bytes, 2 << 20);
    engine_check_tidy(&t);
}

Test(lsm_log_shrink, a_flush_of_everything_leaves_one_small_segment, .init = setup,
     .fini = teardown)
{
    for (unsigned round = 0; round < 3; round++) {
        put_large(80, (char)('a' + round));
        cr_assert_gt(engine_count(&t, KVI_FILE_NAME_IS_LOG), 1);
        flush();
        check_rests();
    }
    engine_put_all(&t, 100, 200, 1);
    engine_idle(&t);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_LOG), 1, "a few writes need no other");
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    put_large(80, 'z');
}

Test(lsm_log_shrink, the_next_segment_is_ready_when_half_is_used, .init = setup, .fini = teardown)
{
    put_large(60, 'a');
    flush();
    check_rests();
    put_large(9, 'b');
    cr_assert_null(t.l->ready);
    put_large(3, 'c');
    cr_assert_not_null(t.l->ready);
    cr_assert_eq(engine_stats(&t).stalls_log, 0);
}

Test(lsm_log_shrink, a_small_log_stays_as_it_is, .init = setup, .fini = teardown)
{
    uint64_t number = newest()->journal.file_no;

    for (unsigned edition = 0; edition < 5; edition++) {
        engine_put_all(&t, 0, 20, edition);
        flush();
    }
    cr_assert_eq(newest()->journal.file_no, number);
}

/* --- writers at the same time --------------------------------------------------------------- */

static unsigned moment, written;

/* Puts an entry at the call number `moment` of this hook, counted from the start of the flush. */
static void put_then(void)
{
    if (!t.l->flushing || !kvt_is_free(&t.l->write_lock) || moment == 0 || --moment > 0)
        return;
    engine_put(&t, 500, 7);
    written++;
}

Test(lsm_log_shrink, writes_beside_it_are_kept, .init = setup, .fini = teardown)
{
    unsigned rounds = 0;

    do {
        put_large(50, 'a');
        moment = ++rounds;
        written = 0;
        t.in_between = put_then;
        flush();
        t.in_between = NULL;
        if (written == 0)
            continue;
        OK(engine_sync(&t));
        engine_crash(&t, KVI_SIM_DROP, rounds);
        engine_open(&t);
        engine_idle(&t);
        engine_check(&t, 500, 501, 7);
        engine_delete(&t, 500);
    } while (written > 0 && rounds < 200);
    cr_assert(rounds > 5 && rounds < 200, "%u moments", rounds);
}

Test(lsm_log_shrink, rest_makes_up_for_a_flush_beside_the_segment_task, .init = setup,
     .fini = teardown)
{
    put_large(80, 'a');
    t.l->preparing = true;
    flush();
    t.l->preparing = false;
    cr_assert_gt(engine_count(&t, KVI_FILE_NAME_IS_LOG), 1);
    for (unsigned second = 0; second < 12; second++) {
        kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
        engine_idle(&t);
    }
    check_rests();
    engine_put(&t, 500, 7);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 500, 501, 7);
}

Test(lsm_log_shrink, a_disk_that_refuses_it_changes_nothing, .init = setup, .fini = teardown)
{
    put_large(50, 'a');
    engine_fail(&t, KVI_SIM_CALL_RENAME, 1, KV_EIO); /* the first is that of the table */
    OK(engine_flush(&t));
    cr_assert(engine_failed(&t));
    engine_idle(&t);
    engine_put_all(&t, 0, 50, 3);
    engine_check(&t, 0, 50, 3);
    put_large(50, 'b');
    flush();
    check_rests();
}
