/*
 * Range tombstones in memtables: what they hide before and after a flush and after a replay of the
 * log, and how many a memtable holds.
 */
#include "unit/engine/lsm/one_engine.h"

#define ENGINE_TEST(name) Test(lsm_range_write, name, .init = setup_open, .fini = teardown)

ENGINE_TEST(hides_older_entries_and_no_newer_ones)
{
    uint64_t before;

    engine_put_all(&t, 0, 10, 1);
    before = kvi_lsm_last_seq(t.l);
    engine_delete_range(&t, 3, 7);
    cr_assert_eq(kvi_lsm_last_seq(t.l), before + 1);
    engine_put(&t, 4, 2);
    for (int turn = 0; turn < 3; turn++) {
        engine_check(&t, 0, 3, 1);
        engine_check_none(&t, 3, 4);
        engine_check(&t, 4, 5, 2);
        engine_check_none(&t, 5, 7);
        engine_check(&t, 7, 10, 1);
        if (turn == 0)
            engine_reopen(&t); /* replays the log */
        else
            OK(engine_flush(&t));
    }
}

ENGINE_TEST(is_kept_by_a_flush_of_nothing_else)
{
    engine_put_all(&t, 0, 10, 1);
    OK(engine_flush(&t));
    engine_delete_range(&t, 0, 9);
    OK(engine_flush(&t));
    engine_check_none(&t, 0, 9);
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check_none(&t, 0, 9);
    engine_check(&t, 9, 10, 1);
}

ENGINE_TEST(a_full_share_of_them_ends_a_memtable)
{
    engine_put_all(&t, 0, 200, 1);
    for (unsigned i = 0; i <= KVI_LSM_RANGES_MEMTABLE; i++)
        engine_delete_range(&t, 2 * i, 2 * i + 1);
    cr_assert_eq(kvi_memtable_ranges(t.l->active)->count, 1);
    for (unsigned i = 0; i < 100; i++) {
        if (i <= KVI_LSM_RANGES_MEMTABLE)
            engine_check_none(&t, 2 * i, 2 * i + 1);
        engine_check(&t, 2 * i + 1, 2 * i + 2, 1);
    }
}

ENGINE_TEST(counts_as_a_write_to_every_key)
{
    char name[16];
    kvi_slice key = engine_key(name, 5);
    kvi_lsm_op put = {.kind = KVI_KIND_PUT, .key = key};
    engine_waiter w = engine_waiter_new();
    kvi_lsm_write write = {.ops = &put, .count = 1, .conditional = true, .waiter = &w.waiter};

    engine_put(&t, 5, 1);
    OK(kvi_lsm_precondition_take(t.l, key, &write.precondition));
    engine_delete_range(&t, 0, 9);
    cr_assert_eq(kvi_lsm_write_ops(t.l, &write), KVI_STALE);
    OK(kvi_lsm_precondition_take(t.l, key, &write.precondition));
    OK(kvi_lsm_write_ops(t.l, &write));
}
