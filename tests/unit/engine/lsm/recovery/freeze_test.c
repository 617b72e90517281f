/*
 * The errors and the limits of KV_FROZEN. The model test judges the contents of views.
 */
#include "api/store.h"
#include "engine/lsm/recovery/freeze.h"
#include "support/reader_fs.h"
#include "system/base/bytes.h"
#include "unit/api/fixture.h"

static kvt_store t;
static kvt_reader_fs fs;
static unsigned upsets; /* that are left */
static kv *view;

static void replace_table(void)
{
    kvt_put(t.db, "key", "value");
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
}

static void begin(void)
{
    kvt_machine_start(&t);
    OK(kvi_api_open("store", NULL, &t.env.os, NULL, &t.db));
    replace_table();
    replace_table(); /* now it is newer than the table of the store's own records */
    kvt_reader_fs_init(&fs, "store", t.env.os.fs, t.env.os.fs);
    view = NULL;
}

static void end(void)
{
    OK(kv_close(view));
    OK(kv_close(t.db));
    kvi_sim_env_deinit(&t.env);
}

#define TEST(name) Test(lsm_freeze, name, .init = begin, .fini = end)

static int open_view(const char *path, uint32_t flags)
{
    kv_options o = KV_OPTIONS_INIT;
    kvi_os_env os = t.env.os;

    os.fs = &fs.base;
    o.flags = KV_FROZEN | flags;
    return kvi_api_open(path, &o, &os, NULL, &view);
}

static void replace_each_table(kvt_reader_fs *unused, const char *name)
{
    (void)unused;
    if (upsets > 0 && strstr(name, ".sst")) {
        upsets--;
        replace_table();
    }
}

TEST(writer_that_wins_each_race_makes_the_store_busy)
{
    fs.before = replace_each_table;
    upsets = KVI_LSM_FREEZE_ATTEMPTS_MAX;
    FAILS(open_view("store", 0), KV_EBUSY, "20 attempts");
    upsets = KVI_LSM_FREEZE_ATTEMPTS_MAX - 1;
    OK(open_view("store", 0));
    cr_assert(kvt_has(view, "key", "value"));
}

static kvi_file_name log_name;

static void set_log_number(uint64_t number)
{
    uint8_t bytes[8];

    kvi_put_u64(bytes, number);
    OK(kvi_sim_fs_patch(t.env.fs, "store", log_name, KVI_JOURNAL_AT_NUMBER, bytes, sizeof bytes));
}

static uint64_t newest_log(void)
{
    return kvi_lsm_segment_newest(t.db->store->lsm)->journal.file_no;
}

/** Writes until the log goes on in a segment that the manifest does not name. */
static void switch_log(void)
{
    for (uint64_t first = newest_log(); newest_log() == first;)
        kvt_put(t.db, "key", "value");
}

static void begin_log(kvt_reader_fs *unused, const char *name)
{
    (void)unused;
    if (strcmp(name, log_name) == 0 && upsets-- == 1) {
        set_log_number(newest_log());
        kvt_put(t.db, "later", "value");
    }
}

/* A reused log gets its name before its header. The model test too seldom pauses a reader just
 * then. */
TEST(log_that_gets_its_header_during_the_copy_is_no_damage)
{
    switch_log();
    kvi_file_name_log(log_name, newest_log());
    set_log_number(1);
    fs.before = begin_log;
    upsets = 4; /* after stat, open, and the read of the header */
    OK(open_view("store", 0));
    cr_assert(kvt_has(view, "key", "value") && kvt_has(t.db, "later", "value"));
}

static void lose_table(kvt_reader_fs *unused, const char *name)
{
    (void)unused;
    if (strstr(name, ".sst") && upsets-- == 1)
        OK(kvi_sim_fs_remove_file(t.env.fs, "store", name));
}

TEST(table_that_stays_missing_is_damage)
{
    fs.before = lose_table;
    upsets = 1;
    FAILS(open_view("store", 0), KV_ECORRUPT, ".sst is missing");
}

static void use_up_descriptors(kvt_reader_fs *unused, const char *name)
{
    (void)unused;
    kvi_sim_fs_set_faults(t.env.fs, &(kvi_sim_fs_faults){.files_max = !!strstr(name, ".sst")});
}

TEST(lack_of_descriptors_is_explained)
{
    fs.before = use_up_descriptors;
    FAILS(open_view("store", 0), KV_EMFILE, "ulimit -n");
}

TEST(flag_neither_creates_nor_repairs)
{
    FAILS(open_view("none", 0), KV_ENOENT, "none");
    FAILS(open_view(NULL, 0), KV_EINVAL, "KV_FROZEN");
    FAILS(open_view("store", KV_SALVAGE), KV_EINVAL, "KV_SALVAGE");
    FAILS(open_view("store", KV_MUST_CREATE), KV_EINVAL, "KV_MUST_CREATE");
}
