/*
 * The bytes that a placed store writes while it is loaded, and the conditions of late compaction.
 * The sizes are in the proportions of the defaults, for a budget of 8 memtables.
 */
#include "engine/lsm/late_compaction.h"

#include "unit/engine/lsm/fixture.h"

#define MEMTABLE  (32u << 10)
#define BUDGET    (UINT64_C(8) * MEMTABLE)
#define ENTRY_LEN (9u + ENGINE_VALUE_LEN) /* 9: length of engine_key() */
#define KEYS      ((unsigned)(15 * BUDGET / ENTRY_LEN))

static engine t;

static void begin(uint8_t layout, uint64_t disk)
{
    engine_begin(&t);
    t.options.layout = layout;
    t.options.disk = disk;
    t.options.shape = (kvi_lsm_sizes){
        .memtable_bytes = MEMTABLE, .table_bytes = MEMTABLE, .reserve_bytes = 2 * BUDGET};
    engine_open(&t);
}

static void teardown(void)
{
    engine_end(&t);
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

Test(lsm_late_compaction, loading_rewrites_each_byte_few_times, .fini = teardown)
{
    load(false);
}

Test(lsm_late_compaction, loading_with_reads_rewrites_each_byte_few_times, .fini = teardown)
{
    load(true);
}

Test(lsm_late_compaction, ordered_store_compacts_at_the_usual_time, .fini = teardown)
{
    begin(KV_ORDERED, 0);
    for (unsigned i = 0; i < KEYS / 8; i++) {
        OK(put_next(i, true));
        cr_assert_leq(engine_version(&t)->level[0].count, t.l->shape.level0_compact);
    }
    cr_assert_not(kvi_lsm_compacts_late(t.l));
}

Test(lsm_late_compaction, ends_before_the_disk_is_full, .fini = teardown)
{
    const uint64_t disk = 17 * BUDGET;
    unsigned late = 0, i = 0;
    int err = KV_OK;

    begin(KV_PLACED, disk);
    for (; i < KEYS && (err = put_next(i, true)) == KV_OK; i++) {
        late = kvi_lsm_compacts_late(t.l) ? i : late;
        cr_assert_leq(atomic_load(&t.l->disk_space.used), disk);
    }
    cr_assert_eq(err, KV_ENOSPC);
    cr_assert(late > 0 && late < i / 2, "it is late until put %u of %u", late, i);
    cr_assert_gt(i, KEYS * 3 / 4, "the disk is full after %u puts", i);
}
