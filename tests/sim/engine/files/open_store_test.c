/*
 * The files of a store that is open: other programs delete, truncate, damage or replace its files,
 * while it goes on writing.
 *
 * 1. If that happens to a log, the manifest or CURRENT, the store closes with KV_OK, and opens
 *    again with all its writes.
 * 2. A table that is missing or short is not given up. Its keys can be read when it is back.
 * 3. If a damaged table was quarantined, an intact copy that comes back is not deleted.
 * 4. The checkpoint of a reader has all writes, or fails.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include "api/store.h"
#include "engine/journal/journal_format.h"
#include "engine/lsm/damage.h"
#include "sim/engine/files/original.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH 2u

static kvt_original o;
static kvt_machine m;
static kvt_files files;

static uint64_t draw(uint64_t below)
{
    return kvt_original_draw(&o, below);
}

static void write_some(void)
{
    for (uint64_t left = draw(draw(2) ? 100 : 2); left > 0; left--)
        cr_assert_eq(kvt_original_write(&o, m.db, NULL), KV_OK, "store_files: SEED=%llu: %s",
                     (unsigned long long)o.seed, kv_error_detail());
    (void)kvi_sim_exec_run_all(&m.env.exec, draw(2) ? 1000 : 0);
}

static void begin(uint64_t seed)
{
    kvi_sim_fs *disk;
    uint64_t state;

    kvt_original_init(&o, seed);
    OK(kvi_sim_fs_crash_copy(o.disk, KVI_SIM_KEEP, ~seed, &disk));
    kvt_machine_init_on(&m, &o.plan, ~seed, disk, 0);
    o.plan.options.flags = 0; /* a mapped file that is truncated raises SIGBUS */
    OK(kvt_machine_open(&m));
    cr_assert(kvt_machine_find_state(&m, &o.h, &state));
    kvt_history_cut(&o.h, state);
    write_some();
}

static void check(unsigned how)
{
    char why[384];
    const char *wrong = kvt_history_compare(&o.h, 0, o.h.writes, 0, m.db, NULL, how | KVT_SCAN_GETS,
                                            why, sizeof why);

    cr_assert(!wrong, "store_files: SEED=%llu: %s", (unsigned long long)o.seed, wrong);
}

/** Closes the store, and requires that it then opens with all writes. */
static void end(void)
{
    cr_assert(kvt_machine_close(&m) == KV_OK && kvt_machine_open(&m) == KV_OK,
              "store_files: SEED=%llu: %s", (unsigned long long)o.seed, kv_error_detail());
    check(0);
    OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
    kvt_files_free(&files);
    kvt_original_deinit(&o);
}

static void take_away(const kvt_file *f)
{
    if (draw(3) == 0) /* rsync replaces a file by a copy */
        kvt_tool_copy(m.env.fs, KVT_STORE_PATH, f, f->bytes.len, false);
    else if (draw(2))
        kvt_tool_remove(m.env.fs, KVT_STORE_PATH, f->name);
    else /* logrotate truncates a log, or replaces it by an empty file */
        kvt_tool_copy(m.env.fs, KVT_STORE_PATH, f, 0, draw(2) == 0);
}

static void lose_journals(uint64_t seed)
{
    begin(seed);
    kvt_files_read(&files, m.env.fs, KVT_STORE_PATH);
    for (const kvt_file *f = files.at; f < files.at + files.count; f++)
        if (f->kind != KVI_FILE_NAME_IS_TABLE && f->kind != KVI_FILE_NAME_IS_NEW && draw(2))
            take_away(f);
    write_some();
    end();
}

Test(store_files, the_close_rewrites_lost_logs_and_manifests)
{
    kvt_each_seed(WORTH, 200, lose_journals);
}

static void damage_manifest(uint64_t seed)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kvi_file_name name = KVI_FILE_NAME_CURRENT;
    size_t at = 8;
    uint8_t byte;

    begin(seed);
    if (draw(2)) {
        kvi_file_name_manifest(name, kvt_machine_manifest(&m));
        at = KVI_JOURNAL_HEADER_LEN + (size_t)draw(32);
    }
    kvt_files_read(&files, m.env.fs, KVT_STORE_PATH);
    byte = kvt_files_find(&files, name)->bytes.data[at] ^ 1;
    OK(kvi_sim_fs_patch(m.env.fs, KVT_STORE_PATH, name, at, &byte, 1));
    (void)kv_verify(m.db, &report); /* background work may replace the file first */
    write_some();
    end();
}

Test(store_files, the_close_rewrites_a_manifest_that_was_found_damaged)
{
    kvt_each_seed(WORTH, 100, damage_manifest);
}

static void lose_logs_of_reader(uint64_t seed)
{
    int err;

    begin(seed);
    OK(kvt_machine_close(&m));
    o.plan.options.flags = KV_READ_ONLY;
    OK(kvt_machine_open(&m));
    kvt_files_read(&files, m.env.fs, KVT_STORE_PATH);
    for (const kvt_file *f = files.at; f < files.at + files.count; f++)
        if (f->kind == KVI_FILE_NAME_IS_LOG && draw(2)) {
            if (draw(2))
                take_away(f);
            else
                kvt_tool_copy(m.env.fs, KVT_STORE_PATH, f, (size_t)draw(f->bytes.len), true);
        }
    err = kv_checkpoint(m.db, "copy");
    cr_assert(err == KV_OK || err == KV_ECORRUPT, "%s", kv_error_detail());
    OK(kvt_machine_close(&m));
    if (err == KV_OK) {
        for (const kvt_file *f = files.at; f < files.at + files.count; f++)
            kvt_tool_remove(m.env.fs, KVT_STORE_PATH, f->name);
        kvt_files_free(&files);
        kvt_files_read(&files, m.env.fs, "copy");
    }
    for (const kvt_file *f = files.at; f < files.at + files.count; f++)
        kvt_tool_copy(m.env.fs, KVT_STORE_PATH, f, f->bytes.len, false);
    o.plan.options.flags = 0;
    cr_assert_eq(kvt_machine_open(&m), KV_OK, "store_files: SEED=%llu: %s",
                 (unsigned long long)seed, kv_error_detail());
    end();
}

Test(store_files, the_checkpoint_of_a_reader_has_all_logs_or_fails)
{
    kvt_each_seed(WORTH, 200, lose_logs_of_reader);
}

static void delay_table(uint64_t seed)
{
    const kvt_file *table = NULL;

    begin(seed);
    OK(kv_compact(m.db, NULL, NULL, NULL, NULL));
    OK(kvt_machine_close(&m));
    OK(kvt_machine_open(&m));
    (void)kvi_sim_exec_run_all(&m.env.exec, 1000);
    kvt_files_read(&files, m.env.fs, KVT_STORE_PATH);
    for (const kvt_file *f = files.at; f < files.at + files.count; f++)
        if (f->kind == KVI_FILE_NAME_IS_TABLE && (!table || draw(3) == 0))
            table = f;
    cr_assert(table);
    if (draw(2))
        kvt_tool_remove(m.env.fs, KVT_STORE_PATH, table->name);
    else
        kvt_tool_copy(m.env.fs, KVT_STORE_PATH, table, (size_t)draw(table->bytes.len), draw(2));
    check(KVT_SCAN_DAMAGED);
    (void)kvi_sim_exec_run_all(&m.env.exec, 1000);
    write_some();
    kvt_tool_copy(m.env.fs, KVT_STORE_PATH, table, table->bytes.len, draw(2));
    kvi_sim_clock_advance(&m.env.clock, KVI_SECOND_NS);
    check(KVT_SCAN_DAMAGED); /* a failed read makes the store check the table again */
    (void)kvi_sim_exec_run_all(&m.env.exec, 1000);
    check(0);
    end();
}

Test(store_files, a_table_that_comes_back_is_used_again)
{
    kvt_each_seed(WORTH, 200, delay_table);
}

static void return_after_quarantine(uint64_t seed)
{
    static kvt_files later;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    const kvt_file *table = NULL;
    kvi_file_name kept;
    uint8_t byte;

    begin(seed);
    OK(kv_compact(m.db, NULL, NULL, NULL, NULL));
    (void)kvi_sim_exec_run_all(&m.env.exec, 1000);
    kvt_files_read(&files, m.env.fs, KVT_STORE_PATH);
    for (const kvt_file *f = files.at; f < files.at + files.count; f++)
        if (f->kind == KVI_FILE_NAME_IS_TABLE && (!table || f->bytes.len > table->bytes.len))
            table = f;
    cr_assert(table);
    byte = table->bytes.data[0] ^ 1;
    OK(kvi_sim_fs_patch(m.env.fs, KVT_STORE_PATH, table->name, 0, &byte, 1));
    cr_assert_eq(kv_verify(m.db, &report), KV_ECORRUPT);
    (void)kvi_sim_exec_run_all(&m.env.exec, 1000);
    OK(kvt_machine_close(&m));
    kvt_tool_copy(m.env.fs, KVT_STORE_PATH, table, table->bytes.len, false);
    if (kvt_machine_open(&m) == KV_OK) { /* a small table may have had all of the store's records */
        kvi_lsm_damage_drop_kept(m.db->store->lsm); /* as when disk space is low */
        OK(kvt_machine_close(&m));
    }
    kvt_files_read(&later, m.env.fs, KVT_STORE_PATH);
    kvi_file_name_kept(kept, table->number);
    cr_assert(kvt_file_equals(table, kvt_files_find(&later, kept)) ||
                  kvt_file_equals(table, kvt_files_find(&later, table->name)),
              "store_files: SEED=%llu: the intact %s is gone", (unsigned long long)seed,
              table->name);
    kvt_files_free(&later);
    kvt_files_free(&files);
    kvt_machine_deinit(&m);
    kvt_original_deinit(&o);
}

Test(store_files, a_table_that_comes_back_after_its_quarantine_is_not_deleted)
{
    kvt_each_seed(WORTH, 100, return_after_quarantine);
}
