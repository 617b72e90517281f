/*
 * Marks of reads, compared with a second get after random changes of every kind.
 */
#include "engine/lsm/read/read_mark.h"

#include "engine/lsm/background/ingest.h"
#include "support/rng.h"
#include "unit/engine/lsm/fixture.h"

#define KEYS   40u /* keys that a round may change */
#define ROUNDS 600u

static engine e;
static kvt_rng rng;
static unsigned edition, ingested;

/* Returns 0 for an absent key. */
static unsigned edition_of(unsigned i)
{
    unsigned found = 0;
    int r = engine_get(&e, i, KVI_LSM_SEQ_LATEST, &found);

    cr_assert(r == KV_OK || r == KV_ENOTFOUND);
    return r == KV_OK ? found : 0;
}

static void ingest_from(unsigned first)
{
    char keys[KEYS][16], values[KEYS][ENGINE_VALUE_LEN];
    kvi_lsm_ingest_entry entries[KEYS];
    engine_waiter w = engine_waiter_new();

    for (unsigned i = 0; i < KEYS; i++)
        entries[i] = (kvi_lsm_ingest_entry){.key = engine_key(keys[i], first + i),
                                            .value = engine_value(values[i], first + i, edition)};
    OK(kvi_lsm_ingest(e.l, entries, KEYS, &w.waiter));
    engine_idle(&e);
    ingested += entries[0].taken;
}

static void change(unsigned first)
{
    unsigned i = first + (unsigned)kvt_rng_below(&rng, KEYS - 3);

    edition = edition % 99 + 1;
    switch (kvt_rng_below(&rng, 12)) {
    case 0:
        ingest_from(first);
        break;
    case 1:
        OK(engine_flush(&e));
        engine_idle(&e);
        break;
    case 2:
        engine_delete_range(&e, i, i + 3);
        break;
    case 3:
        engine_delete(&e, i);
        break;
    case 4:
    case 5: /* other keys fill the memtable */
        engine_put_all(&e, 0, KEYS, edition);
        break;
    default:
        engine_put(&e, i, edition);
    }
}

Test(lsm_read_mark, unchanged_key_has_the_result_of_the_first_get)
{
    unsigned spared = 0;

    kvt_rng_init(&rng, 1);
    engine_begin(&e);
    e.options.shape = kvt_small_sizes;
    engine_open(&e);
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned first = KEYS * (1 + round / 4), before[KEYS]; /* only new keys are ingested */
        kvi_lsm_read_mark mark = kvi_lsm_read_mark_now(e.l);
        char key[16];

        for (unsigned i = 0; i < KEYS; i++) {
            before[i] = edition_of(first + i);
            cr_assert(kvi_lsm_is_unchanged(e.l, engine_key(key, first + i), mark));
        }
        for (uint64_t n = 1 + kvt_rng_below(&rng, 4); n > 0; n--)
            change(first);
        for (unsigned i = 0; i < KEYS; i++) {
            if (!kvi_lsm_is_unchanged(e.l, engine_key(key, first + i), mark))
                continue;
            cr_assert_eq(edition_of(first + i), before[i], "round %u: a change is missed", round);
            spared++;
        }
    }
    cr_assert_gt(spared, ROUNDS * KEYS / 4);
    cr_assert_gt(ingested, 0);
    engine_end(&e);
}
