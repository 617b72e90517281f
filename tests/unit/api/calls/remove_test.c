/*
 * kv_remove() on the real file system, and its engine part on a disk that fails.
 */
#include <sys/stat.h>
#include <unistd.h>

#include "engine/lsm/lsm.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

static char top[200], store[256];

static void begin(void)
{
    kvt_tmpdir(top, sizeof top);
    (void)snprintf(store, sizeof store, "%s/store", top);
}

static void end(void)
{
    kvt_rmtree(top);
}

#define DISK_TEST(name) Test(api_remove, name, .init = begin, .fini = end)

static kv *filled(uint8_t layout)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.layout = layout;
    o.mode = KV_STEPPED;
    OK(kv_open(store, &o, &db));
    kvt_put(db, "in a table", "v");
    OK(kv_flush(db));
    kvt_put(db, "in the log", "v");
    return db;
}

static const char *path_of(const char *name)
{
    static char path[300];

    (void)snprintf(path, sizeof path, "%s/%s", store, name);
    return path;
}

static void write_file(const char *name, const char *text)
{
    FILE *f = fopen(path_of(name), "w");

    cr_assert(f && fputs(text, f) >= 0 && fclose(f) == 0);
}

static bool exists(const char *name)
{
    return access(path_of(name), F_OK) == 0;
}

DISK_TEST(a_closed_store_goes_with_its_directory)
{
    for (uint8_t layout = KV_ORDERED; layout <= KV_PLACED; layout++) {
        kv *db = filled(layout);

        cr_assert_eq(kv_remove(store), KV_EOPEN);
        OK(kv_close(db));
        OK(kv_remove(store));
        cr_assert_not(exists("."));
        cr_assert_eq(kv_remove(store), KV_ENOENT);
    }
    cr_assert_eq(kv_remove(NULL), KV_EINVAL);
}

DISK_TEST(a_damaged_store_goes_but_other_files_stay)
{
    OK(kv_close(filled(KV_ORDERED)));
    write_file("CURRENT", "");
    write_file("notes", "mine");
    OK(kv_remove(store));
    cr_assert(unlink(path_of("notes")) == 0 && rmdir(store) == 0);
}

DISK_TEST(files_of_other_programs_are_left_whatever_their_names)
{
    cr_assert(mkdir(store, 0700) == 0);
    write_file("000001.log", "of a web server");
    cr_assert_eq(kv_remove(store), KV_ENOENT);
    cr_assert(exists("000001.log") && !exists("LOCK"));
    write_file("LOCK", "");
    write_file("CURRENT", "MANIFEST-000002\n");
    cr_assert_eq(kv_remove(store), KV_EFORMAT);
    cr_assert(exists("000001.log") && exists("CURRENT"));
    cr_assert_eq(kv_remove(path_of("LOCK")), KV_ENOTDIR);
}

Test(api_remove, a_removal_that_fails_leaves_all_data_or_none_and_can_be_repeated)
{
    kv_options existing = KV_OPTIONS_INIT;
    int err = KV_EIO;

    existing.flags = KV_MUST_EXIST;
    for (uint64_t at = 0; err; at++) {
        kvi_sim_fs_faults faults = {
            .fail_call = KVI_SIM_CALL_UNLINK, .fail_at = at, .fail_with = KV_EIO};
        kvt_store t;
        int again;

        kvt_store_start(&t, NULL);
        kvt_put(t.db, "old", "v");
        OK(kv_flush(t.db));
        kvt_put(t.db, "new", "v");
        OK(kv_close(t.db));
        t.db = NULL;
        kvi_sim_env_restart(&t.env);
        kvi_sim_fs_reset_counts(t.env.fs);
        kvi_sim_fs_set_faults(t.env.fs, &faults);
        err = kvi_lsm_remove(t.env.os.fs, &t.real, "store");
        cr_assert(err == KV_EIO || (err == KV_OK && at > 4));
        if (kvi_api_open("store", &existing, &t.env.os, NULL, &t.db) == KV_OK)
            cr_assert(at == 0 && kvt_has(t.db, "old", "v") && kvt_has(t.db, "new", "v"));
        OK(kv_close(t.db));
        kvi_sim_env_restart(&t.env);
        kvi_sim_fs_set_faults(t.env.fs, NULL);
        again = kvi_lsm_remove(t.env.os.fs, &t.real, "store");
        cr_assert(again == KV_OK || again == KV_ENOENT);
        OK(kvi_api_open("store", NULL, &t.env.os, NULL, &t.db));
        cr_assert(kvt_has(t.db, "old", NULL) && kvt_has(t.db, "new", NULL));
        kvt_store_end(&t);
    }
}
