/*
 * kv_range_size() beside the true number of keys, with the data in memory and in tables.
 */
#include "support/rng.h"
#include "system/base/bytes.h"
#include "unit/api/fixture.h"

#define KEYS  20000u
#define VALUE 50u

static kvt_store t;

static void begin_with(uint8_t layout, unsigned keys)
{
    static const char value[VALUE];
    kv_options o = KV_OPTIONS_INIT;

    o.layout = layout;
    o.mode = KV_STEPPED;
    o.durability = KV_OS;
    o.compression = KV_COMPRESS_NONE;
    kvt_store_start(&t, &o);
    for (uint64_t i = 0; i < keys; i++) {
        uint8_t key[8];

        kvi_put_be64(key, i * 7919 % keys);
        OK(kv_put(t.db, key, sizeof key, value, sizeof value, NULL, NULL));
    }
}

static kv_range range_of(uint64_t from, uint64_t to)
{
    static uint8_t bounds[2][8];
    kv_range range = KV_RANGE_INIT;

    kvi_put_be64(bounds[0], from);
    kvi_put_be64(bounds[1], to);
    range.from = (kv_slice){bounds[0], 8};
    range.to = (kv_slice){bounds[1], 8};
    return range;
}

static kv_size_estimate expect(uint64_t from, uint64_t to, uint64_t keys)
{
    kv_size_estimate e = KV_SIZE_ESTIMATE_INIT;
    kv_range range = range_of(from, to);

    OK(kv_range_size(t.db, &range, &e));
    cr_assert(e.keys * 100 >= keys * 85 && e.keys * 100 <= keys * 115,
              "%llu keys are estimated as %llu", (unsigned long long)keys,
              (unsigned long long)e.keys);
    return e;
}

Test(api_range_size, ranges_of_all_sizes_are_within_15_percent)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    begin_with(KV_ORDERED, KEYS);
    for (unsigned flushed = 0; flushed < 2; flushed++) {
        for (uint64_t keys = 0; keys <= KEYS; keys += keys / 2 + 1) {
            uint64_t from = kvt_rng_below(&rng, KEYS - keys + 1);
            kv_size_estimate e = expect(from, from + keys, keys);

            cr_assert(e.bytes >= e.keys * VALUE && e.bytes <= e.keys * VALUE * 2,
                      "%llu keys are estimated as %llu bytes", (unsigned long long)e.keys,
                      (unsigned long long)e.bytes);
        }
        expect(KEYS, 2 * KEYS, 0);
        expect(9, 3, 0);
        OK(kv_flush(t.db));
    }
    kvt_store_end(&t);
}

Test(api_range_size, deleted_keys_and_other_keyspaces_do_not_count)
{
    for (unsigned flushed = 0; flushed < 2; flushed++) {
        kv_size_estimate e = KV_SIZE_ESTIMATE_INIT;
        kv_range range = range_of(1000, KEYS);
        uint8_t key[8];
        kv *other;

        begin_with(KV_ORDERED, KEYS);
        if (flushed)
            OK(kv_flush(t.db));
        OK(kv_delete_range(t.db, &range, NULL, NULL));
        expect(0, KEYS, 1000);
        for (uint64_t i = 0; i < 100; i += 2) {
            kvi_put_be64(key, i);
            OK(kv_delete(t.db, key, sizeof key, NULL, NULL));
        }
        expect(0, 100, 50);
        OK(kv_space(t.db, "other", NULL, &other));
        for (unsigned i = 0; i < 100; i++)
            kvt_put(other, "again", "and again");
        OK(kv_range_size(other, NULL, &e));
        cr_assert_eq(e.keys, 1);
        OK(kv_close(other));
        kvt_store_end(&t);
    }
}

Test(api_range_size, a_placed_store_estimates_whole_keyspaces)
{
    kv_size_estimate e = KV_SIZE_ESTIMATE_INIT;
    kv_range range = range_of(1, 2);

    begin_with(KV_PLACED, 300);
    cr_assert_eq(kv_range_size(t.db, &range, &e), KV_ENOTSUP);
    cr_assert_eq(kv_range_size(t.db, NULL, NULL), KV_EINVAL);
    cr_assert_eq(e.keys, 0);
    OK(kv_range_size(t.db, NULL, &e));
    cr_assert_eq(e.keys, 300);
    kvt_store_end(&t);
}
