/*
 * The bytes that a placed store writes while it is loaded, also onto a disk that fills.
 * The sizes are in the proportions of the defaults, for a budget of 8 memtables.
 */
#include "unit/engine/lsm/one_engine.h"

#define MEMTABLE  (32u << 10)
#define BUDGET    (UINT64_C(8) * MEMTABLE)
#define ENTRY_LEN (9u + ENGINE_VALUE_LEN) /* 9: length of engine_key() */
#define KEYS      ((unsigned)(15 * BUDGET / ENTRY_LEN))

static void begin(uint8_t layout, uint64_t disk)
{
    engine_begin(&t);
    t.options.layout = layout;
    t.options.disk = disk;
    t.options.shape = (kvi_lsm_sizes){
        .memtable_bytes = MEMTABLE, .table_bytes = MEMTABLE, .reserve_bytes = 2 * BUDGET};
    engine_open(&t);
}

/* Puts scattered keys. read_first: as a node does. Background tasks keep up. */
static int put_next(unsigned i, bool read_first)
{
    unsigned key = i * 7919 % KEYS, edition;

    if (i % 50 == 0)
        engine_idle(&t);
    if (read_first)
        cr_assert_eq(engine_get(&t, key, KVI_LSM_SEQ_LATEST, &edition), KV_ENOTFOUND);
    return engine_try_put(&t, key, 0);
}

static void load(bool read_first)
{
    kv_statistics s;
    uint64_t percent;

    begin(KV_PLACED, 0);
    for (unsigned i = 0; i < KEYS; i++)
        OK(put_next(i, read_first));
    engine_idle(&t);
    s = engine_stats(&t);
    percent = s.compaction_write_bytes * 100 / s.flush_bytes;
    cr_assert_leq(percent, 300, "compactions write %u %% of the flushed bytes", (unsigned)percent);
    engine_check(&t, 0, KEYS, 0);
}

Test(lsm_compact_choice, loading_rewrites_each_byte_few_times, .fini = teardown)
{
    load(false);
}

Test(lsm_compact_choice, loading_with_reads_rewrites_each_byte_few_times, .fini = teardown)
{
    load(true);
}

Test(lsm_compact_choice, level_0_goes_down_when_it_is_full, .fini = teardown)
{
    begin(KV_ORDERED, 0);
    for (unsigned i = 0; i < KEYS / 8; i++) {
        OK(put_next(i, true));
        cr_assert_leq(engine_version(&t)->level[0].count, t.l->shape.level0_compact);
    }
}

Test(lsm_compact_choice, merges_keep_to_the_limit_of_the_disk, .fini = teardown)
{
    const uint64_t disk = 17 * BUDGET;
    unsigned i = 0;
    int err = KV_OK;

    begin(KV_PLACED, disk);
    for (; i < KEYS && (err = put_next(i, true)) == KV_OK; i++)
        cr_assert_leq(atomic_load(&t.l->disk_space.used), disk);
    cr_assert_eq(err, KV_ENOSPC);
    cr_assert_gt(i, KEYS * 3 / 4, "the disk is full after %u puts", i);
}
