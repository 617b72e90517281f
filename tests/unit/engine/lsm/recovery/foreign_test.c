/*
 * Directories and files of other engines are recognized by their names, refused, and left
 * unchanged.
 */
#include "unit/engine/lsm/fixture.h"

static engine e;

static void setup(void)
{
    engine_start(&e, 4 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

#define FOREIGN_TEST(name) Test(lsm_foreign, name, .init = setup, .fini = teardown)

static void make_dir(const char *path)
{
    kvi_os_fs *fs = kvi_sim_fs_os(e.env.fs);
    kvi_os_dir *dir;
    bool made;

    OK(fs->ops->open_dir(fs, path, true, &made, &dir));
    OK(dir->ops->close(dir));
}

/** Opens a store at path. If that fails, the disk must be unchanged. */
static int open_at(const char *path, bool may_create, bool read_only)
{
    const kvi_lsm_options o = {
        .env = &e.env.os,
        .budget = &e.budget,
        .path = path,
        .may_create = may_create,
        .read_only = read_only,
        .log = !read_only,
        .shape = kvt_small_sizes,
    };
    uint64_t before, after;
    bool created;
    kvi_lsm *l;
    int r;

    OK(kvi_sim_fs_hash(e.env.fs, &before));
    r = kvi_lsm_open(&o, &l, &created);
    if (r == KV_OK) {
        OK(kvi_lsm_close(l));
        return r;
    }
    OK(kvi_sim_fs_hash(e.env.fs, &after));
    cr_assert_eq(before, after, "the disk has changed");
    return r;
}

static void expect_refused(const char *path, int code, const char *detail)
{
    for (unsigned how = 0; how < 3; how++) {
        cr_assert_eq(open_at(path, how == 0, how == 2), code, "%s", kvi_error_detail());
        cr_assert(strstr(kvi_error_detail(), detail), "%s", kvi_error_detail());
    }
}

FOREIGN_TEST(a_directory_is_refused_by_the_engine_that_has_it)
{
    static const struct {
        const char *name, *text, *engine;
    } files[] = {
        {"CURRENT", "MANIFEST-000004\n", "data of LevelDB or RocksDB, not a libkv store"},
        {"000005.ldb", "", "LevelDB"},
        {"OPTIONS-000007", "", "RocksDB"},
        {"data.mdb", "", "LMDB"},
        {"log.0000000001", "", "Berkeley DB"},
        {"WiredTiger", "", "WiredTiger"},
        {"1386180142.bitcask.data", "", "Bitcask"},
    };

    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        char path[16];

        (void)snprintf(path, sizeof path, "of-%zu", i);
        make_dir(path);
        OK(kvi_sim_fs_put_file(e.env.fs, path, files[i].name, files[i].text,
                               strlen(files[i].text)));
        expect_refused(path, KV_EFORMAT, files[i].engine);
    }
}

FOREIGN_TEST(a_file_is_named_but_a_store_can_live_beside_it)
{
    static const uint8_t berkeley[24] = {[12] = 0x62, [13] = 0x31, [14] = 0x05};

    make_dir("data");
    OK(kvi_sim_fs_put_file(e.env.fs, "data", "accounts.db", berkeley, sizeof berkeley));
    cr_assert_eq(open_at("data", false, false), KV_EFORMAT);
    cr_assert(strstr(kvi_error_detail(), "Berkeley DB"), "%s", kvi_error_detail());
    OK(open_at("data", true, false));
    OK(open_at("data", false, false));
}

/** Files of other engines beside a store do not make the store foreign. */
FOREIGN_TEST(a_damaged_store_is_no_foreign_one)
{
    OK(open_at("mine", true, false));
    OK(kvi_sim_fs_put_file(e.env.fs, "mine", "data.mdb", "", 0));
    OK(open_at("mine", true, false));
    OK(kvi_sim_fs_truncate(e.env.fs, "mine", KVI_FILE_NAME_CURRENT, 9));
    expect_refused("mine", KV_ECORRUPT, KVI_FILE_NAME_CURRENT);
}
