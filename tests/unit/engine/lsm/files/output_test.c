/*
 * Output tables of flushes and compactions: a finished one is complete, and a failed or abandoned
 * one leaves no file.
 */
#include "engine/lsm/files/output.h"

#include "unit/engine/lsm/fixture.h"

#define ENTRIES 200u

static engine e;

static void setup(void)
{
    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

static int fill(kvi_lsm_output *o)
{
    uint8_t key[8], value[100] = {0};
    int r = KV_OK;

    for (uint64_t i = 0; r == KV_OK && i < ENTRIES; i++) {
        kvi_put_be64(key, i);
        r = kvi_sst_builder_add(o->builder, kvi_slice_of(key, sizeof key),
                                kvi_tag(i + 1, i % 10 ? KVI_KIND_PUT : KVI_KIND_DELETE),
                                kvi_slice_of(value, i % 10 ? sizeof value : 0));
    }
    return r;
}

/* Makes a whole table, or returns the error. Nothing stays open. */
static int make(uint32_t level, kvi_version_file **out)
{
    kvi_lsm_output o = {0};
    int r = kvi_lsm_output_open(&o, e.l, level);

    if (r == KV_OK)
        r = fill(&o);
    if (r == KV_OK)
        r = kvi_lsm_output_finish(&o, out);
    else
        kvi_lsm_output_abandon(&o);
    cr_assert_null(o.lsm);
    return r;
}

/* Deletes the table's file, as after an edit that was never installed. */
static void drop(kvi_version_file *f)
{
    atomic_store(&f->doomed, true);
    kvi_version_file_unref(f);
    engine_idle(&e);
}

Test(lsm_output, finished_table_reports_its_contents, .init = setup, .fini = teardown)
{
    kvi_version_file *f = NULL;
    kvi_os_file *file;
    kvi_file_name name;
    uint64_t size;

    OK(make(1, &f));
    cr_assert_eq(f->entries, ENTRIES);
    cr_assert_eq(f->deletes, ENTRIES / 10);
    cr_assert_eq(f->seq_min, 1);
    cr_assert_eq(f->seq_max, ENTRIES);
    cr_assert_eq(kvi_get_be64(f->smallest.data), 0);
    cr_assert_eq(kvi_get_be64(f->largest.data), ENTRIES - 1);
    cr_assert_eq(atomic_load(&f->refs), 1);
    cr_assert(engine_has_table(&e, f->number));
    kvi_file_name_table(name, f->number);
    OK(e.l->dir->ops->open(e.l->dir, name, KVI_OS_READ, &file));
    OK(file->ops->size(file, &size));
    OK(file->ops->close(file));
    cr_assert_eq(size, f->size);
    drop(f);
    cr_assert_eq(engine_tables(&e), 0);
}

Test(lsm_output, its_bytes_are_on_the_disk, .init = setup, .fini = teardown)
{
    kvi_buf now, later;
    kvi_file_name name;
    kvi_version_file *f = NULL;
    kvi_sim_fs *disk;

    kvi_buf_init(&now, engine_mem());
    kvi_buf_init(&later, engine_mem());
    OK(make(0, &f));
    OK(e.l->dir->ops->sync(e.l->dir)); /* the caller must sync the names */
    OK(kvi_sim_fs_crash_copy(e.env.fs, KVI_SIM_DROP, 1, &disk));
    kvi_file_name_table(name, f->number);
    OK(kvi_sim_fs_file_bytes(e.env.fs, ENGINE_PATH, name, &now));
    OK(kvi_sim_fs_file_bytes(disk, ENGINE_PATH, name, &later));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&now), kvi_buf_slice(&later)));
    kvi_buf_deinit(&now);
    kvi_buf_deinit(&later);
    kvi_sim_fs_free(disk);
    drop(f);
}

static unsigned unfinished(void)
{
    return engine_count(&e, KVI_FILE_NAME_IS_NEW);
}

Test(lsm_output, an_abandoned_one_leaves_no_file, .init = setup, .fini = teardown)
{
    kvi_lsm_output o = {0};
    size_t open_before = kvi_sim_fs_open_count(e.env.fs);

    kvi_lsm_output_abandon(&o); /* no effect: nothing is open */
    for (unsigned filled = 0; filled < 2; filled++) {
        OK(kvi_lsm_output_open(&o, e.l, filled));
        cr_assert(unfinished() == 1 && engine_tables(&e) == 0);
        if (filled)
            OK(fill(&o));
        kvi_lsm_output_abandon(&o);
        kvi_lsm_output_abandon(&o);
        cr_assert_null(o.lsm);
        cr_assert_eq(unfinished() + engine_tables(&e), 0);
        cr_assert_eq(kvi_sim_fs_open_count(e.env.fs), open_before);
    }
}

/* An input with right checksums may have a key that no write can make. */
Test(lsm_output, one_that_no_manifest_can_describe_is_refused, .init = setup, .fini = teardown)
{
    kvi_lsm_output o = {0};
    kvi_version_file *f = NULL;

    OK(kvi_lsm_output_open(&o, e.l, 1));
    OK(kvi_lsm_output_add(&o, text(""), kvi_tag(1, KVI_KIND_PUT), text("value")));
    FAILS(kvi_lsm_output_finish(&o, &f), KV_ECORRUPT, "the length of a key");
    cr_assert_null(o.lsm);
    cr_assert_eq(unfinished() + engine_tables(&e), 0);
}

/* Makes each disk call fail in turn, except the first: if the name cannot be looked up, the rename
 * decides whether it is free. */
Test(lsm_output, a_failed_one_leaves_no_file, .init = setup, .fini = teardown)
{
    size_t open_before = kvi_sim_fs_open_count(e.env.fs);
    kvi_version_file *f = NULL;
    bool failed = true;

    for (uint64_t n = 1; failed; n++) {
        kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_ANY, .fail_with = KV_EIO};
        uint64_t failures = kvi_sim_fs_get_counts(e.env.fs)->failed;
        int r;

        faults.fail_at = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_ANY] + n;
        kvi_sim_fs_set_faults(e.env.fs, &faults);
        r = make(1, &f);
        failed = kvi_sim_fs_get_counts(e.env.fs)->failed > failures;
        kvi_sim_fs_set_faults(e.env.fs, NULL);
        cr_assert_eq(r, failed ? KV_EIO : KV_OK, "call %llu", (unsigned long long)n);
        cr_assert_eq(unfinished() + engine_tables(&e), failed ? 0 : 1);
        cr_assert_eq(kvi_sim_fs_open_count(e.env.fs), open_before);
    }
    drop(f);
}

Test(lsm_output, without_memory_it_leaves_no_file, .init = setup, .fini = teardown)
{
    size_t open_before = kvi_sim_fs_open_count(e.env.fs);
    kvi_version_file *f = NULL;
    int r = KV_ENOMEM;

    for (size_t n = 0; r == KV_ENOMEM; n++) {
        kvi_sim_alloc_reset(&e.env.alloc, n, false);
        r = make(0, &f);
        kvi_sim_alloc_reset(&e.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        cr_assert(r == KV_OK || r == KV_ENOMEM);
        cr_assert_eq(unfinished() + engine_tables(&e), r == KV_OK ? 1 : 0);
        cr_assert_eq(kvi_sim_fs_open_count(e.env.fs), open_before);
    }
    drop(f);
}

/* A file that cannot be deleted is an orphan. The next open deletes it. */
Test(lsm_output, undeletable_file_is_deleted_by_the_next_open, .init = setup, .fini = teardown)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_UNLINK, .fail_with = KV_EIO, .from_then_on = true};
    kvi_lsm_output o = {0};

    OK(kvi_lsm_output_open(&o, e.l, 1));
    OK(fill(&o));
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    kvi_lsm_output_abandon(&o);
    cr_assert_eq(unfinished(), 1);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    engine_restart(&e);
    cr_assert_eq(unfinished() + engine_tables(&e), 0);
}

/* Returns the number of blocks after a compaction. others: further files, in budgets. */
static uint64_t blocks_in(uint8_t layout, int compression, uint64_t others)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    engine_begin(&e);
    e.options.shape = (kvi_lsm_sizes){.level0_compact = 1};
    e.options.layout = layout;
    e.options.compression = compression;
    engine_open(&e);
    kvi_lsm_disk_space_add(e.l, others * e.l->budget->limit);
    do {
        engine_put_all(&e, 0, 2000, 0);
        OK(engine_flush(&e));
        engine_idle(&e);
    } while (engine_version(&e)->level[0].count > 0);
    engine_check(&e, 0, 2000, 0);
    OK(kvi_lsm_verify(e.l, &report));
    engine_end(&e);
    return report.blocks;
}

Test(lsm_output, small_placed_store_compresses_blocks_of_half_the_size)
{
    uint64_t usual = blocks_in(KV_ORDERED, 1, 0);

    cr_assert_gt(blocks_in(KV_PLACED, 1, 15), usual * 3 / 2);
    cr_assert_eq(blocks_in(KV_PLACED, 1, 16), usual);
    cr_assert_eq(blocks_in(KV_PLACED, KV_COMPRESS_NONE, 0),
                 blocks_in(KV_ORDERED, KV_COMPRESS_NONE, 0));
}

Test(lsm_output, small_store_with_fast_compression_has_blocks_of_half_the_size)
{
    uint64_t usual = blocks_in(KV_ORDERED, 1, 0);

    cr_assert_gt(blocks_in(KV_ORDERED, KV_COMPRESS_FAST, 15), usual * 3 / 2);
    cr_assert_eq(blocks_in(KV_ORDERED, KV_COMPRESS_FAST, 16), usual);
}

/* Returns the size of a table without compression. others: further files, in bytes. */
static uint64_t plain_size_beside(uint64_t others)
{
    kvi_version_file *f = NULL;
    uint64_t size;

    engine_start(&e, (size_t)8 << 20, (kvi_lsm_sizes){.memtable_bytes = 64 << 10});
    atomic_store(&e.l->disk_space.left, UINT64_C(1) << 30);
    kvi_lsm_disk_space_add(e.l, others);
    OK(make(1, &f));
    size = f->size;
    drop(f);
    engine_end(&e);
    return size;
}

Test(lsm_output, blocks_are_padded_only_if_the_disk_could_hold_the_store_twice)
{
    cr_assert_gt(plain_size_beside(0), plain_size_beside(UINT64_C(1) << 30));
}
