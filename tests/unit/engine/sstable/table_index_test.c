/*
 * The in-memory index of an open table. It finds the same block as a search in the index block,
 * whatever prefixes the keys share, and refuses malformed indexes.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "engine/sstable/block_builder.h"
#include "engine/sstable/table_index.h"
#include "support/sst.h"

static kvt_sst s;
static kvt_rng rng;
static kvi_sst_block_builder builder;
static kvi_sst_index idx;

static void setup(void)
{
    kvt_sst_init(&s, 1 << 20);
    kvt_rng_init(&rng, 7);
    kvi_sst_block_builder_init(&builder, &s.mem);
}

static void teardown(void)
{
    kvi_sst_block_builder_deinit(&builder);
    kvt_sst_deinit(&s);
}

static void add(kvi_slice key, uint64_t tag, uint64_t offset, uint64_t len)
{
    uint8_t value[2 * KVI_VARINT64_MAX];
    uint8_t *end = kvi_put_varint(kvi_put_varint(value, offset), len);

    cr_assert_eq(
        kvi_sst_block_builder_add(&builder, key, tag, kvi_slice_of(value, (size_t)(end - value))),
        KV_OK);
}

static int init(uint64_t data_end)
{
    return kvi_sst_index_init(&idx, &s.ctx, kvi_sst_block_builder_finish(&builder), data_end);
}

/* Few byte values make keys with long common prefixes, and equal first bytes. Several versions make
 * equal keys. */
static void compare_with_model(const kvt_shape *shape)
{
    kvt_model wanted, asked;

    kvt_model_random(&wanted, &rng, shape);
    kvt_model_random(&asked, &rng, shape);
    for (size_t i = 0; i < wanted.count; i++)
        add(wanted.entries[i].key, wanted.entries[i].tag, 100 * i, 100);
    cr_assert_eq(init(100 * wanted.count), KV_OK);
    cr_assert_eq(idx.count, wanted.count);
    cr_assert_eq(kvi_sst_index_handle(&idx, idx.count - 1).offset, 100 * (wanted.count - 1));
    cr_assert_eq(kvi_sst_index_handle(&idx, idx.count - 1).len, 100);
    cr_assert_eq(kvi_budget_held(&s.budget, KVI_BUDGET_TABLE), idx.bytes);
    for (int of_both = 0; of_both < 2; of_both++) {
        const kvt_model *m = of_both ? &wanted : &asked;

        for (size_t i = 0; i < m->count; i++) {
            kvi_slice key = m->entries[i].key;

            for (int way = -1; way <= 1; way++) {
                uint64_t tag = m->entries[i].tag + (uint64_t)(int64_t)way;

                cr_assert_eq(kvi_sst_index_search(&idx, key, tag),
                             kvt_model_seek(&wanted, key, tag));
            }
        }
    }
    kvi_sst_index_deinit(&idx, &s.ctx);
    cr_assert_eq(kvi_budget_held(&s.budget, KVI_BUDGET_TABLE), 0);
    kvi_sst_block_builder_reset(&builder);
    kvt_model_deinit(&wanted);
    kvt_model_deinit(&asked);
}

Test(table_index, agrees_with_a_linear_search, .init = setup, .fini = teardown)
{
    static const kvt_shape shapes[] = {
        {200, 4, 1, 0, 26}, {200, 30, 1, 0, 1}, {200, 12, 3, 0, 2},
        {1, 5, 9, 0, 2},    {50, 40, 40, 0, 1},
    };

    for (size_t round = 0; round < 20; round++)
        for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++)
            compare_with_model(&shapes[i]);
}

Test(table_index, skips_the_common_prefix_of_all_keys, .init = setup, .fini = teardown)
{
    add(kvi_slice_of("common/a", 8), 0, 0, 100);
    add(kvi_slice_of("common/c", 8), 0, 100, 100);
    cr_assert_eq(init(200), KV_OK);
    cr_assert_eq(idx.skip, 7);
    cr_assert_eq(kvi_sst_index_search(&idx, kvi_slice_of("comm", 4), 0), 0);
    cr_assert_eq(kvi_sst_index_search(&idx, kvi_slice_of("common/b", 8), 0), 1);
    cr_assert_eq(kvi_sst_index_search(&idx, kvi_slice_of("d", 1), 0), 2);
    cr_assert_eq(kvi_sst_index_search(&idx, kvi_slice_of(NULL, 0), 0), 0);
    kvi_sst_index_deinit(&idx, &s.ctx);
}

/* The first block has the store's own records, whose keys lack the prefix of the other keys. */
Test(table_index, skips_a_prefix_that_the_first_key_lacks, .init = setup, .fini = teardown)
{
    static const char *const firsts[] = {"",       "a",       "azzzzzzzzz", "comm",
                                         "common", "common/", "common/a"};
    static const char *const others[] = {"common/b", "common/bb", "common/c", "common/d",
                                         "common/e", "common0",   "d"};
    const char *keys[] = {NULL, "common/b", "common/d"};
    const size_t count = sizeof firsts / sizeof *firsts;

    for (size_t first = 0; first < count; first++) {
        keys[0] = firsts[first];
        for (size_t i = 0; i < 3; i++)
            add(kvi_slice_of(keys[i], strlen(keys[i])), 0, 100 * i, 100);
        cr_assert_eq(init(300), KV_OK);
        cr_assert_eq(idx.skip, 7);
        for (size_t i = 0; i < count + sizeof others / sizeof *others; i++) {
            const char *key = i < count ? firsts[i] : others[i - count];
            uint32_t block = 0;

            while (block < 3 && strcmp(keys[block], key) < 0)
                block++;
            cr_assert_eq(kvi_sst_index_search(&idx, kvi_slice_of(key, strlen(key)), 0), block,
                         "'%s' with the first key '%s'", key, keys[0]);
        }
        kvi_sst_index_deinit(&idx, &s.ctx);
        kvi_sst_block_builder_reset(&builder);
    }
}

Test(table_index, refuses_a_malformed_index, .init = setup, .fini = teardown)
{
    static const struct {
        const char *first, *second;
        uint64_t offset, len;
    } bad[] = {
        {"b", "a", 100, 100}, /* out of order */
        {"a", "a", 100, 100}, /* the same entry twice */
        {"a", "b", 110, 90},  /* a gap before the block */
        {"a", "b", 100, 110}, /* ends past the end of the data */
        {"a", "b", 100, 90},  /* ends before the end of the data */
        {"a", "b", 100, 3},   /* too short for a trailer */
    };

    cr_assert_eq(kvi_sst_index_init(&idx, &s.ctx, kvi_slice_of("", 0), 200), KV_ECORRUPT);
    cr_assert_eq(init(200), KV_ECORRUPT); /* no entries */
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        kvi_sst_block_builder_reset(&builder);
        add(kvi_slice_of(bad[i].first, 1), 0, 0, 100);
        add(kvi_slice_of(bad[i].second, 1), 0, bad[i].offset, bad[i].len);
        cr_assert_eq(init(200), KV_ECORRUPT, "%zu", i);
    }
    kvi_sst_block_builder_reset(&builder);
    add(kvi_slice_of("a", 1), 0, 0, 100);
    kvt_failmem_arm(&s.failmem, 0, true);
    cr_assert_eq(init(100), KV_ENOMEM);
    (void)kvt_failmem_disarm(&s.failmem);
}
