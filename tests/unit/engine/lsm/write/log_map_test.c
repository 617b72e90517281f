/*
 * The mapped log: which records use it, and that a full disk is an error. power/power_test.c tests
 * what a crash leaves of it.
 */
#include "unit/engine/lsm/fixture.h"

#define PUTS 400u

static engine e;

static void setup(void)
{
    engine_begin(&e);
    e.options.shape = (kvi_lsm_sizes){.map_step_bytes = 2048};
    e.options.map_files = true;
    engine_open(&e);
}

static void teardown(void)
{
    engine_end(&e);
}

static const kvi_sim_fs_counts *counts(void)
{
    return kvi_sim_fs_get_counts(e.env.fs);
}

Test(lsm_log_map, most_unsynced_writes_need_no_call, .init = setup, .fini = teardown)
{
    engine_put_all(&e, 0, PUTS, 1);
    cr_assert_gt(counts()->mapped_stores, PUTS / 2);
    engine_crash(&e, KVI_SIM_KEEP, 1);
    engine_open(&e);
    engine_check(&e, 0, PUTS, 1);
}

Test(lsm_log_map, a_writer_that_syncs_often_does_not_use_it, .init = setup, .fini = teardown)
{
    for (unsigned i = 0; i < PUTS; i += 20) {
        engine_put_all(&e, i, i + 20, 1);
        OK(engine_sync(&e));
    }
    cr_assert_eq(counts()->mapped_stores, 0);
}

Test(lsm_log_map, a_full_disk_is_an_error, .init = setup, .fini = teardown)
{
    kvi_sim_fs_faults full = {
        .fail_call = KVI_SIM_CALL_WRITE, .from_then_on = true, .fail_with = KV_ENOSPC};
    unsigned written = PUTS;
    int r;

    engine_put_all(&e, 0, PUTS, 1);
    kvi_sim_fs_set_faults(e.env.fs, &full);
    while ((r = engine_try_put(&e, written, 1)) == KV_OK)
        written++;
    cr_assert_eq(counts()->bus_errors, 0, "SIGBUS on a full disk");
    cr_assert(r == KV_ENOSPC || r == KV_EIO, "%d", r); /* KV_EIO: a torn record stays */
    engine_crash(&e, KVI_SIM_KEEP, 1);
    engine_open(&e);
    engine_check(&e, 0, written, 1);
}
