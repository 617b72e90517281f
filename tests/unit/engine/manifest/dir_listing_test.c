/*
 * Listing a directory: files by kind, in order.
 */
#include "engine/manifest/dir_listing.h"
#include "unit/engine/lsm/fixture.h"

static const char *const names[] = {
    "LOCK",       "CURRENT",    "CURRENT.tmp", "000012.log.tmp", "MANIFEST-000003",
    "000009.log", "000010.log", "1000000.log", "000002.sst",     "000011.sst",
};
#define NAMES (sizeof names / sizeof names[0])

/* Creates the files in another order, with foreign files between them. */
static void fill(engine *t)
{
    engine_begin(t);
    for (size_t i = 0; i < NAMES; i++)
        OK(kvi_sim_fs_put_file(t->env.fs, ENGINE_PATH, names[i * 7 % NAMES], "x", 1));
    OK(kvi_sim_fs_put_file(t->env.fs, ENGINE_PATH, "9999999.txt", "x", 1));
    OK(kvi_sim_fs_put_file(t->env.fs, ENGINE_PATH, "notes", "x", 1));
}

Test(dir_listing, is_by_kind_and_number)
{
    kvi_dir_listing l;
    kvi_os_dir *dir;
    bool created;
    engine t;

    fill(&t);
    OK(t.env.os.fs->ops->open_dir(t.env.os.fs, ENGINE_PATH, false, &created, &dir));
    OK(kvi_dir_listing_read(&l, engine_mem(), dir));
    cr_assert_eq(l.count, NAMES);
    cr_assert_eq(l.highest, 1000000);
    for (size_t i = 0; i < NAMES; i++) {
        kvi_file_name name;

        kvi_dir_entry_name(&l.files[i], name);
        cr_assert_str_eq(name, names[i]);
        cr_assert(i == 0 || kvi_dir_entry_cmp(&l.files[i - 1], &l.files[i]) < 0);
    }
    kvi_dir_listing_free(&l);
    OK(dir->ops->close(dir));
    engine_end(&t);
}

Test(dir_listing, fails_as_the_directory_does)
{
    kvi_dir_listing l;
    kvi_os_dir *dir;
    bool created;
    engine t;

    fill(&t);
    OK(t.env.os.fs->ops->open_dir(t.env.os.fs, ENGINE_PATH, false, &created, &dir));
    engine_fail(&t, KVI_SIM_CALL_LIST, 0, KV_EIO);
    cr_assert_eq(kvi_dir_listing_read(&l, engine_mem(), dir), KV_EIO);
    OK(dir->ops->close(dir));
    engine_end(&t);
}
