/*
 * The estimate, made by each flush, of how many entries of the new table replace older ones.
 */
#include "engine/lsm/background/overwrites.h"

#include "unit/engine/lsm/one_engine.h"

/* Flushes these keys as one table. Returns the estimated percentage of replacements. */
static uint64_t flush_keys(unsigned from, unsigned to, unsigned edition)
{
    const kvi_version_file *f;

    engine_put_all(&t, from, to, edition);
    OK(engine_flush(&t));
    engine_idle(&t);
    f = engine_version(&t)->level[0].files[0];
    cr_assert_eq(f->entries, to - from);
    return (f->entries - f->new_keys) * 100 / f->entries;
}

Test(lsm_overwrites, old_keys_are_distinguished_from_new_ones, .init = setup_open, .fini = teardown)
{
    uint64_t half;

    cr_assert_eq(flush_keys(0, 400, 0), 0);
    cr_assert_lt(flush_keys(1000, 1400, 0), 5);
    cr_assert_eq(flush_keys(0, 400, 1), 100);
    cr_assert_eq(flush_keys(1000, 1400, 1), 100, "in any of the tables beneath");
    half = flush_keys(200, 600, 2);
    cr_assert(half > 35 && half < 65, "%llu of 100, not half", (unsigned long long)half);
}

Test(lsm_overwrites, those_of_deeper_levels_count, .init = setup_open, .fini = teardown)
{
    uint64_t replaced;

    (void)flush_keys(0, 300, 0);
    (void)flush_keys(0, 300, 1);
    engine_compact_at(&t, 1);
    engine_request_compaction(&t);
    engine_idle(&t);
    cr_assert_eq(engine_stats(&t).table_files[0], 0);
    engine_compact_at(&t, 100);
    replaced = flush_keys(0, 300, 2);
    cr_assert_eq(replaced, 100, "%llu", (unsigned long long)replaced);
}

Test(lsm_overwrites, only_overlapping_tables_limit_the_lookups, .init = setup_open,
     .fini = teardown)
{
    const unsigned tables = KVI_LSM_OVERWRITES_TABLES + 2;

    for (unsigned i = 0; i < tables; i++)
        cr_assert_eq(flush_keys(100 * i, 100 * i + 10, 0), 0, "table %u", i);
    cr_assert_lt(flush_keys(5, 100, 1), 20);
    engine_put(&t, 1, 1);
    engine_put(&t, 100 * tables, 1);
    OK(engine_flush(&t));
    cr_assert_eq(engine_version(&t)->level[0].files[0]->new_keys, 0, "it overlaps all");
}

/* The sample is uniform for any number of entries. */
Test(lsm_overwrites, sample_is_uniform_for_any_number_of_entries)
{
    static kvi_lsm_overwrites g;
    uint64_t even = 0;

    for (uint64_t i = 0; i < 300000; i++)
        kvi_lsm_overwrites_sample(&g, i);
    cr_assert(g.count > KVI_LSM_OVERWRITES_SAMPLE / 4 && g.count <= KVI_LSM_OVERWRITES_SAMPLE);
    for (uint32_t i = 0; i < g.count; i++)
        even += g.hashes[i] % 2 == 0;
    cr_assert(even > g.count / 3 && even < g.count * 2 / 3);
}

/* If a table cannot be opened, the flush continues and counts no replacements in it. */
Test(lsm_overwrites, tables_that_cannot_be_opened_count_for_none, .init = setup_open,
     .fini = teardown)
{
    (void)flush_keys(0, 300, 0);
    engine_put_all(&t, 0, 300, 1);
    engine_idle(&t);
    engine_fail(&t, KVI_SIM_CALL_OPEN, 0, KV_EMFILE);
    OK(engine_flush(&t));
    cr_assert(engine_failed(&t));
    cr_assert_eq(engine_version(&t)->level[0].files[0]->new_keys, 300);
    engine_check(&t, 0, 300, 1);
}
