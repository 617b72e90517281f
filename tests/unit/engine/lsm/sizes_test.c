/*
 * A store with the sizes that a host gets, in a room that changes (lsm/sizes.h). Also what such a
 * store says when it refuses a write, how its log follows its contents (lsm/log_shrink.h), and what
 * its small log segments cost and detect.
 */
#include "unit/engine/lsm/one_engine.h"

#define MIB (UINT64_C(1) << 20)

static void set_room(uint64_t bytes)
{
    kvi_sim_fs_set_faults(t.env.fs, &(kvi_sim_fs_faults){.capacity = bytes, .whole_pages = true});
    if (t.l)
        kvi_lsm_disk_space_measure(t.l);
}

static void begin_in(uint64_t room)
{
    engine_begin(&t);
    t.memory = 64 * MIB;
    t.options.shape = (kvi_lsm_sizes){0};
    set_room(room);
    engine_open(&t);
    engine_idle(&t);
}

Test(lsm_sizes, they_follow_the_room_up_to_those_of_the_budget, .fini = teardown)
{
    begin_in(4 * MIB);
    cr_assert(t.l->room.tight);
    cr_assert_leq(t.l->shape.memtable_bytes, 64 << 10);
    cr_assert_leq(t.l->shape.reserve_bytes, 512 << 10);
    set_room(1025 * MIB);
    cr_assert_not(t.l->room.tight);
    cr_assert_arr_eq(&t.l->shape, &t.l->room.ample, sizeof t.l->shape);
    set_room(256 << 10);
    cr_assert_eq(t.l->shape.memtable_bytes, 16 << 10);
    engine_put_all(&t, 0, 200, 0);
    engine_idle(&t);
    cr_assert_gt(engine_stats(&t).flushes, 0, "the memtable of the larger room has taken them");
}

Test(lsm_sizes, tables_of_a_larger_room_are_split, .fini = teardown)
{
    uint64_t bytes;

    begin_in(0);
    engine_put_all(&t, 0, 20000, 0);
    OK(engine_flush(&t));
    bytes = kvi_version_bytes(engine_version(&t));
    engine_restart(&t);
    engine_idle(&t);
    set_room(kvi_sim_fs_used(t.env.fs) + bytes + bytes / 16);
    engine_put_all(&t, 20000, 25000, 0);
    engine_idle(&t);
    cr_assert_lt(engine_stats(&t).disk_reserve, bytes / 2);
    engine_check(&t, 0, 25000, 0);
}

/* The room stays the same after the flush, so only the flush can tell that its table is large. */
Test(lsm_sizes, the_table_of_a_replayed_memtable_counts_as_oversized, .fini = teardown)
{
    const kvi_version *v;

    begin_in(0);
    engine_put_all(&t, 0, 1500, 0);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    set_room(kvi_sim_fs_used(t.env.fs) + MIB);
    engine_open(&t);
    OK(engine_flush(&t));
    v = engine_version(&t);
    cr_assert_eq(v->level[0].count, 1);
    cr_assert(kvi_lsm_sizes_is_oversized(t.l, v->level[0].files[0]));
}

#define SETTINGS 100u
#define VERSIONS 90u

static void change_settings(void)
{
    begin_in(0);
    for (unsigned i = 0; i < 2 * VERSIONS; i++)
        engine_put_all(&t, 0, SETTINGS, 1 + i % VERSIONS);
    cr_assert_gt(kvi_sim_fs_used(t.env.fs), MIB);
}

Test(lsm_sizes, a_closed_store_has_a_small_log, .fini = teardown)
{
    change_settings();
    OK(engine_close(&t));
    cr_assert_lt(kvi_sim_fs_used(t.env.fs), 100 << 10, "the log stays large");
    engine_open(&t);
    engine_check(&t, 0, SETTINGS, VERSIONS);
}

/* A close flushes a log above 256 KiB in any case, so this one stays below that size. */
Test(lsm_sizes, a_close_flushes_a_short_log_that_is_far_larger_than_the_data, .fini = teardown)
{
    unsigned version = 0;

    begin_in(0);
    while (engine_stats(&t).log_bytes < 160 << 10)
        engine_put_all(&t, 0, SETTINGS, ++version);
    OK(engine_close(&t));
    cr_assert_lt(kvi_sim_fs_used(t.env.fs), 100 << 10, "the log stays large");
    engine_open(&t);
    engine_check(&t, 0, SETTINGS, version);
}

Test(lsm_sizes, an_idle_store_has_a_small_log_and_an_empty_memtable, .fini = teardown)
{
    change_settings();
    for (unsigned second = 0; second < 25; second++) {
        kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
        engine_idle(&t);
    }
    cr_assert_lt(kvi_sim_fs_used(t.env.fs) - atomic_load(&t.l->disk_space.held), 100 << 10,
                 "the log stays large");
    cr_assert_leq(atomic_load(&t.l->disk_space.held), 24 << 10, "the ballast stays large");
    cr_assert_eq(kvi_lsm_view_unflushed_bytes(atomic_load(&t.l->view)), 0);
    engine_check(&t, 0, SETTINGS, VERSIONS);
}

static unsigned fill(void)
{
    unsigned keys = 0;

    while (engine_try_put(&t, keys, 0) == KV_OK)
        keys++;
    return keys;
}

Test(lsm_sizes, a_refusal_advises_deletes_only_if_they_help, .fini = teardown)
{
    kvi_lsm_snapshot snapshot;

    begin_in(MIB);
    engine_put(&t, 0, 0);
    set_room(kvi_sim_fs_used(t.env.fs));
    FAILS(engine_try_put(&t, 1, 0), KV_ENOSPC, "are needed for flushes and compactions; free disk");
    set_room(MIB);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    cr_assert_gt(fill(), 1000);
    FAILS(engine_try_put(&t, 0, 0), KV_ENOSPC, "; delete keys, or free disk space");
    kvi_lsm_snapshot_take(t.l, &snapshot);
    FAILS(engine_try_put(&t, 0, 0), KV_ENOSPC, "delete keys and close older snapshots");
    kvi_lsm_snapshot_drop(t.l, &snapshot);
}

/* No table has the deletes, and they are too few to fill a memtable. */
Test(lsm_sizes, replayed_deletes_make_space, .fini = teardown)
{
    unsigned keys;

    engine_begin(&t);
    t.options.disk = MIB;
    engine_open(&t);
    keys = fill();
    engine_delete_range(&t, 0, keys);
    engine_restart(&t);
    engine_put(&t, 0, 1);
}

Test(lsm_sizes, few_syncs_of_small_segments_write_a_watermark, .fini = teardown)
{
    const kvi_sim_fs_counts *counts;

    begin_in(256 << 10);
    counts = kvi_sim_fs_get_counts(t.env.fs);
    kvi_sim_fs_reset_counts(t.env.fs);
    for (unsigned i = 0; i < 40; i++) {
        engine_put(&t, i, 0);
        OK(engine_sync(&t));
    }
    cr_assert_leq(counts->calls[KVI_SIM_CALL_WRITE], 40 + 5);
}

/* A gap at the beginning of a segment would otherwise look like a torn end of the log. */
Test(lsm_sizes, damage_in_an_earlier_small_segment_is_found, .fini = teardown)
{
    kvi_file_name first;
    unsigned key = 0;

    begin_in(256 << 10);
    kvi_file_name_log(first, kvi_lsm_segment_newest(t.l)->journal.file_no);
    engine_put(&t, key++, 0);
    OK(engine_sync(&t));
    while (engine_segments(&t) < 2)
        engine_put(&t, key++, 0);
    for (unsigned i = 0; i < 3; i++) {
        engine_put(&t, key++, 0);
        OK(engine_sync(&t));
    }
    engine_crash(&t, KVI_SIM_DROP, 1);
    OK(kvi_sim_fs_patch(t.env.fs, t.options.path, first, 2 * KVI_JOURNAL_HEADER_LEN, "rot", 3));
    FAILS(engine_try_open(&t), KV_ECORRUPT, "");
}
