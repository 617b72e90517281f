/*
 * Iterators over deleted ranges whose tables still exist: they skip covered tables unread, and miss
 * no visible entry.
 */
#include "unit/engine/lsm/fixture.h"

#define ALL 600u

static engine t;
static kvi_lsm_snapshot snap;

/* Tables in level 1 that a snapshot keeps, and a few newer entries among them. */
static void setup(void)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 2;
    engine_open(&t);
    for (unsigned turn = 0; turn < 2; turn++) {
        for (unsigned i = turn; i < ALL; i += 2)
            engine_put(&t, i, 1);
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    kvi_lsm_snapshot_take(t.l, &snap);
    engine_delete_range(&t, 10, ALL - 10);
    engine_put(&t, 300, 2);
    OK(engine_flush(&t));
    engine_idle(&t);
    cr_assert_gt(engine_stats(&t).table_files[KV_LEVELS - 1], 4);
}

static void teardown(void)
{
    kvi_lsm_snapshot_drop(t.l, &snap);
    engine_end(&t);
}

#define ENGINE_TEST(name) Test(lsm_range_cursor, name, .init = setup, .fini = teardown)

static uint64_t blocks_read(void)
{
    kv_statistics s = KV_STATISTICS_INIT;

    kvi_lsm_stats(t.l, &s);
    return s.cache_hits + s.cache_misses;
}

/* Requires that this move returns the entry of key i. */
static void gives(kvi_lsm_iter *it, int (*move)(kvi_lsm_iter *, kvi_lsm_entry *), unsigned i)
{
    kvi_lsm_entry e;
    char key[16];

    OK(move(it, &e));
    cr_assert(kvi_slice_eq(e.key, engine_key(key, i)), "%.*s is not key %u", (int)e.key.len,
              (const char *)e.key.data, i);
}

ENGINE_TEST(pass_over_whole_tables)
{
    const kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    uint64_t before = blocks_read();
    kvi_lsm_iter *it;
    char key[16];

    OK(kvi_lsm_iter_open(t.l, &all, KVI_LSM_SEQ_LATEST, &it));
    OK(kvi_lsm_iter_seek(it, engine_key(key, 9)));
    gives(it, kvi_lsm_iter_next, 9);
    gives(it, kvi_lsm_iter_next, 300);
    gives(it, kvi_lsm_iter_next, ALL - 10);
    gives(it, kvi_lsm_iter_prev, 300);
    gives(it, kvi_lsm_iter_prev, 9);
    gives(it, kvi_lsm_iter_next, 300);
    OK(kvi_lsm_iter_seek(it, engine_key(key, 200)));
    gives(it, kvi_lsm_iter_prev, 9);
    cr_assert_lt(blocks_read() - before, 40, "%llu blocks were read, of over 100",
                 (unsigned long long)(blocks_read() - before));
    kvi_lsm_iter_close(it);
}

ENGINE_TEST(turned_to_a_snapshot_see_it_all_again)
{
    const kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it;

    OK(kvi_lsm_iter_open(t.l, &all, KVI_LSM_SEQ_LATEST, &it));
    OK(kvi_lsm_iter_renew(it, NULL, snap.seq));
    for (unsigned i = 0; i < ALL; i++)
        gives(it, kvi_lsm_iter_next, i);
    OK(kvi_lsm_iter_renew(it, NULL, KVI_LSM_SEQ_LATEST));
    for (unsigned i = 0; i < 10; i++)
        gives(it, kvi_lsm_iter_next, i);
    gives(it, kvi_lsm_iter_next, 300);
    kvi_lsm_iter_close(it);
}
