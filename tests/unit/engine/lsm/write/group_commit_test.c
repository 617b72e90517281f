/*
 * Group commit (lsm/write/group_commit.c): writes that the disk refuses, and the choice of the
 * leader. All tests run on the simulated disk. Other threads are played at the moments when one
 * could run (fixture.h).
 */
#include "engine/lsm/write/write_impl.h"
#include "support/mutex.h"
#include "unit/engine/lsm/one_engine.h"

static void teardown_broken(void)
{
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_end(&t);
}

/* --- no disk space ------------------------------------------------------------------------ */

static int put_zeros(unsigned i)
{
    static const char zeros[ENGINE_VALUE_LEN];
    char key[16];
    const kvi_lsm_op put = {.kind = KVI_KIND_PUT,
                            .key = engine_key(key, i),
                            .value = kvi_slice_of(zeros, sizeof zeros)};

    return engine_write_op(&t, &put);
}

/* The disk writes a random part of the record. The rest of the record equals the old bytes of the
 * file: both are zeros. */
Test(lsm_group_commit, a_write_without_disk_space_is_refused_and_the_store_goes_on)
{
    for (unsigned seed = 1; seed <= 30; seed++) {
        engine_begin(&t);
        t.options.shape.segment_bytes = 16 << 10; /* the first write is not that of a link */
        kvi_sim_fs_restart(t.env.fs, seed);       /* another part each time */
        engine_open(&t);
        engine_idle(&t);
        engine_put_all(&t, 0, 10 + seed, 0);
        engine_fail(&t, KVI_SIM_CALL_WRITE, 0, KV_ENOSPC);
        cr_assert_eq(put_zeros(100), KV_ENOSPC);
        cr_assert_eq(kvi_lsm_last_seq(t.l), 10 + seed);
        cr_assert_eq(t.l->next_seq, 11 + seed);
        engine_repair(&t);
        engine_check_none(&t, 100, 101);
        if (seed % 3 > 0) /* some later writes, or none */
            engine_put_all(&t, 200, 201 + seed % 3, 1);
        OK(engine_sync(&t));
        engine_crash(&t, seed % 2 ? KVI_SIM_DROP : KVI_SIM_KEEP, seed);
        engine_open(&t);
        engine_check(&t, 0, 10 + seed, 0);
        engine_check_none(&t, 100, 101);
        engine_check(&t, 200, seed % 3 > 0 ? 201 + seed % 3 : 200, 1);
        engine_end(&t);
    }
}

/* No log was synced, so the disk has zeros where the page cache has old records. The zeros would
 * complete a record that was written in part, and whose header could not be overwritten. */
Test(lsm_group_commit, old_bytes_on_the_disk_complete_no_refused_write)
{
    const kvi_sim_fs_faults full = {
        .fail_call = KVI_SIM_CALL_WRITE, .fail_with = KV_ENOSPC, .from_then_on = true};

    for (unsigned seed = 1; seed <= 400; seed++) {
        int r;

        engine_begin(&t);
        kvi_sim_fs_restart(t.env.fs, seed);
        engine_open(&t);
        for (unsigned edition = 0; edition < 3; edition++) {
            engine_put_all(&t, 0, 60, edition);
            OK(engine_flush(&t));
            engine_idle(&t);
        }
        kvi_sim_fs_set_faults(t.env.fs, &full);
        r = put_zeros(100);
        cr_assert(r == KV_ENOSPC || r == KV_EIO);
        engine_crash(&t, seed % 2 ? KVI_SIM_RANDOM : KVI_SIM_TORN_512, seed);
        engine_open(&t);
        if (r == KV_ENOSPC)
            engine_check_none(&t, 100, 101);
        engine_end(&t);
    }
}

/* The space of the next segment is allocated in advance, as far as the file system can guarantee
 * that. */
Test(lsm_group_commit, a_delete_without_disk_space_goes_to_the_next_segment, .init = setup_idle,
     .fini = teardown)
{
    engine_put_all(&t, 0, 10, 0);
    cr_assert_eq(engine_segments(&t), 1);
    engine_fail(&t, KVI_SIM_CALL_WRITE, 0, KV_ENOSPC);
    engine_delete(&t, 5);
    cr_assert_eq(engine_segments(&t), 2);
    engine_repair(&t);
    engine_put(&t, 6, 1);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 5, 0);
    engine_check_none(&t, 5, 6);
    engine_check(&t, 6, 7, 1);
}

Test(lsm_group_commit, a_deleted_range_without_disk_space_deletes_nothing, .init = setup_idle,
     .fini = teardown)
{
    char from[16], to[16];
    const kvi_lsm_op ops[] = {
        {.kind = KVI_KIND_DELETE_RANGE, .key = engine_key(from, 2), .value = engine_key(to, 8)},
        {.kind = KVI_KIND_PUT, .key = engine_key(from, 2), .value = engine_key(to, 8)},
        {.kind = KVI_KIND_PUT, .key = engine_key(from, 2), .value = engine_key(to, 8)}};
    kvi_lsm_write write = {.ops = ops, .count = 3};
    engine_waiter w = engine_waiter_new();

    engine_put_all(&t, 0, 10, 0);
    engine_fail(&t, KVI_SIM_CALL_WRITE, 0, KV_ENOSPC);
    write.waiter = &w.waiter;
    cr_assert_eq(kvi_lsm_write_ops(t.l, &write), KV_ENOSPC);
    engine_repair(&t);
    engine_put(&t, 10, 0); /* gets the sequence number that the refused range delete had */
    engine_check(&t, 0, 11, 0);
}

/* --- syncing ------------------------------------------------------------------------------ */

static char key_bytes[16], value_bytes[ENGINE_VALUE_LEN];
static kvi_lsm_op op;
static kvi_lsm_write synced;
static engine_waiter synced_waiter;

static int put_synced(unsigned i)
{
    op = (kvi_lsm_op){.kind = KVI_KIND_PUT,
                      .key = engine_key(key_bytes, i),
                      .value = engine_value(value_bytes, i, 0)};
    synced_waiter = engine_waiter_new();
    synced =
        (kvi_lsm_write){.ops = &op, .count = 1, .synced = true, .waiter = &synced_waiter.waiter};
    return kvi_lsm_write_ops(t.l, &synced);
}

Test(lsm_group_commit, a_write_whose_sync_fails_is_never_readable, .init = setup_idle,
     .fini = teardown_broken)
{
    engine_put_all(&t, 0, 10, 0); /* without a sync */
    engine_fail(&t, KVI_SIM_CALL_SYNC, 0, KV_EIO);
    cr_assert_eq(put_synced(10), KV_EIO);
    engine_repair(&t);
    engine_check_none(&t, 10, 11);
    engine_check(&t, 0, 10, 0);
    cr_assert_eq(engine_try_put(&t, 11, 0), KV_EIO);
}

Test(lsm_group_commit, a_watermark_without_disk_space_fails_no_write, .init = setup_idle,
     .fini = teardown)
{
    unsigned i = 0;

    for (bool refused = false; !refused; i++) {
        cr_assert_lt(i, 1000, "no watermark is written");
        engine_idle(&t);
        engine_fail(&t, KVI_SIM_CALL_WRITE, 1, KV_ENOSPC); /* the first is that of the record */
        OK(put_synced(i));
        refused = engine_failed(&t);
        engine_repair(&t);
    }
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, i, 0);
}

Test(lsm_group_commit, a_synced_write_makes_all_earlier_ones_durable, .init = setup_idle,
     .fini = teardown)
{
    unsigned i = 0;

    while (engine_segments(&t) < 3)
        engine_put(&t, i++, 0);
    OK(put_synced(i));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, i + 1, 0);
}

/* --- leading ------------------------------------------------------------------------------ */

static uint32_t lingered, ends_after;

static bool linger(kvi_os_executor *e, uint32_t turn)
{
    (void)e;
    lingered++;
    if (turn == ends_after)
        t.l->logging = false;
    return turn < 9;
}

/* Lets w wait while another thread leads, which ends when w has waited `turns` times. Returns how
 * often w has waited. */
static uint32_t approach(uint32_t turns, const kvi_lsm_write *w)
{
    lingered = 0;
    ends_after = turns;
    t.l->logging = true;
    kvi_lsm_write_spin(t.l, w);
    t.l->logging = false;
    return lingered;
}

Test(lsm_group_commit, a_writer_lingers_until_no_thread_leads, .init = setup_idle, .fini = teardown)
{
    const struct kvi_os_executor_ops *real = t.env.exec.base.ops;
    struct kvi_os_executor_ops ops = *real;

    ops.linger = linger;
    t.env.exec.base.ops = &ops;
    cr_assert_eq(approach(4, &(kvi_lsm_write){0}), 5);
    cr_assert_eq(approach(100, &(kvi_lsm_write){0}), 10, "it queues after that");
    cr_assert_eq(approach(4, &(kvi_lsm_write){.synced = true}), 0, "a sync takes long");
    cr_assert_eq(approach(4, &(kvi_lsm_write){.state = KVI_LSM_WRITE_NEXT_LEADER}), 0);
    t.env.exec.base.ops = real;
}

static int second;

static void put_second(void)
{
    if (second == 0 && kvt_is_free(&t.l->write_lock) && t.l->logging) {
        t.in_between = NULL;
        second = put_synced(11);
    }
}

/* Two synced writes at once: the second waits for the sync of the first, and leads the next. */
Test(lsm_group_commit, a_write_that_waits_for_a_sync_leads_the_next, .init = setup_idle,
     .fini = teardown)
{
    second = 0;
    t.in_between = put_second;
    engine_put(&t, 10, 0);
    t.in_between = NULL;
    cr_assert_eq(second, KVI_PENDING);
    cr_assert_eq(synced_waiter.woken, 1);
    if (synced_waiter.result == KVI_LEAD) {
        engine_check_none(&t, 11, 12);
        synced_waiter = engine_waiter_new();
        OK(kvi_lsm_write_ops(t.l, &synced));
    }
    cr_assert(!t.l->logging && kvi_list_empty(&t.l->order));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 10, 12, 0);
}

/* --- publication -------------------------------------------------------------------------- */

static unsigned looks;

/* Reads the keys of the write in progress: published means readable. */
static void read_published(void)
{
    unsigned edition;

    if (!kvt_is_free(&t.l->write_lock) || kvi_lsm_last_seq(t.l) < 11)
        return;
    looks++;
    cr_assert_eq(engine_get(&t, 10, KVI_LSM_SEQ_LATEST, &edition), KV_OK,
                 "published, not readable");
}

Test(lsm_group_commit, a_write_is_readable_when_it_is_published, .init = setup_idle,
     .fini = teardown)
{
    looks = 0;
    engine_put_all(&t, 0, 10, 0);
    t.in_between = read_published;
    engine_put(&t, 10, 0);
    t.in_between = NULL;
    cr_assert_gt(looks, 0);
}
