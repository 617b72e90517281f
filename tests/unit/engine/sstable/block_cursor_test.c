/*
 * The cursor and the search in a block, compared with the sorted entries from which the block was
 * built, and with bytes that are not a block.
 */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/block_builder.h"
#include "engine/sstable/block_cursor.h"
#include "engine/sstable/block_search.h"
#include "support/sst.h"
#include "system/base/bytes.h"

static kvt_failmem failmem;
static kvi_mem mem;
static kvi_sst_block_builder builder;
static kvi_sst_block_cursor cursor;
static kvt_model model;

static void setup(void)
{
    kvt_failmem_init(&failmem, &mem);
    kvi_sst_block_builder_init(&builder, &mem);
    memset(&cursor, 0, sizeof cursor);
    memset(&model, 0, sizeof model);
}

static void teardown(void)
{
    kvt_model_deinit(&model);
    kvi_sst_block_builder_deinit(&builder);
    cr_assert_eq(kvt_failmem_live(&failmem), 0);
}

static kvi_slice build(void)
{
    kvi_sst_block_builder_reset(&builder);
    for (size_t i = 0; i < model.count; i++) {
        const kvt_entry *e = &model.entries[i];

        cr_assert_eq(kvi_sst_block_builder_add(&builder, e->key, e->tag, e->value), KV_OK);
    }
    return kvi_sst_block_builder_finish(&builder);
}

/* Makes a copy in an exact allocation, so that a sanitizer sees any read outside of it. */
static uint8_t *tight_copy(kvi_slice raw)
{
    uint8_t *copy = malloc(raw.len > 0 ? raw.len : 1);

    cr_assert_not_null(copy);
    if (raw.len > 0)
        memcpy(copy, raw.data, raw.len);
    return copy;
}

static void is_on_entry(size_t i)
{
    if (i >= model.count) {
        cr_assert(!cursor.c.valid, "stands although nothing is there");
        return;
    }
    cr_assert(cursor.c.valid, "nothing at %zu of %zu", i, model.count);
    cr_assert(kvt_entry_same(&model.entries[i], cursor.c.key, cursor.c.tag, cursor.c.value),
              "another entry at %zu of %zu", i, model.count);
}

static void check_walks(void)
{
    cr_assert_eq(kvi_sst_block_cursor_first(&cursor), KV_OK);
    for (size_t i = 0; i <= model.count; i++) {
        is_on_entry(i);
        if (cursor.c.valid)
            cr_assert_eq(kvi_sst_block_cursor_next(&cursor), KV_OK);
    }
    cr_assert_eq(kvi_sst_block_cursor_last(&cursor), KV_OK);
    for (size_t i = model.count; i-- > 0;) {
        is_on_entry(i);
        cr_assert_eq(kvi_sst_block_cursor_prev(&cursor), KV_OK);
    }
    cr_assert(!cursor.c.valid);
}

/* Checks a seek and a get of one position, and moves in both directions after the seek. */
static void check_place(kvi_slice raw, kvi_slice key, uint64_t tag)
{
    size_t i = kvt_model_seek(&model, key, tag);
    const kvt_entry *wanted = kvt_model_get(&model, key, tag);
    bool found = !wanted;
    uint64_t found_tag = 0;
    kvi_slice value = {NULL, 0};

    cr_assert_eq(kvi_sst_block_cursor_seek(&cursor, key, tag), KV_OK);
    is_on_entry(i);
    if (cursor.c.valid) {
        cr_assert_eq(kvi_sst_block_cursor_prev(&cursor), KV_OK);
        is_on_entry(i > 0 ? i - 1 : model.count);
        cr_assert_eq(kvi_sst_block_cursor_seek(&cursor, key, tag), KV_OK);
        cr_assert_eq(kvi_sst_block_cursor_next(&cursor), KV_OK);
        is_on_entry(i + 1);
    }
    cr_assert_eq(kvi_sst_block_get(raw, key, tag, &found, &found_tag, &value), KV_OK);
    cr_assert_eq(found, wanted != NULL);
    cr_assert(!wanted || kvt_entry_same(wanted, key, found_tag, value));
}

static void check_places(kvi_slice raw, kvt_rng *rng, size_t key_max, unsigned letters)
{
    uint8_t *key = malloc(key_max + 2);

    cr_assert_not_null(key);
    for (size_t i = 0; i < model.count; i++) {
        const kvt_entry *e = &model.entries[i];

        check_place(raw, e->key, e->tag);
        check_place(raw, e->key, e->tag + 1);
        check_place(raw, e->key, e->tag - 1);
        check_place(raw, e->key, 0);
        check_place(raw, e->key, KVI_TAG_NEWEST);
        if (e->key.len > 0)
            check_place(raw, kvi_slice_of(e->key.data, e->key.len - 1), e->tag);
        memcpy(key, e->key.data, e->key.len);
        key[e->key.len] = 0;
        check_place(raw, kvi_slice_of(key, e->key.len + 1), e->tag);
    }
    for (size_t i = 0; i < 500; i++) {
        size_t len = (size_t)kvt_rng_below(rng, key_max + 2);

        for (size_t j = 0; j < len; j++)
            key[j] = (uint8_t)(255 - kvt_rng_below(rng, letters + 1));
        check_place(raw, kvi_slice_of(key, len), kvt_rng_below(rng, 1000) << 8);
    }
    check_place(raw, kvi_slice_of(NULL, 0), 0);
    free(key);
}

static void check_shape(const kvt_shape *shape, uint64_t seed)
{
    kvi_slice raw;
    uint8_t *copy;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    kvt_model_random(&model, &rng, shape);
    raw = build();
    copy = tight_copy(raw);
    raw.data = copy;
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, raw), KV_OK);
    check_walks();
    check_places(raw, &rng, shape->key_max, shape->letters);
    free(copy);
    kvt_model_deinit(&model);
}

Test(block_cursor, agrees_with_the_model, .init = setup, .fini = teardown)
{
    static const kvt_shape shapes[] = {
        {1, 10, 1, 10, 26},   {2, 1, 1, 0, 2},    {40, 3, 4, 20, 3},
        {100, 24, 2, 100, 4}, {60, 12, 20, 5, 2}, {30, 400, 2, 300, 2},
        {200, 2, 1, 3, 256},  {1, 5, 300, 8, 3},  {50, 40, 1, 0, 1},
    };

    for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++) {
        for (uint64_t seed = 1; seed <= 3; seed++)
            check_shape(&shapes[i], seed);
    }
}

Test(block_cursor, takes_keys_of_64_kib_and_values_of_1_mib, .init = setup, .fini = teardown)
{
    static const kvt_shape shape = {12, 70000, 2, 1 << 20, 1};
    kvt_rng rng;
    kvi_slice raw;

    kvt_rng_init(&rng, 7);
    kvt_model_random(&model, &rng, &shape);
    raw = build();
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, raw), KV_OK);
    check_walks();
    for (size_t i = 0; i < model.count; i++)
        check_place(raw, model.entries[i].key, model.entries[i].tag);
}

Test(block_cursor, is_invalid_over_an_empty_block, .init = setup, .fini = teardown)
{
    for (int i = 0; i < 2; i++) {
        kvi_slice raw = i == 0 ? kvi_slice_of(NULL, 0) : build();

        cr_assert_eq(kvi_sst_block_cursor_set(&cursor, raw), KV_OK);
        check_walks();
        cr_assert_eq(kvi_sst_block_cursor_seek(&cursor, kvi_slice_of("k", 1), 0), KV_OK);
        cr_assert(!cursor.c.valid);
    }
}

/* --- malformed blocks ---------------------------------------------------------------------- */

/* Runs a cursor and a search. With any bytes they must end, agree with each other, and read nothing
 * outside of the block. */
static void survives(kvi_slice raw)
{
    size_t steps = 0;
    kvi_slice key = {"key00000002", 11}, value;
    bool found = false;
    uint64_t tag;
    int err = kvi_sst_block_cursor_set(&cursor, raw);
    int get_err = kvi_sst_block_get(raw, key, KVI_TAG_NEWEST, &found, &tag, &value);

    if (err || raw.len == 0) {
        cr_assert_eq(err, raw.len > 0 ? KV_ECORRUPT : KV_OK);
        cr_assert_eq(get_err, KV_ECORRUPT);
        return;
    }
    err = kvi_sst_block_cursor_seek(&cursor, key, KVI_TAG_NEWEST);
    cr_assert_eq(err, get_err);
    if (found) {
        cr_assert(cursor.c.valid && cursor.c.tag == tag && kvi_slice_eq(cursor.c.key, key));
        cr_assert_eq(cursor.c.value.data, value.data);
    }
    for (err = kvi_sst_block_cursor_first(&cursor); !err && cursor.c.valid; steps++)
        err = kvi_sst_block_cursor_next(&cursor);
    cr_assert(err == KV_OK || err == KV_ECORRUPT);
    for (err = kvi_sst_block_cursor_last(&cursor); !err && cursor.c.valid; steps++)
        err = kvi_sst_block_cursor_prev(&cursor);
    cr_assert(err == KV_OK || err == KV_ECORRUPT);
    cr_assert(steps <= 2 * raw.len);
}

Test(block_cursor, survives_each_flipped_bit_and_each_truncation, .init = setup, .fini = teardown)
{
    kvi_slice raw;
    uint8_t *copy;

    kvt_model_counted(&model, 8, 5);
    raw = build();
    copy = tight_copy(raw);
    for (size_t i = 0; i < raw.len * 8; i++) {
        copy[i / 8] ^= (uint8_t)(1u << i % 8);
        survives(kvi_slice_of(copy, raw.len));
        copy[i / 8] ^= (uint8_t)(1u << i % 8);
    }
    free(copy);
    for (size_t len = 0; len < raw.len; len++) {
        copy = tight_copy(kvi_slice_of(raw.data, len));
        survives(kvi_slice_of(copy, len));
        free(copy);
    }
}

Test(block_cursor, survives_random_bytes_with_plausible_slots, .init = setup, .fini = teardown)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 99);
    for (size_t round = 0; round < 20000; round++) {
        uint32_t count = (uint32_t)kvt_rng_below(&rng, 5);
        size_t head = KVI_SST_PAYLOAD_HEAD + count * KVI_SST_SLOT_LEN;
        size_t len = head + (size_t)kvt_rng_below(&rng, 120);
        uint8_t *raw = malloc(len);

        cr_assert_not_null(raw);
        for (size_t i = head; i < len; i++)
            raw[i] = (uint8_t)(kvt_rng_below(&rng, 4) == 0 ? kvt_rng_next(&rng)
                                                           : kvt_rng_below(&rng, 12));
        kvi_put_u32(raw, count);
        kvi_put_u32(raw + 4, (uint32_t)kvt_rng_below(&rng, 14));
        for (uint32_t i = 0; i < count; i++)
            kvi_put_u64(raw + KVI_SST_PAYLOAD_HEAD + i * KVI_SST_SLOT_LEN,
                        kvt_rng_below(&rng, 3) << 32 | kvt_rng_below(&rng, len + 2));
        survives(kvi_slice_of(raw, len));
        free(raw);
    }
}

Test(block_cursor, refuses_a_senseless_head, .init = setup, .fini = teardown)
{
    uint8_t raw[2 * (KVI_SST_SLOT_LEN + KVI_SST_ENTRY_MIN) + KVI_SST_PAYLOAD_HEAD] = {0};

    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, sizeof raw)), KV_OK);
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, 7)), KV_ECORRUPT);
    kvi_put_u32(raw, 2);
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, sizeof raw)), KV_OK);
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, sizeof raw - 1)),
                 KV_ECORRUPT); /* more entries than fit into the block */
    kvi_put_u32(raw, UINT32_MAX);
    cr_assert_eq(kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, sizeof raw)), KV_ECORRUPT);
    cr_assert_eq(
        kvi_sst_block_cursor_set(&cursor, kvi_slice_of(raw, (size_t)KVI_SST_BLOCK_MAX + 1)),
        KV_ECORRUPT);
}
