/*
 * Group commit: how many writes one sync covers, which thread leads, and the effects of a failed
 * sync.
 */
#include "support/mutex.h"
#include "support/tags.h"
#include "unit/engine/lsm/one_engine.h"

static uint64_t syncs(void)
{
    return kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_SYNC];
}

Test(lsm_log_sync, one_covers_all_that_is_published, .init = setup_idle, .fini = teardown)
{
    engine_waiter w = engine_waiter_new();

    engine_put_all(&t, 0, 10, 0);
    kvi_sim_fs_reset_counts(t.env.fs);
    OK(kvi_lsm_sync(t.l, 3, &w.waiter));
    cr_assert_eq(syncs(), 1);
    cr_assert_eq(engine_synced_seq(&t), 10);
    OK(engine_sync(&t));
    cr_assert_eq(syncs(), 1, "there was nothing left to sync");
    cr_assert_eq(engine_stats(&t).log_synced_writes, 10);
    cr_assert_eq(w.woken, 0);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 10, 0);
}

Test(lsm_log_sync, one_covers_several_segments, .init = setup_idle, .fini = teardown)
{
    unsigned i = 0, segments;

    while (engine_segments(&t) < 4)
        engine_put(&t, i++, 0);
    engine_idle(&t);
    segments = engine_segments(&t);
    kvi_sim_fs_reset_counts(t.env.fs);
    OK(engine_sync(&t));
    cr_assert_eq(syncs(), segments);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, i, 0);
}

static void put_synced(kvi_slice key, kvi_slice value)
{
    kvi_lsm_op op = put_of(key, value);

    OK(engine_write(&t, &(kvi_lsm_write){.ops = &op, .count = 1, .synced = true}));
    OK(engine_sync(&t));
}

/* A synced append covers only its own bytes, and the mark of the session comes before them. */
Test(lsm_log_sync, the_first_of_a_session_covers_its_mark, .init = setup_idle, .fini = teardown)
{
    put_synced(text("first"), text(""));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    put_synced(text("second"), text(""));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_eq(kvi_lsm_last_seq(t.l), 2, "a synced write is lost");
}

Test(lsm_log_sync, without_a_log_there_is_none)
{
    engine_waiter w = engine_waiter_new();

    engine_begin(&t);
    t.options.log = false;
    engine_open(&t);
    engine_put(&t, 0, 0);
    FAILS(kvi_lsm_sync(t.l, 1, &w.waiter), KV_ENOTSUP, "flush");
    engine_end(&t);
}

/* --- a sync that fails ---------------------------------------------------------------------- */

/* The store must refuse every write with the reason, and readable entries must stay readable. */
static void check_broken(unsigned acknowledged, unsigned written)
{
    static const char text[] =
        "failed (simulated); the store accepts no writes until it is reopened";
    engine_waiter w = engine_waiter_new();
    uint64_t last = kvi_lsm_last_seq(t.l);

    cr_assert_eq(kvi_lsm_check_broken(t.l), KV_EIO);
    for (int times = 0; times < 3; times++) {
        FAILS(engine_try_put(&t, 9999, 1), KV_EIO, text);
        FAILS(engine_sync(&t), KV_EIO, text);
        FAILS(engine_flush(&t), KV_EIO, text);
    }
    OK(kvi_lsm_sync(t.l, acknowledged, &w.waiter)); /* already durable, so it succeeds */
    cr_assert_eq(kvi_lsm_last_seq(t.l), last);
    cr_assert_eq(engine_synced_seq(&t), acknowledged);
    engine_check(&t, 0, written, 0);
    engine_check_none(&t, 9999, 10000);
    engine_idle(&t);
    engine_check(&t, 0, written, 0);
}

/* Checks the store after a power loss of this variant. */
static void break_and_crash(bool evict, enum kvi_sim_crash variant)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_SYNC, .fail_with = KV_EIO, .evict = evict};

    setup_idle();
    engine_put_all(&t, 0, 10, 0);
    OK(engine_sync(&t));
    engine_put_all(&t, 10, 20, 0);
    kvi_sim_fs_reset_counts(t.env.fs);
    kvi_sim_fs_set_faults(t.env.fs, &faults); /* only the next sync fails */
    FAILS(engine_sync(&t), KV_EIO, "sync");
    check_broken(10, 20);
    FAILS(engine_close(&t), KV_EIO, "until it is reopened");
    OK(kvi_sim_env_crash(&t.env, variant, 7));
    engine_open(&t);
    engine_check(&t, 0, 10, 0);
    cr_assert_leq(kvi_lsm_last_seq(t.l), 20);
    engine_check(&t, 10, (unsigned)kvi_lsm_last_seq(t.l), 0);
    engine_check_none(&t, (unsigned)kvi_lsm_last_seq(t.l), 20);
    engine_put_all(&t, 10, 20, 1);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 8);
    engine_open(&t);
    engine_check(&t, 0, 10, 0);
    engine_check(&t, 10, 20, 1);
    engine_end(&t);
}

Test(lsm_log_sync, one_that_fails_is_the_last)
{
    for (int evict = 0; evict < 2; evict++)
        for (int variant = 0; variant < KVI_SIM_CRASHES; variant++)
            break_and_crash(evict, (enum kvi_sim_crash)variant);
}

/* The sync of the second of three segments fails. The first one is durable, but nothing is
 * acknowledged. */
Test(lsm_log_sync, one_that_fails_half_way_acknowledges_nothing, .init = setup_idle,
     .fini = teardown)
{
    uint64_t first_end;
    unsigned i = 0;

    while (engine_segments(&t) < 3)
        engine_put(&t, i++, 0);
    engine_idle(&t);
    first_end = KVI_LIST_FIRST(&t.l->segments, kvi_lsm_segment, link)->last_seq;
    engine_fail(&t, KVI_SIM_CALL_SYNC, 1, KV_EIO);
    FAILS(engine_sync(&t), KV_EIO, "sync");
    cr_assert_eq(syncs(), 2, "segments behind one that failed are not synced");
    check_broken(0, i);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    cr_assert_geq(kvi_lsm_last_seq(t.l), first_end);
    engine_check(&t, 0, (unsigned)first_end, 0);
}

/* The watermark cannot be written. Without it, a torn synced record would look like one that was
 * never synced. */
Test(lsm_log_sync, a_watermark_that_fails_breaks_the_store)
{
    engine_begin(&t);
    engine_open(&t);
    engine_idle(&t);
    engine_put_all(&t, 0, 10, 0);
    engine_fail(&t, KVI_SIM_CALL_WRITE, 0, KV_EIO);
    FAILS(engine_sync(&t), KV_EIO, "write");
    check_broken(0, 10);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 10, 0); /* synced, although never acknowledged */
    engine_end(&t);
}

/* --- leading -------------------------------------------------------------------------------- */

/* Callers that arrive after the leader has chosen what it syncs. */
static struct {
    bool came;
    int early_result, late_result, later_result;
    engine_waiter early, late, later;
} others;

static void *ask_for_syncs(void *unused)
{
    uint64_t last = kvi_lsm_last_seq(t.l);

    others.came = true;
    others.early = others.late = others.later = engine_waiter_new();
    others.early_result = kvi_lsm_sync(t.l, last, &others.early.waiter);
    engine_put(&t, 100, 0);
    others.late_result = kvi_lsm_sync(t.l, last + 1, &others.late.waiter);
    engine_put(&t, 101, 0);
    others.later_result = kvi_lsm_sync(t.l, last + 2, &others.later.waiter);
    return unused;
}

/* Runs the callers on a thread of their own, because the leader holds a lock that ranks above those
 * that they take. */
static void come_along(void)
{
    pthread_t thread;

    if (others.came || !kvt_is_free(&t.l->write_lock) ||
        KVI_LIST_FIRST(&t.l->segments, kvi_lsm_segment, link)->pins == 0)
        return;
    cr_assert_eq(pthread_create(&thread, NULL, ask_for_syncs, NULL), 0);
    cr_assert_eq(pthread_join(thread, NULL), 0);
}

static int sync_while_others_come(void)
{
    int r;

    others.came = false;
    engine_put_all(&t, 0, 10, 0);
    t.in_between = come_along;
    r = engine_sync(&t);
    t.in_between = NULL;
    cr_assert(others.came && !t.l->sync_leading);
    cr_assert_eq(others.early_result, KVI_PENDING);
    cr_assert_eq(others.late_result, KVI_PENDING);
    cr_assert_eq(others.later_result, KVI_PENDING);
    cr_assert_eq(others.early.woken, 1);
    cr_assert_eq(others.late.woken, 1);
    return r;
}

Test(lsm_log_sync, serves_those_in_time_and_hands_over_to_the_next, TAGS(clock), .init = setup_idle,
     .fini = teardown)
{
    engine_waiter again = engine_waiter_new();

    OK(sync_while_others_come());
    cr_assert_eq(others.early.result, KV_OK);
    cr_assert_eq(others.late.result, KVI_LEAD);
    cr_assert_eq(others.later.woken, 0);
    cr_assert_eq(engine_synced_seq(&t), 10);

    OK(kvi_lsm_sync(t.l, 11, &again.waiter)); /* the late caller leads, for everything published */
    cr_assert_eq(others.later.woken, 1);
    cr_assert_eq(others.later.result, KV_OK);
    cr_assert_eq(engine_synced_seq(&t), 12);
    cr_assert(kvi_list_empty(&t.l->sync_waiters));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 10, 0);
    engine_check(&t, 100, 102, 0);
}

Test(lsm_log_sync, failure_is_reported_to_all_waiters, TAGS(clock), .init = setup_idle,
     .fini = teardown)
{
    engine_fail(&t, KVI_SIM_CALL_SYNC, 0, KV_EIO);
    cr_assert_eq(sync_while_others_come(), KV_EIO);
    cr_assert_eq(others.early.result, KV_EIO);
    cr_assert_eq(others.late.result, KV_EIO);
    cr_assert_eq(others.later.woken, 1);
    cr_assert_eq(others.later.result, KV_EIO);
    cr_assert(kvi_list_empty(&t.l->sync_waiters));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
}
