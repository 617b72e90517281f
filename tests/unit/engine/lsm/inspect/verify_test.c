/*
 * Verification of a whole store: an intact store passes during any background work, and damage is
 * found.
 */
#include "unit/engine/lsm/fixture.h"

static engine e;
static kv_verify_report r;

static void setup(void)
{
    engine_start(&e, 4 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

#define VERIFY_TEST(name) Test(lsm_verify, name, .init = setup, .fini = teardown)

static void fill(uint32_t count, uint32_t salt)
{
    for (uint32_t i = 0; i < count; i++) {
        char key[24], value[120];

        snprintf(key, sizeof key, "key-%06u", (unsigned)(i * 7919 % count));
        snprintf(value, sizeof value, "%0100u", (unsigned)(i + salt));
        OK(engine_put_pair(&e, text(key), text(value)));
    }
}

/* Makes tables in several levels. */
static void fill_levels(void)
{
    for (uint32_t round = 0; round < 4; round++) {
        fill(2000, round);
        OK(engine_flush(&e));
        engine_idle(&e);
    }
}

static int verify(void)
{
    r = (kv_verify_report)KV_VERIFY_REPORT_INIT;
    return kvi_lsm_verify(e.l, &r);
}

static void expect_good(void)
{
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t files = 0, bytes = 0;

    OK(verify());
    kvi_lsm_stats(e.l, &s);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        files += s.table_files[level];
        bytes += s.table_bytes[level];
    }
    cr_assert_eq(r.tables, files);
    cr_assert_eq(r.bytes, bytes);
    cr_assert(r.problems == 0 && r.damaged_tables == 0);
}

static void expect_bad(uint64_t problems, uint64_t tables, const char *what)
{
    cr_assert_eq(verify(), KV_ECORRUPT);
    cr_assert_eq(r.problems, problems, "%llu problems: %s", (unsigned long long)r.problems,
                 kvi_error_detail());
    cr_assert_eq(r.damaged_tables, tables);
    cr_assert_not_null(strstr(kvi_error_detail(), what), "%s", kvi_error_detail());
}

/* Returns name and size of table number i of the deepest level. */
static void deepest(uint32_t i, kvi_file_name name, uint64_t *size)
{
    kvi_version *v = kvi_lsm_version_current(e.l);
    uint32_t level = KVI_LSM_LEVELS - 1;

    while (level > 0 && v->level[level].count == 0)
        level--;
    cr_assert_gt(v->level[level].count, i);
    kvi_file_name_table(name, v->level[level].files[i]->number);
    *size = v->level[level].files[i]->size;
    kvi_version_unref(v);
}

static void flip(const char *name, uint64_t at)
{
    kvi_buf bytes;

    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(e.env.fs, ENGINE_PATH, name, &bytes));
    cr_assert_lt(at, bytes.len);
    bytes.data[at] ^= 0x20;
    OK(kvi_sim_fs_patch(e.env.fs, ENGINE_PATH, name, at, bytes.data + at, 1));
    kvi_buf_deinit(&bytes);
}

VERIFY_TEST(an_empty_store_is_good)
{
    expect_good();
    cr_assert(r.tables == 0 && r.entries == 0);
}

VERIFY_TEST(a_good_store_is_good)
{
    fill_levels();
    expect_good();
    cr_assert_gt(r.tables, 3);
    cr_assert_geq(r.entries, 2000);
    cr_assert_gt(r.blocks, 50);
    fill(500, 9); /* in the memtable and the log */
    expect_good();
    engine_restart(&e);
    expect_good();
}

/* Neither a cached block nor an open table may hide damage to the file. */
VERIFY_TEST(damage_is_found_despite_caches)
{
    kvi_file_name name;
    uint64_t size, tables;

    fill_levels();
    cr_assert(engine_has(&e, text("key-000000"), KVI_LSM_SEQ_LATEST, NULL) == false);
    expect_good();
    tables = r.tables;
    deepest(0, name, &size);
    flip(name, 10);
    expect_bad(1, 1, name);
    cr_assert_eq(r.tables, tables);
    flip(name, size - 70);
    flip(name, size - 2000);
    cr_assert_eq(verify(), KV_ECORRUPT);
    cr_assert_geq(r.problems, 2);
    cr_assert_eq(r.damaged_tables, 1);
    deepest(1, name, &size);
    flip(name, 10);
    cr_assert_eq(verify(), KV_ECORRUPT);
    cr_assert_eq(r.damaged_tables, 2);
    cr_assert_not_null(strstr(kvi_error_detail(), "the first of "));
}

VERIFY_TEST(a_missing_table_is_found)
{
    kvi_file_name name;
    uint64_t size;

    fill_levels();
    deepest(0, name, &size);
    OK(kvi_sim_fs_remove_file(e.env.fs, ENGINE_PATH, name));
    expect_bad(1, 1, "is missing");
}

/* One table has the name of another. Each checksum includes the file number, so this is found. */
VERIFY_TEST(a_table_in_the_place_of_another_is_found)
{
    kvi_file_name first, second;
    uint64_t size;
    kvi_buf bytes;

    fill_levels();
    deepest(0, first, &size);
    deepest(1, second, &size);
    kvi_buf_init(&bytes, engine_mem());
    OK(kvi_sim_fs_file_bytes(e.env.fs, ENGINE_PATH, first, &bytes));
    OK(kvi_sim_fs_put_file(e.env.fs, ENGINE_PATH, second, bytes.data, bytes.len));
    kvi_buf_deinit(&bytes);
    expect_bad(1, 1, second);
}

static void find_manifest(void *user, const char *name)
{
    uint64_t number;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_MANIFEST)
        memcpy(user, name, strlen(name) + 1);
}

VERIFY_TEST(a_damaged_manifest_is_found)
{
    kvi_file_name name = "";

    fill_levels();
    OK(kvi_sim_fs_each_file(e.env.fs, ENGINE_PATH, find_manifest, name));
    flip(name, KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_RECORD_HEADER + 2);
    expect_bad(1, 0, "MANIFEST");
    flip(name, KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_RECORD_HEADER + 2);
    expect_good();
    flip("CURRENT", 20);
    expect_bad(1, 0, "CURRENT");
    flip("CURRENT", 20);
    expect_good();
}

static void verify_in_between(void)
{
    OK(verify());
}

/* A referenced version keeps its tables during any compaction. Here verification runs while a write
 * is reserved and not yet readable. */
VERIFY_TEST(runs_beside_writers)
{
    fill_levels();
    e.while_writing = verify_in_between;
    OK(engine_put_pair(&e, text("a"), text("b")));
    cr_assert_null(e.while_writing);
    cr_assert_gt(r.tables, 0);
    cr_assert(engine_has(&e, text("a"), KVI_LSM_SEQ_LATEST, "b"));
    for (uint32_t i = 0; i < 40; i++) { /* at any state of the background tasks */
        fill(100, i);
        OK(verify());
        (void)e.env.exec.base.ops->help(&e.env.exec.base);
    }
    engine_idle(&e);
    expect_good();
}

static const struct kvi_os_dir_ops *real_dir_ops;
static struct kvi_os_dir_ops flushing_ops;
static unsigned flushes_left;
static bool is_flushing;

/* Flushes between the read of CURRENT and that of the manifest, as other threads do during a slow
 * read. That would deadlock if the verification held the manifest's lock. */
static int open_after_flush(kvi_os_dir *d, const char *name, enum kvi_os_open how,
                            kvi_os_file **out)
{
    uint64_t number;

    if (how == KVI_OS_READ && kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_MANIFEST &&
        flushes_left > 0 && !is_flushing) {
        is_flushing = true;
        fill(100, flushes_left--);
        OK(engine_flush(&e));
        engine_idle(&e);
        is_flushing = false;
    }
    return real_dir_ops->open(d, name, how, out);
}

VERIFY_TEST(flushes_go_on_while_the_manifest_is_read)
{
    uint64_t manifest;
    kvi_file_name name;

    fill_levels();
    real_dir_ops = e.l->dir->ops;
    flushing_ops = *real_dir_ops;
    flushing_ops.open = open_after_flush;
    e.l->dir->ops = &flushing_ops;
    manifest = engine_manifest(&e);
    for (unsigned i = 0; engine_manifest(&e) == manifest; i++) { /* appends, and then a roll */
        cr_assert_lt(i, 1000);
        flushes_left = 1;
        OK(verify());
        cr_assert_eq(flushes_left, 0);
    }
    e.l->shape.manifest_bytes = UINT32_MAX; /* a roll would repair the damage */
    kvi_file_name_manifest(name, engine_manifest(&e));
    flip(name, KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_RECORD_HEADER + 2);
    flushes_left = 3;
    expect_bad(1, 0, "MANIFEST");
    e.l->dir->ops = real_dir_ops;
}

VERIFY_TEST(read_error_is_a_problem)
{
    kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_READ, .fail_with = KV_EIO};
    uint64_t tables;

    fill_levels();
    expect_good();
    tables = r.tables;
    for (uint64_t i = 0; i < 30; i++) {
        faults.fail_at = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_READ] + i;
        kvi_sim_fs_set_faults(e.env.fs, &faults);
        /* If a read of many blocks fails once, the blocks are read again one by one. */
        cr_assert(verify() == KV_OK || r.problems == 1);
        cr_assert_eq(r.tables, tables);
        kvi_sim_fs_set_faults(e.env.fs, NULL);
    }
    faults.fail_at = 0;
    faults.from_then_on = true;
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    expect_bad(tables + 1, tables, "");
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    expect_good();
}

VERIFY_TEST(lack_of_memory_or_descriptors_is_no_damage)
{
    kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_OPEN, .fail_with = KV_EMFILE};
    kv_verify_report untouched = KV_VERIFY_REPORT_INIT;
    size_t n = 0;
    int err;

    fill_levels();
    do {
        kvi_sim_alloc_reset(&e.env.alloc, n, false);
        err = verify();
        cr_assert(err == KV_OK || err == KV_ENOMEM, "%s", kvi_error_detail());
        cr_assert(err == KV_OK || memcmp(&r, &untouched, sizeof r) == 0);
        n += n < 40 ? 1 : 17;
    } while (err);
    kvi_sim_alloc_reset(&e.env.alloc, KVI_SIM_ALLOC_NEVER, false);
    cr_assert_gt(n, 40);
    faults.from_then_on = true;
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    cr_assert_eq(verify(), KV_EMFILE);
    cr_assert(memcmp(&r, &untouched, sizeof r) == 0);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    expect_good();
}

/* One file descriptor is missing, at each place in turn. */
VERIFY_TEST(gives_up_tables_for_the_descriptors_that_it_needs)
{
    uint64_t failed = 1;

    fill_levels();
    for (uint64_t n = 0; failed > 0; n++) {
        kvi_sim_fs_faults faults = {
            .fail_call = KVI_SIM_CALL_OPEN, .fail_at = n, .fail_with = KV_EMFILE};

        engine_open_tables(&e);
        kvi_sim_fs_reset_counts(e.env.fs);
        kvi_sim_fs_set_faults(e.env.fs, &faults);
        expect_good();
        failed = kvi_sim_fs_get_counts(e.env.fs)->failed;
        kvi_sim_fs_set_faults(e.env.fs, NULL);
        cr_assert(failed == 1 || n > 3);
    }
}
