/*
 * Disk space that is held while the disk is full (lsm/space/ballast.h).
 */
#include "engine/lsm/space/ballast.h"
#include "unit/engine/lsm/fixture.h"

#define DISK (1u << 20)

static engine t;

static void set_capacity(uint64_t bytes)
{
    kvi_sim_fs_faults faults = {.capacity = bytes};

    kvi_sim_fs_set_faults(t.env.fs, &faults);
}

static void reopen_on_full_disk(void)
{
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    set_capacity(kvi_sim_fs_used(t.env.fs));
    engine_open(&t);
}

static uint64_t held(void)
{
    return atomic_load(&t.l->disk_space.held);
}

static void count_ballast(void *user, const char *name)
{
    *(unsigned *)user += kvi_lsm_ballast_has_name(name);
}

static unsigned files(void)
{
    unsigned count = 0;

    OK(kvi_sim_fs_each_file(t.env.fs, t.options.path, count_ballast, &count));
    return count;
}

static unsigned fill(void)
{
    unsigned n = 0;
    int r;

    engine_begin(&t);
    t.options.shape.memtable_bytes = 32 << 10;
    t.options.shape.level0_compact = 4;
    t.options.shape.table_bytes = 64 << 10;
    engine_open(&t);
    set_capacity(DISK);
    while ((r = engine_try_put(&t, n, 0)) == KV_OK)
        n++;
    FAILS(r, KV_ENOSPC, "");
    return n;
}

Test(lsm_ballast, it_is_held_over_a_close_and_by_the_next_session)
{
    unsigned n = fill();
    uint64_t bytes;

    reopen_on_full_disk();
    bytes = held();
    cr_assert_geq(bytes, 64 << 10);
    cr_assert_geq(files(), KVI_LSM_BALLAST_LEAST_FILES);
    /* CURRENT does not count, nor does the byte that the close has added to each log. */
    cr_assert_eq(engine_stats(&t).disk_bytes + 48 + engine_segments(&t), kvi_sim_fs_used(t.env.fs),
                 "it counts as used");
    engine_check(&t, 0, n, 0);
    engine_end(&t);
}

Test(lsm_ballast, ballast_is_released_for_a_flush_or_if_unneeded)
{
    unsigned n = fill();

    reopen_on_full_disk();
    cr_assert_gt(held(), 0);
    engine_delete(&t, 0);
    OK(engine_flush(&t));
    for (unsigned i = 1; i < n; i++)
        engine_delete(&t, i);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    engine_put(&t, n, 0);
    engine_idle(&t);
    engine_check_none(&t, 0, n);
    engine_check(&t, n, n + 1, 0);
    engine_repair(&t);
    kvi_lsm_disk_space_measure(t.l);
    cr_assert_eq(held(), 0);
    cr_assert_eq(files(), 0);
    engine_end(&t);
}

Test(lsm_ballast, it_takes_the_space_of_tables_that_the_close_deletes)
{
    unsigned n = fill();
    uint64_t capacity, taken;

    engine_idle(&t);
    for (unsigned i = 0; i < n; i += 2)
        engine_delete(&t, i);
    OK(engine_flush(&t));
    while (!atomic_load(&t.l->obsolete_files)) {
        kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS); /* sampling finds the deleted values */
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
        (void)kvi_epoch_poll(t.l->epoch);
    }
    (void)kvi_lsm_ballast_release(t.l);
    capacity = kvi_sim_fs_used(t.env.fs);
    set_capacity(capacity);
    kvi_lsm_disk_space_measure(t.l);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    taken = capacity - kvi_sim_fs_used(t.env.fs);
    set_capacity(kvi_sim_fs_used(t.env.fs));
    engine_open(&t);
    cr_assert_gt(held(), taken, "other files have taken most of it");
    engine_end(&t);
}

/* The tables are far larger than the shape says, as those of a deep level or of a session with more
 * memory. Other files take the rest of the disk while the store is closed. */
Test(lsm_ballast, it_has_space_for_the_rewrite_of_a_large_table)
{
    const unsigned keys = 12000;
    uint64_t before;

    engine_begin(&t);
    t.options.shape.memtable_bytes = 1 << 20;
    t.options.shape.table_bytes = 512 << 10;
    t.options.shape.level0_compact = 1;
    engine_open(&t);
    engine_put_all(&t, 0, keys, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    t.options.shape.memtable_bytes = 32 << 10;
    t.options.shape.table_bytes = 8 << 10;
    engine_restart(&t);
    before = kvi_version_bytes(engine_version(&t));
    set_capacity(kvi_sim_fs_used(t.env.fs) + before - before / 16);
    kvi_lsm_disk_space_measure(t.l);
    reopen_on_full_disk();
    for (unsigned i = 0; i < keys; i += 1000)
        engine_delete_range(&t, i, i + 300);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_lt(kvi_version_bytes(engine_version(&t)), before / 5 * 4, "deletes free nothing");
    engine_end(&t);
}

Test(lsm_ballast, each_kind_of_work_retries_once_after_a_release)
{
    (void)fill();
    reopen_on_full_disk();
    cr_assert_gt(held(), 0);
    cr_assert(kvi_lsm_disk_space_make_way(t.l, KVI_LSM_FOR_FLUSH));
    cr_assert_eq(held(), 0);
    cr_assert(kvi_lsm_disk_space_make_way(t.l, KVI_LSM_FOR_LOG), "it may have failed meanwhile");
    cr_assert_not(kvi_lsm_disk_space_make_way(t.l, KVI_LSM_FOR_LOG));
    cr_assert_not(kvi_lsm_disk_space_make_way(t.l, KVI_LSM_FOR_FLUSH));
    engine_end(&t);
}

/* The work has failed at a sync. A new ballast would make it fail, and be repeated, without end. */
Test(lsm_ballast, it_is_not_made_again_before_failed_work_is_repeated)
{
    (void)fill();
    engine_idle(&t);
    cr_assert_gt(held(), 0);
    while (held() > 0)
        cr_assert(kvi_lsm_disk_space_make_way(t.l, KVI_LSM_FOR_COMPACTION));
    kvi_lsm_disk_space_measure(t.l);
    cr_assert_eq(held(), 0);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    kvi_lsm_disk_space_measure(t.l);
    cr_assert_gt(held(), 0);
    engine_end(&t);
}

Test(lsm_ballast, a_call_takes_only_what_it_needs_and_is_repeated)
{
    kvi_os_file *file;
    uint64_t before;
    unsigned count;

    (void)fill();
    reopen_on_full_disk();
    before = held();
    count = files();
    OK(t.l->dir->ops->open(t.l->dir, "other", KVI_OS_CREATE, &file));
    OK(file->ops->write(file, 0, "x", 1));
    cr_assert_eq(files(), count - 1);
    FAILS(file->ops->write(file, before, "x", 1), KV_ENOSPC, "other");
    cr_assert_eq(files(), 0);
    OK(file->ops->close(file));
    OK(t.l->dir->ops->unlink(t.l->dir, "other"));
    kvi_lsm_ballast_refill(t.l);
    cr_assert_gt(held(), before / 2);
    engine_end(&t);
}

Test(lsm_ballast, that_of_an_earlier_release_is_replaced)
{
    static const uint8_t zeros[4 * KVI_LSM_OLD_BALLAST_CHUNK];
    kvi_file_name name;
    kvi_os_dir *dir;
    kvi_os_fs *fs;

    (void)fill();
    fs = t.env.os.fs;
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    OK(fs->ops->open_dir(fs, t.options.path, false, &(bool){false}, &dir));
    OK(kvi_lsm_ballast_remove(dir));
    OK(dir->ops->close(dir));
    kvi_file_name_log_tmp(name, KVI_LSM_OLD_BALLAST_NO);
    OK(kvi_sim_fs_put_file(t.env.fs, t.options.path, name, zeros, sizeof zeros));
    set_capacity(kvi_sim_fs_used(t.env.fs));
    engine_open(&t);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_TMP), 0);
    cr_assert_geq(held(), sizeof zeros / 2);
    engine_end(&t);
}

Test(lsm_ballast, it_is_removed_with_the_store)
{
    (void)fill();
    OK(engine_close(&t));
    cr_assert_gt(files(), 0);
    OK(kvi_lsm_remove(t.env.os.fs, t.env.os.mem, t.options.path));
    cr_assert_eq(files(), 0);
    kvi_sim_env_restart(&t.env);
    set_capacity(0);
    engine_open(&t);
    engine_end(&t);
}

/* A quota shrinks the sizes like a small disk, and they grow again when it is lifted. */
Test(lsm_ballast, a_hidden_quota_is_found_and_forgotten)
{
    const kvi_sim_fs_faults quota = {.capacity = DISK, .hides_capacity = true};
    unsigned n = 0;
    int r;

    engine_begin(&t);
    t.options.shape = (kvi_lsm_sizes){0};
    engine_open(&t);
    kvi_sim_fs_set_faults(t.env.fs, &quota);
    while ((r = engine_try_put(&t, n, 0)) == KV_OK)
        n++;
    FAILS(r, KV_ENOSPC, "raise the quota");
    cr_assert(atomic_load(&t.l->room.tight));
    set_capacity(0);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    engine_put(&t, n, 0);
    cr_assert_not(atomic_load(&t.l->room.tight));
    engine_end(&t);
}

/* Returns a number that changes if any file of the ballast does; 0: there is none. */
static uint64_t birth_of_ballast(void)
{
    kvi_os_fs *fs = t.env.os.fs;
    uint64_t sum = 0;
    kvi_os_dir *dir;
    bool created;

    OK(fs->ops->open_dir(fs, t.options.path, false, &created, &dir));
    for (unsigned file = 1; file <= KVI_LSM_BALLAST_FILES; file++) {
        uint64_t birth = 0;
        kvi_file_name name;

        (void)snprintf(name, sizeof name, "ballast-%u.libkv-new", file);
        (void)dir->ops->birth(dir, name, &birth);
        sum += birth;
    }
    OK(dir->ops->close(dir));
    return sum;
}

/* With smaller memtables, the recovery has to flush some of the log. Returns true if it has needed
 * the ballast beside these free bytes. */
static bool recover_with(uint64_t free_bytes)
{
    unsigned n = fill();
    uint64_t before;
    bool released;

    OK(engine_flush(&t));
    for (unsigned i = 0; i < 400; i++)
        engine_delete(&t, i);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    before = birth_of_ballast();
    cr_assert_neq(before, 0);
    set_capacity(kvi_sim_fs_used(t.env.fs) + free_bytes);
    t.options.shape.memtable_bytes = 4 << 10;
    engine_open(&t);
    released = birth_of_ballast() != before;
    engine_check_none(&t, 0, 400);
    engine_check(&t, 400, n, 0);
    engine_end(&t);
    return released;
}

/* The bisection ends at free space in which the recovered tables fit, but not the new manifest. */
Test(lsm_ballast, it_is_released_for_a_recovery)
{
    uint64_t few = 0, enough = 32 << 10;

    cr_assert(recover_with(few) && !recover_with(enough));
    while (enough - few > 256) {
        uint64_t middle = (few + enough) / 2;

        *(recover_with(middle) ? &few : &enough) = middle;
    }
}

/* A plan or a strong get may use the reserve of a full node. The ballast is a part of it. */
Test(lsm_ballast, it_counts_for_the_reserve_that_is_lent)
{
    (void)fill();
    engine_idle(&t);
    (void)kvi_lsm_ballast_release(t.l);
    set_capacity(kvi_sim_fs_used(t.env.fs) + engine_stats(&t).disk_reserve / 32 * 31);
    kvi_lsm_disk_space_measure(t.l);
    cr_assert(kvi_lsm_disk_space_is_low(t.l) && kvi_lsm_disk_space_has_half_reserve(t.l));
    (void)kvi_lsm_ballast_release(t.l);
    set_capacity(kvi_sim_fs_used(t.env.fs) + engine_stats(&t).disk_reserve / 4);
    cr_assert_not(kvi_lsm_disk_space_has_half_reserve(t.l));
    engine_end(&t);
}
