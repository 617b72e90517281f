/* The identity mark of a store's directory: what preserves it, and what changes it. */
#include "unit/engine/lsm/fixture.h"

#define PLACE_TEST(name) Test(lsm_birth_mark, name, .init = setup, .fini = teardown)

static engine e;

static void setup(void)
{
    engine_start(&e, 4 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

static uint64_t mark_of(uint64_t known)
{
    uint64_t mark = 0;

    OK(kvi_lsm_birth_mark(e.l, known, &mark));
    return mark;
}

static void reopen(void)
{
    engine_restart(&e);
}

PLACE_TEST(is_the_same_in_every_session)
{
    uint64_t mark = mark_of(0);

    cr_assert_neq(mark, 0);
    cr_assert_eq(mark_of(mark), mark);
    reopen();
    cr_assert_eq(mark_of(mark), mark);
}

PLACE_TEST(differs_if_files_were_copied)
{
    uint64_t mark = mark_of(0);

    OK(kvi_sim_fs_put_file(e.env.fs, ENGINE_PATH, KVI_FILE_NAME_BIRTH_MARK, NULL, 0));
    cr_assert_neq(mark_of(mark), mark, "cp -r");
    OK(kvi_sim_fs_remove_file(e.env.fs, ENGINE_PATH, KVI_FILE_NAME_BIRTH_MARK));
    cr_assert_neq(mark_of(mark), mark, "only the files that a store must have");
}

/* If the mark were lost, the next session would take the directory for a copy. */
static void expect_durable(uint64_t mark)
{
    uint64_t left = 0;
    kvi_os_dir *dir;
    kvi_sim_fs *disk;
    bool created;

    OK(kvi_sim_fs_crash_copy(e.env.fs, KVI_SIM_DROP, 1, &disk));
    OK(kvi_sim_fs_os(disk)->ops->open_dir(kvi_sim_fs_os(disk), ENGINE_PATH, false, &created, &dir));
    cr_assert_eq(dir->ops->birth(dir, KVI_FILE_NAME_BIRTH_MARK, &left), KV_OK, "the file is lost");
    cr_assert_eq(left, mark);
    OK(dir->ops->close(dir));
    kvi_sim_fs_free(disk);
}

PLACE_TEST(outlives_power_once_it_is_known)
{
    kvi_os_file *file;

    expect_durable(mark_of(0));
    OK(kvi_sim_fs_remove_file(e.env.fs, ENGINE_PATH, KVI_FILE_NAME_BIRTH_MARK));
    OK(e.l->dir->ops->open(e.l->dir, KVI_FILE_NAME_BIRTH_MARK, KVI_OS_CREATE, &file));
    OK(file->ops->close(file)); /* as if the process had ended before the sync */
    expect_durable(mark_of(0));
}

PLACE_TEST(outlives_power_whatever_call_has_failed_before)
{
    for (uint64_t n = 0; n < 40; n++) { /* several times each: a failed sync is random */
        (void)e.l->dir->ops->unlink(e.l->dir, KVI_FILE_NAME_BIRTH_MARK);
        engine_fail(&e, KVI_SIM_CALL_ANY, n % 5, KV_EIO);
        (void)!kvi_lsm_birth_mark(e.l, 0, &(uint64_t){0});
        engine_repair(&e);
        expect_durable(mark_of(0));
    }
}

PLACE_TEST(is_unknown_on_a_full_disk)
{
    kvi_sim_fs_faults full = {.error_ppm = {[KVI_SIM_CALL_CREATE] = 1000000}, .error = KV_ENOSPC};

    kvi_sim_fs_set_faults(e.env.fs, &full);
    cr_assert_eq(mark_of(0), 0);
    full.error = KV_EIO;
    kvi_sim_fs_set_faults(e.env.fs, &full);
    cr_assert_eq(kvi_lsm_birth_mark(e.l, 0, &(uint64_t){0}), KV_EIO);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    cr_assert_neq(mark_of(0), 0);
}
