/*
 * Reclaiming the disk space of deleted ranges and removing their tombstones. Tables that are
 * covered as a whole are dropped unread; others are rewritten if that is worth its bytes, or if the
 * tombstones are too many. Nothing is reclaimed while a reader can still see the deleted entries.
 */
#include "engine/lsm/policy/requested.h"
#include "engine/manifest/dir_listing.h"
#include "unit/engine/lsm/fixture.h"

#define ALL    600u
#define URGENT 256u
#define STALL  1024u

static engine t;

/* Tables of about 70 keys in level 1, and no others. */
static void setup(void)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 2;
    t.options.shape.ranges_urgent = URGENT;
    t.options.shape.ranges_stall = STALL;
    engine_open(&t);
    for (unsigned turn = 0; turn < 2; turn++) { /* two tables that overlap, so none is moved */
        for (unsigned i = turn; i < ALL; i += 2)
            engine_put(&t, i, 1);
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).table_files[0], 0);
    cr_assert_gt(engine_stats(&t).table_files[KV_LEVELS - 1], 4);
    engine_compact_at(&t, 100);
}

static void teardown(void)
{
    engine_idle(&t);
    engine_check_tidy(&t);
    engine_end(&t);
}

#define ENGINE_TEST(name) Test(lsm_range_reclaim, name, .init = setup, .fini = teardown)

static uint64_t entries(void)
{
    uint64_t sum = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < engine_stats(&t).table_files[level]; i++)
            sum += engine_version(&t)->level[level].files[i]->entries;
    return sum;
}

ENGINE_TEST(whole_tables_go_unread_and_without_a_flush)
{
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t compactions;

    kvi_lsm_stats(t.l, &s);
    compactions = s.compactions;
    engine_delete_range(&t, 0, ALL);
    engine_idle(&t);
    kvi_lsm_stats(t.l, &s);
    cr_assert_eq(entries(), 0);
    cr_assert_eq(s.compactions, compactions, "tables were read");
    cr_assert_eq(s.deleted_ranges, 0);
    engine_check_none(&t, 0, ALL);
    engine_reopen(&t);
    engine_check_none(&t, 0, ALL);
}

ENGINE_TEST(range_in_part_of_a_table_is_reclaimed_too)
{
    engine_delete_range(&t, 5, 25);
    engine_delete_range(&t, 100, 400);
    OK(engine_flush(&t));
    cr_assert_eq(engine_stats(&t).deleted_ranges, 2);
    engine_idle(&t);
    cr_assert_eq(entries(), ALL - 320);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 0);
    engine_check(&t, 0, 5, 1);
    engine_check_none(&t, 5, 25);
    engine_check(&t, 25, 100, 1);
    engine_check_none(&t, 100, 400);
    engine_check(&t, 400, ALL, 1);
}

static void delete_and_settle(unsigned from, unsigned to)
{
    engine_delete_range(&t, from, to);
    OK(engine_flush(&t));
    engine_idle(&t);
}

ENGINE_TEST(small_ranges_add_up_but_repeated_ones_do_not)
{
    for (unsigned i = 0; i < 20; i++)
        delete_and_settle(5, 8);
    cr_assert_eq(entries(), ALL);
    engine_reopen(&t);
    for (unsigned from = 8; entries() == ALL; from++) {
        cr_assert_lt(from, 25, "a third of the table is deleted");
        delete_and_settle(from, from + 1);
    }
    cr_assert_eq(engine_stats(&t).deleted_ranges, 0);
}

ENGINE_TEST(restart_rewrites_no_table_for_a_range_that_another_one_keeps)
{
    engine_put(&t, 0, 2);
    for (unsigned key = 20; key < 23; key++) {
        engine_delete_range(&t, key, key + 1);
        engine_put(&t, key, 2);
    }
    OK(engine_flush(&t));
    engine_reopen(&t);
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 3);
    cr_assert_eq(engine_stats(&t).compactions, 0);
}

ENGINE_TEST(too_many_cost_only_the_table_with_most_of_them)
{
    t.l->shape.ranges_urgent = 5;
    delete_and_settle(5, 6);
    delete_and_settle(ALL / 2, ALL / 2 + 1);
    for (unsigned key = 200; key < 203; key++)
        delete_and_settle(key, key + 1);
    cr_assert_eq(entries(), ALL - 3);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 2);
}

ENGINE_TEST(nothing_goes_while_a_snapshot_sees_it)
{
    kvi_lsm_snapshot snap;

    kvi_lsm_snapshot_take(t.l, &snap);
    engine_delete_range(&t, 0, 400);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 1);
    engine_check_at(&t, 0, ALL, 1, snap.seq);
    engine_check_none(&t, 0, 400);
    kvi_lsm_snapshot_drop(t.l, &snap);
    engine_idle(&t); /* dropping the snapshot has requested the reclaim */
    cr_assert_eq(engine_stats(&t).deleted_ranges, 0);
    cr_assert_eq(entries(), ALL - 400);
    engine_check(&t, 400, ALL, 1);
}

ENGINE_TEST(newer_entries_in_the_range_stay)
{
    t.l->shape.ranges_urgent = 1;
    engine_put_all(&t, 50, 60, 2);
    engine_delete_range(&t, 40, 60);
    engine_put_all(&t, 55, 65, 3);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 0);
    engine_check(&t, 0, 40, 1);
    engine_check_none(&t, 40, 55);
    engine_check(&t, 55, 65, 3);
    engine_check(&t, 65, ALL, 1);
}

ENGINE_TEST(one_that_a_newer_covers_goes_at_once)
{
    kvi_lsm_snapshot snap;

    kvi_lsm_snapshot_take(t.l, &snap); /* keeps the deleted entries */
    for (unsigned i = 1; i <= 20; i++)
        engine_delete_range(&t, 0, 10 * i);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 1);
    engine_check_none(&t, 0, 200);
    engine_check_at(&t, 0, ALL, 1, snap.seq);
    kvi_lsm_snapshot_drop(t.l, &snap);
}

ENGINE_TEST(too_many_make_writers_of_more_wait_but_not_for_a_snapshot)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kvi_lsm_snapshot snap;

    engine_put_all(&t, ALL, 3000, 1);
    OK(engine_flush(&t));
    kvi_lsm_snapshot_take(t.l, &snap);
    for (unsigned i = 0; i < 1100; i++) /* all are accepted, although none can be cleared */
        engine_delete_range(&t, 2 * i, 2 * i + 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).deleted_ranges, 1100);
    cr_assert(!atomic_load(&t.l->ranges_overdue));
    kvi_lsm_snapshot_drop(t.l, &snap);
    cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    cr_assert(atomic_load(&t.l->ranges_overdue));
    engine_delete_range(&t, 2201, 2202); /* waits until some are cleared */
    kvi_lsm_stats(t.l, &s);
    cr_assert_gt(s.stalls_ranges, 0);
    cr_assert_lt(engine_stats(&t).deleted_ranges, STALL);
    engine_idle(&t);
    for (unsigned i = 0; i < 1100; i += 13) {
        engine_check_none(&t, 2 * i, 2 * i + 1);
        engine_check(&t, 2 * i + 1, 2 * i + 2, 1);
    }
}

/* Calls of kv_compact() on several threads can block other background work without a break. */
ENGINE_TEST(a_requested_compaction_holds_only_work_that_no_writer_waits_for)
{
    kvi_lsm_snapshot snap;
    uint64_t before;

    t.options.shape.ranges_urgent = 4;
    t.options.shape.ranges_stall = 8;
    engine_reopen(&t);
    kvi_lsm_snapshot_take(t.l, &snap);
    for (unsigned i = 0; i < ALL; i += 10)
        engine_delete_range(&t, i, i + 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    kvi_lsm_snapshot_drop(t.l, &snap);
    cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    cr_assert(atomic_load(&t.l->ranges_overdue));
    kvi_lsm_request_hold(t.l);
    engine_idle(&t);
    cr_assert(!atomic_load(&t.l->ranges_overdue), "writers wait for work that is held");
    engine_delete_range(&t, 1, 30);
    OK(engine_flush(&t));
    before = engine_stats(&t).compactions;
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).compactions, before, "the hold stops nothing");
    kvi_lsm_request_release(t.l);
    engine_idle(&t);
    cr_assert_gt(engine_stats(&t).compactions, before, "the held work is forgotten");
}

static uint64_t allocated; /* bytes in all, freed or not */

static void *counted_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    allocated += bytes;
    return realloc(old, bytes);
}

static void *counted_alloc(void *user, size_t bytes)
{
    return counted_resize(user, NULL, bytes);
}

static void counted_free(void *user, void *p)
{
    (void)user;
    free(p);
}

ENGINE_TEST(opening_shortens_a_manifest_that_was_left_long)
{
    uint64_t most = 16 << 10, number;

    t.options.shape.manifest_bytes = 1 << 20;
    engine_reopen(&t);
    while (t.l->manifest.end < most) {
        engine_delete_range(&t, ALL, ALL + 1);
        OK(engine_flush(&t));
        engine_idle(&t);
    }
    t.options.shape.manifest_bytes = most;
    engine_reopen(&t);
    cr_assert_lt(t.l->manifest.end, most / 2, "the manifest stays long");
    number = engine_manifest(&t);
    engine_reopen(&t);
    cr_assert_eq(engine_manifest(&t), number);
    engine_check(&t, 0, ALL, 1);
}

#define MANY 8192u /* ranges that one snapshot keeps */

/* Deletes the ranges from..to of MANY. Sets cost to the allocated bytes and the checks of each. */
static void delete_many(unsigned from, unsigned to, uint64_t cost[2])
{
    uint64_t bytes = allocated, checks = atomic_load(&t.l->stats.range_checks);

    for (unsigned i = from; i < to; i++) {
        unsigned key = 2 * (i * 7919 % MANY);

        engine_delete_range(&t, key, key + 1);
        if (i % 32 == 31) {
            OK(engine_flush(&t));
            engine_idle(&t);
        }
    }
    cost[0] = (allocated - bytes) / (to - from);
    cost[1] = (atomic_load(&t.l->stats.range_checks) - checks) / (to - from);
}

Test(lsm_range_reclaim, cost_does_not_grow_under_a_snapshot, .fini = teardown)
{
    static kvi_mem mem;
    kv_allocator counted = KV_ALLOCATOR_INIT;
    uint64_t first[2], last[2];
    kvi_lsm_snapshot snap;
    size_t held;

    counted.alloc = counted_alloc;
    counted.resize = counted_resize;
    counted.free = counted_free;
    kvi_mem_init(&mem, &counted);
    engine_begin(&t);
    t.env.os.mem = &mem;
    t.options.shape.segment_bytes = 256 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, ALL, 1);
    engine_put(&t, 2 * MANY, 1); /* the last table overlaps all further ranges */
    OK(engine_flush(&t));
    held = kvi_budget_held(&t.budget, KVI_BUDGET_TABLE);
    kvi_lsm_snapshot_take(t.l, &snap);
    delete_many(0, MANY / 8, first);
    delete_many(MANY / 8, MANY, last);
    cr_assert_leq(last[0], 2 * first[0], "the cost grows: %llu bytes, at first %llu",
                  (unsigned long long)last[0], (unsigned long long)first[0]);
    cr_assert_leq(last[1], 2 * first[1], "the cost grows: %llu checks, at first %llu",
                  (unsigned long long)last[1], (unsigned long long)first[1]);
    cr_assert_eq(engine_stats(&t).deleted_ranges, MANY);
    cr_assert_gt(kvi_budget_held(&t.budget, KVI_BUDGET_TABLE),
                 held + MANY * sizeof(kvi_range_tombstone));
    engine_check_at(&t, 0, ALL, 1, snap.seq);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < ALL; i += 2) {
            engine_check_none(&t, i, i + 1);
            engine_check(&t, i + 1, i + 2, 1);
        }
        if (round == 0)
            kvi_lsm_snapshot_drop(t.l, &snap);
        engine_idle(&t);
    }
    cr_assert_lt(engine_stats(&t).deleted_ranges, ALL / 2, "ranges that hide nothing stay");
}

/* The only table with the ranges cannot be rewritten. Writers of further ranges do not wait for
 * that, and other background work continues. */
ENGINE_TEST(too_many_on_a_full_disk_stall_no_writer)
{
    kvi_sim_fs_faults full = {.capacity = 0};
    kvi_lsm_snapshot snap;

    engine_put_all(&t, ALL, 3000, 1);
    engine_put(&t, ALL, 1); /* overlaps others, so the tables are merged and not moved */
    engine_put(&t, 2999, 1);
    t.l->shape.table_bytes = 1 << 20;
    engine_compact_at(&t, 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_compact_at(&t, 100);
    kvi_lsm_snapshot_take(t.l, &snap);
    for (unsigned i = 0; i < 1100; i++)
        engine_delete_range(&t, ALL + 2 * i, ALL + 2 * i + 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    full.capacity = kvi_sim_fs_used(t.env.fs) + (64 << 10);
    kvi_sim_fs_set_faults(t.env.fs, &full);
    kvi_lsm_disk_space_measure(t.l);
    cr_assert(atomic_load(&t.l->disk_space.low));
    kvi_lsm_snapshot_drop(t.l, &snap);
    engine_idle(&t);
    cr_assert_geq(engine_stats(&t).deleted_ranges, STALL);
    engine_delete_range(&t, 2900, 2950);
    engine_check_none(&t, 2900, 2950);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    kvi_lsm_disk_space_measure(t.l);
    engine_idle(&t);
}

ENGINE_TEST(a_failure_leaves_all_as_it_was)
{
    engine_delete_range(&t, 5, 300);
    OK(engine_flush(&t));
    for (uint64_t n = 1;; n++) {
        engine_fail(&t, KVI_SIM_CALL_SYNC, n, KV_ENOSPC);
        engine_idle(&t);
        if (!engine_failed(&t))
            break;
        engine_check(&t, 0, 5, 1);
        engine_check_none(&t, 5, 300);
        engine_check(&t, 300, ALL, 1);
        if (kvi_lsm_is_broken(t.l)) { /* the sync of the manifest failed */
            (void)engine_close(&t);
            kvi_sim_env_restart(&t.env);
            engine_open(&t);
        }
        engine_request_compaction(&t);
    }
    engine_idle(&t);
    engine_check_none(&t, 5, 300);
    engine_check(&t, 300, ALL, 1);
}

static size_t count_tables(void)
{
    kvi_dir_listing files;
    size_t count = 0;

    OK(kvi_dir_listing_read(&files, t.l->mem, t.l->dir));
    for (size_t i = 0; i < files.count; i++)
        count += files.files[i].kind == KVI_FILE_NAME_IS_TABLE;
    kvi_dir_listing_free(&files);
    return count;
}

/* On a slow disk each deletion may take longer than the host application allows for a step. */
ENGINE_TEST(deletes_one_table_in_a_slice)
{
    size_t before = count_tables();

    cr_assert_gt(before, 4);
    t.env.exec.base.slice = 4096;
    engine_delete_range(&t, 0, ALL);
    while (kvi_sim_exec_run_all(&t.env.exec, 1) > 0) {
        size_t after = count_tables();

        cr_assert_geq(after + 1, before, "%zu tables were deleted at once", before - after);
        before = after;
    }
    cr_assert_eq(before, 0);
}
