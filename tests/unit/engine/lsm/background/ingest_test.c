/*
 * Ingested tables are short, so each one takes over from the last whether its data compresses.
 * The simulated workloads check what an ingestion stores (sim/engine/ingestion.h).
 */
#include "engine/lsm/background/ingest.h"

#include "support/rng.h"
#include "unit/engine/lsm/fixture.h"

#define VALUE_LEN 4096u /* at least a block */
#define ENTRIES   4u    /* of an ingestion: too few for a table to give up on compression */

static engine e;
static unsigned next_key, key_stride = 1;
static kvt_rng rng;

static void ended(kvi_lsm_waiter *self, int result)
{
    (void)self;
    cr_assert_eq(result, KV_OK);
}

/* Ingests new keys, of which the first `random` have values that cannot be compressed. Returns the
 * bytes of the new tables. */
static uint64_t ingest(unsigned random)
{
    static uint8_t values[ENTRIES][VALUE_LEN];
    uint64_t before = kvi_version_bytes(engine_version(&e));
    kvi_lsm_ingest_entry entries[ENTRIES];
    kvi_lsm_waiter waiter = {.wake = ended};
    char keys[ENTRIES][16];

    for (unsigned i = 0; i < ENTRIES; i++) {
        for (unsigned k = 0; k < VALUE_LEN; k++)
            values[i][k] = i < random ? (uint8_t)kvt_rng_next(&rng) : 0;
        entries[i] = (kvi_lsm_ingest_entry){.key = engine_key(keys[i], key_stride * i + next_key),
                                            .value = kvi_slice_of(values[i], VALUE_LEN)};
    }
    next_key += ENTRIES;
    OK(kvi_lsm_ingest(e.l, entries, ENTRIES, &waiter));
    engine_idle(&e);
    cr_assert(entries[0].taken && entries[ENTRIES - 1].taken);
    return kvi_version_bytes(engine_version(&e)) - before;
}

Test(lsm_ingest, a_series_of_tables_stops_trying_to_compress_random_data)
{
    kvt_rng_init(&rng, 1);
    engine_begin(&e);
    e.options.shape = kvt_small_sizes;
    e.options.compression = 1;
    engine_open(&e);
    engine_put(&e, next_key++, 0); /* ingested entries take the last flushed sequence number */
    OK(engine_flush(&e));
    cr_assert_lt(ingest(1), 2 * VALUE_LEN);
    for (unsigned i = 0; i < 6; i++)
        (void)ingest(ENTRIES);
    cr_assert_gt(ingest(1), 2 * VALUE_LEN, "each table tries to compress all of its blocks");
    cr_assert_lt(ingest(0), VALUE_LEN, "the first block of a table is not tried");
    cr_assert_lt(ingest(1), 2 * VALUE_LEN, "a success does not end the series of failures");
    engine_end(&e);
}

Test(lsm_ingest, overlapping_tables_are_not_merged_even_after_a_restart)
{
    kvt_rng_init(&rng, 1);
    engine_begin(&e);
    e.options.shape = kvt_small_sizes;
    e.options.shape.table_bytes = ENTRIES * VALUE_LEN;
    engine_open(&e);
    engine_put(&e, next_key++, 0);
    OK(engine_flush(&e));
    key_stride = 100;
    for (unsigned run = 0; run < 4; run++)
        (void)ingest(ENTRIES);
    cr_assert_eq(engine_stats(&e).compactions, 0);
    engine_reopen(&e);
    engine_idle(&e);
    cr_assert_eq(engine_stats(&e).compactions, 0);
    cr_assert_eq(engine_stats(&e).table_files[KV_LEVELS - 4], 1);
    engine_end(&e);
}

Test(lsm_ingest, a_few_long_keys_are_not_worth_a_table)
{
    enum { KEY_LEN = 300, MANY = 200 };
    static const uint32_t COUNTS[] = {MANY / 4, MANY};
    static char keys[MANY][KEY_LEN];
    static kvi_lsm_ingest_entry entries[MANY];
    kvi_lsm_waiter waiter = {.wake = ended};

    engine_begin(&e);
    e.options.shape = (kvi_lsm_sizes){0};
    e.memory = 4 << 20;
    engine_open(&e);
    engine_put(&e, MANY, 0);
    OK(engine_flush(&e));
    for (unsigned c = 0; c < 2; c++) {
        for (unsigned i = 0; i < COUNTS[c]; i++)
            entries[i] =
                (kvi_lsm_ingest_entry){.key = kvi_slice_of(engine_key(keys[i], i).data, KEY_LEN)};
        OK(kvi_lsm_ingest(e.l, entries, COUNTS[c], &waiter));
        engine_idle(&e);
        cr_assert_eq(entries[0].taken, COUNTS[c] == MANY, "%u long keys get a table", COUNTS[c]);
    }
    engine_end(&e);
}
