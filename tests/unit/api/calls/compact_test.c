/*
 * kv_compact(): what it frees and what it keeps. The model test and the tests of failing calls have
 * it among their operations.
 */
#include "support/rng.h"
#include "unit/api/one_store.h"

#define COMPACT_TEST(name) Test(api_compact, name, .init = begin, .fini = end)

#define FILES 100u
#define LARGE 4000u
#define TAGS  10u

static kvt_rng rng;

static void open_with(const kv_options *o)
{
    kvt_rng_init(&rng, 1);
    kvt_machine_start(&t);
    OK(kvi_api_open("store", o, &t.env.os, &kvt_small_sizes, &t.db));
}

static void begin(void)
{
    open_with(NULL);
}

static kv_slice key_of(unsigned file, unsigned part)
{
    static char key[16];

    return (kv_slice){key, (size_t)snprintf(key, sizeof key, "%03u/%02u", file, part)};
}

static void put_part(kv *db, unsigned file, unsigned part)
{
    kv_slice key = key_of(file, part);
    uint8_t value[LARGE];
    size_t len = part == 0 ? sizeof value : 1;

    for (size_t i = 0; i < len; i++)
        value[i] = (uint8_t)kvt_rng_next(&rng);
    OK(kv_put(db, key.data, key.len, value, len, NULL, NULL));
}

/* Each file has one large value among small ones. */
static void put_files(kv *db)
{
    for (unsigned i = 0; i < FILES * TAGS; i++)
        put_part(db, i / TAGS, i % TAGS);
    OK(kv_flush(db));
}

static void delete_contents(kv *db)
{
    for (unsigned file = 0; file < FILES; file++) {
        kv_slice key = key_of(file, 0);

        OK(kv_delete(db, key.data, key.len, NULL, NULL));
    }
}

/* Returns the size of the tables, in large values. */
static uint64_t stored(void)
{
    kv_statistics s = kvt_stats(t.db);
    uint64_t bytes = 0;

    for (unsigned level = 0; level < KV_LEVELS; level++)
        bytes += s.table_bytes[level];
    return bytes / LARGE;
}

static int get_part(unsigned file, unsigned part, const kv_op *op)
{
    kv_slice key = key_of(file, part);

    return kv_get(t.db, key.data, key.len, op, NULL);
}

COMPACT_TEST(the_files_of_large_values_are_gone_when_it_returns)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    uint64_t before;

    put_files(t.db);
    delete_contents(t.db);
    before = kvt_stats(t.db).disk_bytes;
    OK(kv_compact(t.db, NULL, NULL, NULL, &report));
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
    cr_assert_lt(kvt_stats(t.db).disk_bytes, before - FILES * LARGE * 3 / 4);
    cr_assert(report.bytes_left == 0 && report.bytes_written < report.bytes_read);
    for (unsigned i = 0; i < FILES * TAGS; i++)
        cr_assert_eq(get_part(i / TAGS, i % TAGS, NULL), i % TAGS ? KV_OK : KV_ENOTFOUND);
}

COMPACT_TEST(values_of_a_snapshot_stay_until_it_ends)
{
    kv_op op = KV_OP_INIT;

    put_files(t.db);
    OK(kv_snapshot(t.db, &op.snapshot));
    delete_contents(t.db);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    for (unsigned file = 0; file < FILES; file++)
        OK(get_part(file, 0, &op));
    kv_snapshot_free(op.snapshot);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
}

/* Returns the size of the tables that a compaction looks at, none of which has garbage. */
static uint64_t bytes_checked(kv *db, const kv_range *range)
{
    kv_statistics before = KV_STATISTICS_INIT, after = KV_STATISTICS_INIT;
    kv_compact_report report = KV_COMPACT_REPORT_INIT;

    OK(kv_stats(db, &before));
    OK(kv_compact(db, range, NULL, NULL, &report));
    OK(kv_stats(db, &after));
    cr_assert(report.bytes_read == 0 && report.bytes_written == 0, "compact tables are rewritten");
    return after.compaction_read_bytes - before.compaction_read_bytes;
}

COMPACT_TEST(a_range_or_keyspace_leaves_other_tables_alone)
{
    kv_range range = KV_RANGE_INIT;
    uint64_t bytes;
    kv *other;

    OK(kv_space(t.db, "other", NULL, &other));
    put_files(t.db);
    put_files(other);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    bytes = bytes_checked(other, &range);
    cr_assert(bytes > FILES * LARGE && bytes < FILES * LARGE * 3 / 2);
    range.prefix = (kv_slice){"05", 2};
    bytes = bytes_checked(other, &range);
    cr_assert(bytes > 10 * LARGE && bytes < 30 * LARGE);
    range.to = (kv_slice){"01", 2};
    bytes = bytes_checked(other, &range);
    cr_assert_eq(bytes, 0);
    OK(kv_close(other));
}

typedef struct watch {
    unsigned calls, cancel_at;
    kv_compact_report last;
} watch;

/* Also writes before, within and after the tables that are left. */
static int follow(void *user, const kv_compact_report *report)
{
    watch *w = user;

    cr_assert(report->bytes_read >= w->last.bytes_read && report->size == sizeof *report);
    w->last = *report;
    cr_assert_lt(++w->calls, 20 * FILES, "it chases the writes");
    put_part(t.db, w->calls % 2 ? FILES + w->calls : w->calls * 7 % FILES, 0);
    OK(kv_flush(t.db));
    return w->calls == w->cancel_at ? KV_EIO : KV_OK;
}

COMPACT_TEST(it_reports_its_progress_and_ends_although_writes_go_on)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    watch w = {.cancel_at = 3};

    put_files(t.db);
    FAILS(kv_compact(t.db, NULL, follow, &w, &report), KV_ECANCELED, "progress callback");
    cr_assert(w.calls == 3 && report.bytes_left > 0 && report.bytes_read == w.last.bytes_read);
    w = (watch){.calls = 0};
    OK(kv_compact(t.db, NULL, follow, &w, &report));
    cr_assert(w.calls > 3 && report.bytes_left == 0);
}

static int try_close(void *user, const kv_compact_report *report)
{
    (void)user;
    (void)report;
    cr_assert_eq(kv_close(t.db), KV_EBUSY, "the store is closed under the call");
    return KV_EIO;
}

COMPACT_TEST(its_callback_cannot_close_the_store)
{
    put_files(t.db);
    FAILS(kv_compact(t.db, NULL, try_close, NULL, NULL), KV_ECANCELED, "progress callback");
}

static int expect_short_step(void *read_before, const kv_compact_report *report)
{
    uint64_t *before = read_before;

    cr_assert_lt(report->bytes_read - *before, FILES * LARGE / 2, "a step is too long");
    *before = report->bytes_read;
    return KV_OK;
}

COMPACT_TEST(a_table_above_all_others_goes_down_in_parts)
{
    uint64_t read = 0;

    put_files(t.db);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    delete_contents(t.db);
    OK(kv_compact(t.db, NULL, expect_short_step, &read, NULL));
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
}

COMPACT_TEST(a_full_disk_is_an_error)
{
    put_files(t.db);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    kvi_sim_fs_set_faults(t.env.fs, &(kvi_sim_fs_faults){.capacity = 1});
    cr_assert_eq(kv_compact(t.db, NULL, NULL, NULL, NULL), KV_ENOSPC);
    cr_assert_not_null(strstr(kv_error_detail(), "disk"), "%s", kv_error_detail());
    OK(get_part(0, 0, NULL));
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
}

COMPACT_TEST(wrong_arguments_are_refused)
{
    kv_compact_report report = {.size = sizeof report, .flags = 1, .bytes_read = 77};
    kv_range range = KV_RANGE_INIT;

    cr_assert_eq(kv_compact(NULL, NULL, NULL, NULL, NULL), KV_EINVAL);
    FAILS(kv_compact(t.db, NULL, NULL, NULL, &report), KV_EINVAL, "kv_compact_report");
    cr_assert_eq(report.bytes_read, 77);
    OK(kv_snapshot(t.db, &range.snapshot));
    FAILS(kv_compact(t.db, &range, NULL, NULL, NULL), KV_EINVAL, "snapshot");
    kv_snapshot_free(range.snapshot);
}

Test(api_compact, a_placed_store_compacts_whole_keyspaces, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_range range = KV_RANGE_INIT;

    o.layout = KV_PLACED;
    o.mode = KV_STEPPED;
    open_with(&o);
    for (unsigned file = 0; file < FILES; file++)
        put_part(t.db, file, 0);
    delete_contents(t.db);
    OK(kv_compact(t.db, &range, NULL, NULL, NULL));
    cr_assert_lt(stored(), FILES / 4, "garbage is left");
    range.prefix = (kv_slice){"05", 2};
    FAILS(kv_compact(t.db, &range, NULL, NULL, NULL), KV_ENOTSUP, "whole keyspace");
}

/* Restarts with this compression, and returns the report of kv_compact(). */
static kv_compact_report compact_with(int compression)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;

    o.compression = compression;
    OK(kv_close(t.db));
    kvi_sim_env_restart(&t.env);
    OK(kvi_api_open("store", &o, &t.env.os, &kvt_small_sizes, &t.db));
    OK(kv_compact(t.db, NULL, NULL, NULL, &report));
    return report;
}

COMPACT_TEST(applies_a_changed_compression_once)
{
    static const int settings[] = {KV_COMPRESS_NONE, KV_COMPRESS_FAST, 3, KV_COMPRESS_FAST};
    static const uint64_t sizes[] = {FILES, FILES / 2, FILES / 4, FILES / 2};
    uint8_t value[LARGE] = {0};

    for (unsigned file = 0; file < FILES; file++) {
        kv_slice key = key_of(file, 0);

        for (size_t i = 0; i < LARGE / 2; i++) /* only Huffman codes shrink this half */
            value[i] = (uint8_t)kvt_rng_below(&rng, 16);
        OK(kv_put(t.db, key.data, key.len, value, LARGE, NULL, NULL));
    }
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        cr_assert_gt(compact_with(settings[i]).bytes_written, 0);
        cr_assert(stored() >= sizes[i] && stored() < sizes[i] + FILES / 8, "setting %zu", i);
        cr_assert_eq(compact_with(settings[i]).bytes_written, 0);
    }
}
