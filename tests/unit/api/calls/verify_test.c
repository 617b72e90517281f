/* kv_verify(): its arguments and its report, for all kinds of stores, in use and damaged. */
#include <pthread.h>
#include <stdatomic.h>

#include "engine/manifest/file_names.h"
#include "support/loglines.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/one_store.h"

static kv_verify_report r;

static void begin(void)
{
    begin_small();
    r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
}

static void fill(kv *db, uint32_t count)
{
    static const char value[100] = "value";

    for (uint32_t i = 0; i < count; i++) {
        char key[24];

        snprintf(key, sizeof key, "key-%06u", (unsigned)i);
        OK(kv_put(db, key, strlen(key), value, sizeof value, NULL, NULL));
    }
}

Test(api_verify, wrong_arguments_are_named, .init = begin, .fini = end)
{
    FAILS(kv_verify(NULL, &r), KV_EINVAL, "the handle is NULL");
    FAILS(kv_verify(t.db, NULL), KV_EINVAL, "report is NULL");
    r.size = 9;
    FAILS(kv_verify(t.db, &r), KV_EINVAL, "kv_verify_report.size is 9");
    r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
    r.flags = 1;
    FAILS(kv_verify(t.db, &r), KV_EINVAL, "kv_verify_report.flags has 0x1");
}

Test(api_verify, a_report_replaces_the_one_before, .init = begin, .fini = end)
{
    kv *space;

    fill(t.db, 3000);
    OK(kv_flush(t.db));
    r.problems = r.entries = r.tables = 77;
    OK(kv_verify(t.db, &r));
    cr_assert_eq(r.size, sizeof r);
    cr_assert_eq(r.problems, 0);
    cr_assert_gt(r.tables, 0);
    cr_assert(r.entries >= 3000 && r.bytes > 3000 * 10 && r.blocks > 3);
    /* Verifies the whole store, whichever handle is passed. */
    OK(kv_space(t.db, "other", NULL, &space));
    OK(kv_verify(space, &r));
    cr_assert_geq(r.entries, 3000);
    OK(kv_close(space));
}

/* --- damage ------------------------------------------------------------------------------- */

static char table[64];
static unsigned reported;
static kvt_logline line;

static void find_table(void *user, const char *name)
{
    uint64_t number;

    (void)user;
    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE)
        memcpy(table, name, strlen(name) + 1);
}

static void on_log(void *user, int level, const char *message)
{
    (void)user;
    if (level == KV_LOG_ERROR && kvt_logline_parse(message, &line))
        reported++;
}

Test(api_verify, damage_is_reported, .init = begin, .fini = end)
{
    static const uint8_t junk[4] = {1, 2, 3, 4};

    OK(kv_close(t.db));
    kvi_sim_env_restart(&t.env);
    t.env.os.log = on_log;
    OK(kvi_api_open("store", NULL, &t.env.os, &kvt_small_sizes, &t.db));
    fill(t.db, 3000);
    OK(kv_flush(t.db));
    table[0] = '\0';
    reported = 0;
    OK(kvi_sim_fs_each_file(t.env.fs, "store", find_table, NULL));
    OK(kvi_sim_fs_patch(t.env.fs, "store", table, 100, junk, sizeof junk));
    FAILS(kv_verify(t.db, &r), KV_ECORRUPT, table);
    cr_assert(r.problems == 1 && r.damaged_tables == 1 && r.tables > 0);
    cr_assert_eq(reported, 1);
    cr_assert_str_eq(line.event, "table-damaged");
    cr_assert_str_eq(kvt_logline_value(&line, "file"), table);
    cr_assert_not_null(strstr(kvt_logline_value(&line, "error"), "checksum"));
}

/* --- stores of other kinds ---------------------------------------------------------------- */

static kv *db;
static _Atomic bool stop;

static void *write_on(void *arg)
{
    (void)arg;
    do {
        fill(db, 4000);
        OK(kv_flush(db));
    } while (!atomic_load(&stop));
    return NULL;
}

static void check_in_use(const kv_options *o, const char *path)
{
    pthread_t writer;

    OK(kv_open(path, o, &db));
    atomic_store(&stop, false);
    cr_assert_eq(pthread_create(&writer, NULL, write_on, NULL), 0);
    for (unsigned i = 0; i < 20; i++) {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;

        OK(kv_verify(db, &report));
        cr_assert_eq(report.problems, 0);
    }
    atomic_store(&stop, true);
    cr_assert_eq(pthread_join(writer, NULL), 0);
    r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
    OK(kv_verify(db, &r));
    cr_assert_geq(r.entries, 4000);
    OK(kv_close(db));
}

static void check_on_disk(uint8_t layout)
{
    kv_options o = KV_OPTIONS_INIT;
    char dir[200], path[256];

    o.memory = 4 << 20;
    o.layout = layout;
    o.durability = KV_OS;
    kvt_tmpdir(dir, sizeof dir);
    snprintf(path, sizeof path, "%s/store", dir);
    check_in_use(&o, path);
    kvt_rmtree(dir);
}

Test(api_verify, an_ordered_store_in_use_is_good, TAGS(clock))
{
    check_on_disk(KV_ORDERED);
}

Test(api_verify, a_placed_store_in_use_is_good, TAGS(clock))
{
    check_on_disk(KV_PLACED);
}

Test(api_verify, a_store_in_memory_in_use_is_good, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;

    o.memory = 16 << 20;
    check_in_use(&o, NULL);
}

Test(api_verify, a_stepped_store_is_good)
{
    static const uint8_t layouts[] = {KV_ORDERED, KV_PLACED};

    for (size_t i = 0; i < sizeof layouts; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.memory = 16 << 20;
        o.mode = KV_STEPPED;
        o.layout = layouts[i];
        r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
        OK(kv_open(NULL, &o, &db));
        fill(db, 2000);
        OK(kv_flush(db));
        OK(kv_verify(db, &r));
        cr_assert_geq(r.entries, 2000);
        OK(kv_close(db));
    }
}
