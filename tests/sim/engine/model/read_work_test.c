/*
 * The work that a store with default sizes spends for its readers: short sessions, and the
 * compression of tables (COMPACTION.md). The tests count bytes, and time nothing.
 */
#include <inttypes.h>

#include "system/base/hash.h"
#include "unit/api/one_store.h"

#define MIB ((size_t)1 << 20)

static kv_options options;

static void begin_at(const char *path, size_t memory, int compression)
{
    options = (kv_options)KV_OPTIONS_INIT;
    options.memory = memory;
    options.compression = compression;
    options.durability = path ? KV_OS : KV_MEMORY;
    kvt_machine_start(&t);
    OK(kvi_api_open(path, &options, &t.env.os, NULL, &t.db));
}

static void work(void)
{
    (void)kvi_sim_exec_run_all(&t.env.exec, SIZE_MAX);
}

/* Only Huffman codes compress the digits of a value, and any setting does the rest. */
static const char *value_of(unsigned number)
{
    static char value[128];

    (void)snprintf(value, sizeof value, "%016" PRIx64 "%016" PRIx64 "%064u", kvi_mix64(number + 1),
                   kvi_mix64(~(uint64_t)number), 0u);
    return value;
}

static const char *key_of(unsigned number)
{
    static char key[16];

    (void)snprintf(key, sizeof key, "%08u", number);
    return key;
}

/* Puts the keys from `first` on in a scattered order. */
static void load(unsigned first, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        unsigned number = first + (unsigned)((uint64_t)i * 7919 % count);

        kvt_put(t.db, key_of(number), value_of(number));
        work();
    }
}

static void get_some(unsigned gets, unsigned among)
{
    for (unsigned i = 0; i < gets; i++) {
        unsigned number = (unsigned)(kvi_mix64(i) % among);

        cr_assert(kvt_has(t.db, key_of(number), value_of(number)));
        work();
    }
}

static uint64_t table_bytes(void)
{
    kv_statistics s = kvt_stats(t.db);
    uint64_t bytes = 0;

    for (size_t i = 0; i < sizeof s.table_bytes / sizeof *s.table_bytes; i++)
        bytes += s.table_bytes[i];
    return bytes;
}

static void compact(void)
{
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    work();
}

/* --- short sessions --------------------------------------------------------------------------- */

/* Opens the closed store, gets a key, lets the jobs run, and closes it. Returns the bytes that this
 * has read, and checks that it has written no table and no log. */
static uint64_t read_briefly(void)
{
    kvi_sim_fs_counts before = *kvi_sim_fs_get_counts(t.env.fs);

    OK(kvi_api_open("store", &options, &t.env.os, NULL, &t.db));
    get_some(1, 100);
    OK(kv_close(t.db));
    t.db = NULL;
    cr_assert_lt(kvi_sim_fs_get_counts(t.env.fs)->written_bytes - before.written_bytes, 4096);
    return kvi_sim_fs_get_counts(t.env.fs)->read_bytes - before.read_bytes;
}

Test(read_work, a_session_after_a_load_replays_no_log, .fini = end)
{
    begin_at("store", 64 * MIB, 0);
    load(0, 15000);
    cr_assert_lt(table_bytes(), MIB / 8);
    OK(kv_close(t.db));
    cr_assert_lt(read_briefly(), MIB / 4);
}

Test(read_work, a_reader_leaves_a_due_compaction_to_a_longer_session, .fini = end)
{
    begin_at("store", 8 * MIB, 0);
    load(0, 100);
    for (unsigned run = 0; run < 8; run++) {
        OK(kv_flush(t.db));
        for (unsigned number = run; number < 8 * 3000; number += 8) /* the runs overlap */
            kvt_put(t.db, key_of(number), value_of(number));
        if (kvt_stats(t.db).table_files[0] == 7) /* the close makes the table that fills level 0 */
            break;
    }
    OK(kv_close(t.db));
    (void)read_briefly();
    OK(kvi_api_open("store", &options, &t.env.os, NULL, &t.db));
    cr_assert_geq(kvt_stats(t.db).table_files[0], 8);
    kvt_pass_ms(&t, 100);
    work();
    cr_assert_lt(kvt_stats(t.db).table_files[0], 8);
}

/* --- compression ------------------------------------------------------------------------------ */

/* GETS uniform gets decompress each block about 14 times. */
enum { KEYS = 150000, GETS = 70000 };

Test(read_work, only_tables_that_readers_keep_decompressing_grow_and_only_once, .fini = end)
{
    uint64_t small, written;

    begin_at("store", 4 * MIB, 0);
    load(0, KEYS);
    compact();
    small = table_bytes();
    get_some(GETS, KEYS / 100); /* the cache has these */
    get_some(GETS / 2, KEYS);   /* a rewrite costs more than it would have saved these */
    cr_assert_eq(table_bytes(), small);
    get_some(GETS, KEYS);
    cr_assert_gt(table_bytes(), small + small / 4);
    written = kvt_stats(t.db).compaction_write_bytes;
    get_some(GETS, KEYS);
    cr_assert_eq(kvt_stats(t.db).compaction_write_bytes, written);
    kvt_store_reopen(&t, &options);
    get_some(GETS, KEYS);
    cr_assert_eq(kvt_stats(t.db).compaction_write_bytes, 0);
    compact();
    cr_assert_lt(table_bytes(), small + small / 32);
}

/* The size of tables is fixed, so that none is rewritten only to fit the small disk (sizes.h). */
static void reopen_on_low_disk(int compression)
{
    const kvi_lsm_sizes sizes = {.table_bytes = MIB};

    options.disk = table_bytes() + 4 * MIB;
    options.compression = compression;
    OK(kv_close(t.db));
    OK(kvi_api_open("store", &options, &t.env.os, &sizes, &t.db));
    kvt_pass_ms(&t, 100);
    work();
}

Test(read_work, a_later_session_compresses_loose_tables_when_the_disk_is_low, .fini = end)
{
    uint64_t small, loose;

    begin_at("store", 4 * MIB, 0);
    load(0, KEYS);
    compact();
    small = table_bytes();
    get_some(GETS, KEYS);
    loose = table_bytes();
    cr_assert_gt(loose, small + small / 4);
    reopen_on_low_disk(KV_COMPRESS_NONE); /* a rewrite would make them larger */
    cr_assert_eq(table_bytes(), loose);
    reopen_on_low_disk(0);
    cr_assert_lt(table_bytes(), small + (loose - small) / 2);
}

static void check_tables_stay_small(int compression, uint64_t disk)
{
    uint64_t small;

    begin_at("store", 4 * MIB, compression);
    options.disk = disk;
    kvt_store_reopen(&t, &options);
    load(0, KEYS);
    compact();
    small = table_bytes();
    get_some(GETS, KEYS);
    cr_assert_eq(table_bytes(), small);
}

Test(read_work, tables_stay_small_at_a_higher_level, .fini = end)
{
    check_tables_stay_small(3, 0);
}

Test(read_work, tables_stay_small_on_a_small_disk, .fini = end)
{
    check_tables_stay_small(0, 24 * MIB);
}

Test(read_work, a_store_in_memory_compresses_only_when_it_must, .fini = end)
{
    enum { ENTRY = 104, FEW = 25000, MOST = 200000 };

    begin_at(NULL, 16 * MIB, 0);
    load(0, FEW);
    cr_assert_gt(table_bytes(), FEW * ENTRY * 3 / 4);
    load(FEW, MOST - FEW);
    cr_assert_lt(table_bytes(), MOST * ENTRY / 2);
    get_some(1000, MOST);
}

static int count_down(void *steps_left, const kv_compact_report *)
{
    return --*(unsigned *)steps_left > 0 ? KV_OK : KV_ECANCELED;
}

/* The request compresses a table and splits it, and the policy joins the parts into a plain one. */
Test(read_work, a_compaction_in_memory_ends_beside_joins, .fini = end)
{
    const kvi_lsm_sizes sizes = {.table_bytes = 6144, .level_tables = 2};

    options = (kv_options)KV_OPTIONS_INIT;
    options.durability = KV_MEMORY;
    kvt_machine_start(&t);
    OK(kvi_api_open(NULL, &options, &t.env.os, &sizes, &t.db));
    for (unsigned keys = 0; keys < 2000; keys += 50) {
        unsigned steps_left = 1000;

        load(keys, 50);
        OK(kv_compact(t.db, NULL, count_down, &steps_left, NULL));
    }
    get_some(1000, 2000);
}
