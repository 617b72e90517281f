/*
 * The compression of flushes, and its pauses while writers wait.
 */
#include "unit/engine/lsm/one_engine.h"

#define SLICE (4u << 10)

static void setup(void)
{
    engine_begin(&t);
    kvi_sim_env_set_slice(&t.env, SLICE);
    t.options.compression = 1;
    t.options.shape.memtable_bytes = 512 << 10;
    t.options.shape.block_bytes = 4096;
    t.options.log = false;
    engine_open(&t);
    engine_idle(&t);
}

/* Puts values that compress well, until `count` memtables are full. Each call adds higher keys. */
static void fill_memtables(uint32_t count)
{
    static const char value[500] = "the rest are zeros";
    static unsigned next;
    char key[16];

    while (engine_full_memtables(&t) < count)
        OK(engine_put_pair(&t, engine_key(key, next++), kvi_slice_of(value, sizeof value)));
}

/* Returns the size of a table of level 0, in percent of its size without compression. */
static uint64_t stored_percent(uint32_t newest_first)
{
    const kvi_version_file *f = engine_version(&t)->level[0].files[newest_first];

    return f->size * 100 / f->plain_size;
}

Test(lsm_flush_compression, compresses_unless_writers_wait, .init = setup, .fini = teardown)
{
    fill_memtables(KVI_LSM_IMM_MAX);
    engine_idle(&t);
    cr_assert_geq(stored_percent(1), 95, "the writer had begun the last memtable");
    cr_assert_lt(stored_percent(0), 20);
}

Test(lsm_flush_compression, pauses_compression_when_writers_catch_up, .init = setup,
     .fini = teardown)
{
    fill_memtables(1);
    cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 16), 16);
    fill_memtables(KVI_LSM_IMM_MAX);
    engine_idle(&t);
    cr_assert(stored_percent(1) > 25 && stored_percent(1) < 80, "%u", (unsigned)stored_percent(1));
}

Test(lsm_flush_compression, keys_in_order_are_compressed_once, .init = setup, .fini = teardown)
{
    for (unsigned i = 0; i < 4; i++) {
        fill_memtables(1);
        engine_idle(&t);
        cr_assert(engine_version(&t)->level[0].files[0]->has_compression);
    }
    engine_put(&t, 0, 0);
    OK(engine_flush(&t));
    cr_assert_not(engine_version(&t)->level[0].files[0]->has_compression, "it overlaps another");
}

static void take_time(void *user, kvi_sim_fs *fs, uint64_t mutation)
{
    (void)fs, (void)mutation;
    kvi_sim_clock_advance(&t.env.clock, *(const uint64_t *)user);
}

Test(lsm_flush_compression, always_compresses_on_a_slow_disk, .init = setup, .fini = teardown)
{
    uint64_t ns = 5 * KVI_MS_NS, begin_ns = kvi_os_mono_ns(t.env.os.clock);

    kvi_sim_fs_set_hook(t.env.fs, take_time, &ns);
    fill_memtables(1);
    engine_idle(&t);
    cr_assert_gt(t.l->throttle.flush_rate * (kvi_os_mono_ns(t.env.os.clock) - begin_ns),
                 2 * engine_version(&t)->level[0].bytes * KVI_SECOND_NS,
                 "throttling counts the bytes of writers");
    fill_memtables(KVI_LSM_IMM_MAX);
    ns = KVI_US_NS;
    engine_idle(&t);
    cr_assert_lt(stored_percent(1), 20);
    fill_memtables(KVI_LSM_IMM_MAX);
    engine_idle(&t);
    cr_assert_geq(stored_percent(1), 95, "the disk is fast again");
    kvi_sim_fs_set_hook(t.env.fs, NULL, NULL);
}

Test(lsm_flush_compression, stays_uncompressed_while_a_burst_goes_on, .init = setup,
     .fini = teardown)
{
    static const char large[200 << 10];

    fill_memtables(KVI_LSM_IMM_MAX);
    OK(engine_put_pair(&t, text("z"), kvi_slice_of(large, sizeof large)));
    engine_idle(&t);
    cr_assert(stored_percent(1) >= 95 && stored_percent(0) >= 95);
    fill_memtables(1);
    engine_idle(&t);
    cr_assert_lt(stored_percent(0), 20);
}

Test(lsm_flush_compression, never_pauses_for_small_entries, .init = setup, .fini = teardown)
{
    char key[16];

    for (unsigned i = 0; engine_full_memtables(&t) < KVI_LSM_IMM_MAX; i++)
        OK(engine_put_pair(&t, engine_key(key, i), text("the same short value for each key")));
    engine_idle(&t);
    cr_assert_lt(stored_percent(1), 30);
}
