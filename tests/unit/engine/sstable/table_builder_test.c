/*
 * Building tables: the returned properties, the writes, the memory charged, and the index entries.
 */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/block_cursor.h"
#include "support/sst.h"
#include "system/base/bytes.h"

static kvt_sst s;
static kvt_memfile file;
static kvt_model model;

static const kvi_sst_builder_options plain = {5, 512, KV_COMPRESS_NONE};
static const kvi_sst_builder_options zstd = {5, 512, 1};

static void setup(void)
{
    kvt_sst_init(&s, 32 << 20); /* the least budget with writes of the full size */
    kvt_memfile_init(&file);
    memset(&model, 0, sizeof model);
}

static void teardown(void)
{
    kvt_model_deinit(&model);
    kvt_memfile_deinit(&file);
    kvt_sst_deinit(&s);
}

Test(builder, reports_the_table_that_it_wrote, .init = setup, .fini = teardown)
{
    static const kvt_shape shape = {300, 20, 3, 50, 3};
    kvi_sst_built built;
    uint64_t deletes = 0, raw = 0, low = UINT64_MAX, high = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvt_model_random(&model, &rng, &shape);
    for (size_t i = 0; i < model.count; i++) {
        const kvt_entry *e = &model.entries[i];

        deletes += kvi_tag_kind(e->tag) == KVI_KIND_DELETE;
        raw += e->key.len + e->value.len;
        low = kvi_min_u64(low, kvi_tag_seq(e->tag));
        high = kvi_max_u64(high, kvi_tag_seq(e->tag));
    }
    cr_assert_eq(kvt_sst_build(&s, &model, &zstd, &file, &built), KV_OK);
    cr_assert_eq(built.file_size, file.len);
    cr_assert_eq(built.entries, model.count);
    cr_assert_eq(built.deletes, deletes);
    cr_assert_eq(built.raw_bytes, raw);
    cr_assert_eq(built.seq_min, low);
    cr_assert_eq(built.seq_max, high);
    cr_assert(kvi_slice_eq(built.smallest, model.entries[0].key));
    cr_assert(kvi_slice_eq(built.largest, model.entries[model.count - 1].key));
}

Test(builder, compresses_blocks_that_shrink, .init = setup, .fini = teardown)
{
    kvi_sst_built small, large;

    kvt_model_counted(&model, 1000, 100);
    cr_assert_eq(kvt_sst_build(&s, &model, &plain, &file, &large), KV_OK);
    file.len = 0;
    cr_assert_eq(kvt_sst_build(&s, &model, &zstd, &file, &small), KV_OK);
    cr_assert(small.file_size < large.file_size * 9 / 10);
}

/* Builds a table from the entries of `file`, as a merge does. Returns its size. */
static uint64_t rebuild(int compression, uint64_t added_to_tags)
{
    const kvi_sst_builder_options options = {6, 512, compression};
    kvt_memfile source = file, copy;
    kvi_sst_table *table;
    kvi_sst_builder *b;
    kvi_sst_built built;
    kvi_cursor *c;

    kvt_memfile_init(&copy);
    cr_assert_eq(kvi_sst_table_open(&s.ctx, &source.base, 5, &table), KV_OK);
    cr_assert_eq(kvi_sst_table_cursor(table, KVI_SST_BYPASS_CACHE, &c), KV_OK);
    cr_assert_eq(kvi_sst_builder_new(&s.ctx, &options, &copy.base, &b), KV_OK);
    for (int err = c->ops->first(c); err || c->valid; err = c->ops->next(c)) {
        cr_assert_eq(err, KV_OK);
        kvi_sst_builder_reuse_next(b, kvi_sst_table_cursor_packed(c->block));
        cr_assert_eq(kvi_sst_builder_add(b, c->key, c->tag + added_to_tags, c->value), KV_OK);
    }
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    kvi_sst_builder_free(b);
    c->ops->close(c);
    kvi_sst_table_close(table);
    cr_assert_eq(kvi_sst_table_open(&s.ctx, &copy.base, 6, &table), KV_OK);
    cr_assert_eq(kvi_sst_table_cursor(table, KVI_SST_BYPASS_CACHE, &c), KV_OK);
    for (size_t i = 0; i < model.count; i++) {
        cr_assert_eq(i == 0 ? c->ops->first(c) : c->ops->next(c), KV_OK);
        cr_assert(kvt_entry_same(&model.entries[i], c->key, c->tag - added_to_tags, c->value));
    }
    c->ops->close(c);
    kvi_sst_table_close(table);
    kvt_memfile_deinit(&copy);
    return built.file_size;
}

/* Returns the size of a table of large values, in which only Huffman codes compress the digits. */
static uint64_t build_large_values(int compression)
{
    const kvi_sst_builder_options options = {5, 512, compression};
    kvi_sst_built built;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvt_model_counted(&model, 20, 8000);
    for (size_t i = 0; i < model.count; i++) {
        uint8_t *value = model.bytes + (kvi_slice_bytes(model.entries[i].value) - model.bytes);

        for (size_t at = 0; at < 8000; at++)
            value[at] = at < 4000 ? (uint8_t)('0' + kvt_rng_below(&rng, 8)) : 0;
    }
    cr_assert_eq(kvt_sst_build(&s, &model, &options, &file, &built), KV_OK);
    return built.file_size;
}

Test(builder, copies_the_frames_of_an_unchanged_large_value, .init = setup, .fini = teardown)
{
    uint64_t size = build_large_values(1);

    cr_assert_lt(rebuild(KV_COMPRESS_FAST, 0), size + size / 32);
    cr_assert_gt(rebuild(KV_COMPRESS_FAST, kvi_tag(1, 0)), size + size / 4);
    cr_assert_gt(rebuild(KV_COMPRESS_NONE, 0), 20 * 8000);
}

Test(builder, compresses_a_large_value_again_if_that_is_better, .init = setup, .fini = teardown)
{
    uint64_t size = build_large_values(KV_COMPRESS_FAST);

    cr_assert_lt(rebuild(1, 0), size - size / 5);
}

Test(builder, writes_in_large_pieces, .init = setup, .fini = teardown)
{
    kvi_sst_built built;

    kvt_model_counted(&model, 20000, 100);
    cr_assert_eq(kvt_sst_build(&s, &model, &plain, &file, &built), KV_OK);
    cr_assert(file.writes <= built.file_size / KVI_SST_WRITE_CHUNK + 1);
    cr_assert(file.writes > 5);
}

Test(builder, knows_its_size_as_it_goes, .init = setup, .fini = teardown)
{
    kvi_sst_builder *b;
    kvi_sst_built built;
    uint64_t before = 0;

    kvt_model_counted(&model, 5000, 100);
    cr_assert_eq(kvi_sst_builder_new(&s.ctx, &plain, &file.base, &b), KV_OK);
    for (size_t i = 0; i < model.count; i++) {
        const kvt_entry *e = &model.entries[i];

        cr_assert_eq(kvi_sst_builder_add(b, e->key, e->tag, e->value), KV_OK);
        cr_assert(kvi_sst_builder_size(b) >= before);
        before = kvi_sst_builder_size(b);
        cr_assert_eq(kvi_sst_builder_entries(b), i + 1);
    }
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    cr_assert(built.file_size >= before);
    cr_assert(built.file_size < before * 11 / 10);
    cr_assert(kvi_budget_held(&s.budget, KVI_BUDGET_WORK) > KVI_SST_WRITE_CHUNK);
    kvi_sst_builder_free(b);
    kvi_sst_builder_free(NULL);
    cr_assert_eq(kvi_budget_held(&s.budget, KVI_BUDGET_WORK), 0);
}

Test(builder, passes_on_each_failed_write, .init = setup, .fini = teardown)
{
    size_t writes;

    kvt_model_counted(&model, 10000, 100);
    cr_assert_eq(kvt_sst_build(&s, &model, &plain, &file, NULL), KV_OK);
    writes = file.writes;
    cr_assert(writes > 2);
    for (size_t n = 0; n < writes; n++) {
        file.len = file.writes = 0;
        file.write_err = KV_ENOSPC;
        file.write_err_at = n;
        cr_assert_eq(kvt_sst_build(&s, &model, &plain, &file, NULL), KV_ENOSPC);
    }
}

Test(builder, survives_each_failed_allocation, .init = setup, .fini = teardown)
{
    size_t live = kvt_failmem_live(&s.failmem);
    bool failed = true;
    size_t n;

    kvt_model_counted(&model, 300, 20);
    for (n = 0; failed; n++) {
        int err;

        file.len = 0;
        kvt_failmem_arm(&s.failmem, n, false);
        err = kvt_sst_build(&s, &model, &plain, &file, NULL);
        failed = kvt_failmem_disarm(&s.failmem);
        cr_assert_eq(err, failed ? KV_ENOMEM : KV_OK, "allocation %zu", n);
        cr_assert_eq(kvt_failmem_live(&s.failmem), live);
        cr_assert_eq(kvi_budget_held(&s.budget, KVI_BUDGET_WORK), 0);
    }
    cr_assert(n > 20);
}

/* The size of the filter depends on the number of keys, not of their versions. */
Test(builder, counts_a_key_once_in_the_filter, .init = setup, .fini = teardown)
{
    static const kvt_shape shape = {1, 5, 1000, 10, 26};
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvt_model_random(&model, &rng, &shape);
    cr_assert(model.count > 100);
    cr_assert_eq(kvt_sst_build(&s, &model, &plain, &file, NULL), KV_OK);
    cr_assert_eq(kvi_get_u64(file.data + file.len - KVI_SST_FOOTER_LEN + 24),
                 KVI_SST_FILTER_LINE + 8 + KVI_SST_TRAILER_LEN);
}

/* --- the index ---------------------------------------------------------------------------- */

/* Returns the uncompressed index block of the table in file, found through the footer. */
static kvi_slice raw_index(void)
{
    const uint8_t *footer = file.data + file.len - KVI_SST_FOOTER_LEN;
    uint64_t offset = kvi_get_u64(footer), len = kvi_get_u64(footer + 8);

    return kvi_slice_of(file.data + offset, (size_t)len - KVI_SST_TRAILER_LEN);
}

/* Builds a table with these two keys in two blocks, and checks the index key between them. */
static void between(const char *left, const char *right, const char *wanted)
{
    static const kvi_sst_builder_options tiny = {5, 1, KV_COMPRESS_NONE};
    uint64_t left_tag = kvi_tag(9, KVI_KIND_PUT);
    kvt_entry entries[2] = {
        {{left, strlen(left)}, left_tag, {"", 0}},
        {{right, strlen(right)}, kvi_tag(8, KVI_KIND_PUT), {"", 0}},
    };
    kvt_model two = {entries, 2, NULL};
    kvi_sst_block_cursor index = {.at = 0};

    file.len = 0;
    cr_assert_eq(kvt_sst_build(&s, &two, &tiny, &file, NULL), KV_OK);
    cr_assert_eq(kvi_sst_block_cursor_set(&index, raw_index()), KV_OK);
    cr_assert_eq(kvi_sst_block_cursor_first(&index), KV_OK);
    cr_assert(kvi_slice_eq(index.c.key, kvi_slice_of(wanted, strlen(wanted))),
              "%s | %s: %.*s, not %s", left, right, (int)index.c.key.len,
              (const char *)index.c.key.data, wanted);
    cr_assert_eq(index.c.tag, strcmp(left, wanted) == 0 ? left_tag : 0);
    cr_assert_eq(kvi_sst_block_cursor_next(&index), KV_OK);
    cr_assert(kvi_slice_eq(index.c.key, entries[1].key), "the last key stays whole");
    cr_assert_eq(index.c.tag, entries[1].tag);
    cr_assert_eq(kvi_sst_block_cursor_next(&index), KV_OK);
    cr_assert(!index.c.valid);
}

Test(builder, shortens_keys_of_the_index, .init = setup, .fini = teardown)
{
    between("abcdef", "abxyz", "abd");
    between("abcdef", "abd", "abce");
    between("abcdef", "abdx", "abd");
    between("abcdef", "abcdefg", "abcdef");
    between("", "a", "");
    between("a", "b", "a");
    between("a", "c", "a");
    between("abc", "abd", "abc");
    between("az", "b", "az");
    between("aza", "b", "a{");
    between("a\xff\xff", "b", "a\xff\xff");
    between("a\xff\xff\x01z", "b", "a\xff\xff\x02");
    between("k1", "k2zzz", "k1");
    between("key00000999", "key00001000", "key00001");
    between("a\xfexx", "a\xff", "a\xfey");
    between("a\xfexx",
            "a\xff"
            "1",
            "a\xff");
}

Test(builder, gives_a_large_value_its_own_block, .init = setup, .fini = teardown)
{
    static const uint8_t value[4000];
    static const size_t lens[] = {10, 10, sizeof value, 10};
    kvi_sst_block_cursor index = {.at = 0};
    kvi_sst_builder *b;
    kvi_sst_built built;
    unsigned blocks = 0;

    cr_assert_eq(kvi_sst_builder_new(&s.ctx, &plain, &file.base, &b), KV_OK);
    for (uint8_t i = 0; i < 4; i++)
        cr_assert_eq(kvi_sst_builder_add(b, kvi_slice_of(&i, 1), kvi_tag(1, KVI_KIND_PUT),
                                         kvi_slice_of(value, lens[i])),
                     KV_OK);
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    kvi_sst_builder_free(b);
    cr_assert_eq(kvi_sst_block_cursor_set(&index, raw_index()), KV_OK);
    cr_assert_eq(kvi_sst_block_cursor_first(&index), KV_OK);
    for (; index.c.valid; blocks++)
        cr_assert_eq(kvi_sst_block_cursor_next(&index), KV_OK);
    cr_assert_eq(blocks, 3);
}

/* Builds the model with aligned blocks. Returns the percentage of blocks that lie in one page. */
static unsigned aligned_percent(void)
{
    static const kvi_sst_builder_options options = {5, 4096, KV_COMPRESS_NONE};
    kvi_sst_block_cursor index = {.at = 0};
    unsigned blocks = 0, aligned = 0;
    kvi_sst_builder *b;
    kvi_sst_built built;

    file.len = 0;
    cr_assert_eq(kvi_sst_builder_new(&s.ctx, &options, &file.base, &b), KV_OK);
    kvi_sst_builder_align_blocks(b);
    for (const kvt_entry *e = model.entries; e < model.entries + model.count; e++)
        cr_assert_eq(kvi_sst_builder_add(b, e->key, e->tag, e->value), KV_OK);
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    kvi_sst_builder_free(b);
    cr_assert_eq(kvi_sst_block_cursor_set(&index, raw_index()), KV_OK);
    for (int err = kvi_sst_block_cursor_first(&index); !err && index.c.valid; blocks++) {
        const uint8_t *p = index.c.value.data, *end = p + index.c.value.len;
        uint32_t offset, len;

        cr_assert(kvi_get_varint32(kvi_get_varint32(p, end, &offset), end, &len));
        aligned += offset % 4096 + len <= 4096;
        err = kvi_sst_block_cursor_next(&index);
    }
    return aligned * 100 / blocks;
}

Test(builder, aligns_blocks_if_that_takes_little_padding, .init = setup, .fini = teardown)
{
    static const kvi_sst_builder_options unaligned = {5, 4096, KV_COMPRESS_NONE};

    for (size_t value_len = 10; value_len < 3000; value_len += value_len / 2) {
        kvi_sst_built built;
        unsigned percent;

        kvt_model_counted(&model, 200000 / value_len, value_len);
        file.len = 0;
        cr_assert_eq(kvt_sst_build(&s, &model, &unaligned, &file, &built), KV_OK);
        percent = aligned_percent();
        cr_assert(percent == 100 || value_len > 200, "values of %zu bytes", value_len);
        cr_assert_leq(file.len, built.file_size + built.file_size / 15);
        kvt_model_deinit(&model);
    }
}

/* For any keys: an index key is at or above all entries of its block and below all entries of the
 * next. */
Test(builder, index_entries_part_the_blocks, .init = setup, .fini = teardown)
{
    static const kvi_sst_builder_options o = {5, 120, KV_COMPRESS_NONE};
    static const kvt_shape shapes[] = {
        {400, 10, 1, 10, 2}, {100, 6, 12, 20, 256}, {300, 30, 3, 9, 1}};

    for (uint64_t seed = 0; seed < 12; seed++) {
        kvi_sst_block_cursor index = {.at = 0};
        kvt_rng rng;
        size_t i = 0, blocks = 0;

        kvt_rng_init(&rng, seed);
        kvt_model_random(&model, &rng, &shapes[seed % 3]);
        file.len = 0;
        cr_assert_eq(kvt_sst_build(&s, &model, &o, &file, NULL), KV_OK);
        cr_assert_eq(kvi_sst_block_cursor_set(&index, raw_index()), KV_OK);
        cr_assert_eq(kvi_sst_block_cursor_first(&index), KV_OK);
        for (; index.c.valid; blocks++) {
            const uint8_t *value = index.c.value.data;
            uint64_t offset = 0, len = 0;
            kvi_sst_block_cursor data = {.at = 0};

            value = kvi_get_varint64(value, value + index.c.value.len, &offset);
            cr_assert(value && kvi_get_varint64(value, value + KVI_VARINT64_MAX, &len));
            cr_assert_eq(
                kvi_sst_block_cursor_set(
                    &data, kvi_slice_of(file.data + offset, (size_t)len - KVI_SST_TRAILER_LEN)),
                KV_OK);
            cr_assert_eq(kvi_sst_block_cursor_first(&data), KV_OK);
            for (; data.c.valid; i++) {
                cr_assert(kvt_entry_same(&model.entries[i], data.c.key, data.c.tag, data.c.value));
                cr_assert(kvi_entry_cmp(data.c.key, data.c.tag, index.c.key, index.c.tag) <= 0);
                cr_assert_eq(kvi_sst_block_cursor_next(&data), KV_OK);
            }
            if (i < model.count)
                cr_assert(kvi_entry_cmp(index.c.key, index.c.tag, model.entries[i].key,
                                        model.entries[i].tag) < 0);
            cr_assert_eq(kvi_sst_block_cursor_next(&index), KV_OK);
        }
        cr_assert_eq(i, model.count);
        cr_assert(blocks > 10);
        kvt_model_deinit(&model);
    }
}

/* Returns the size of the data blocks of a table with values of a block each, of which the first
 * `random` cannot be compressed. */
static uint64_t size_with_random_blocks(size_t random, size_t all)
{
    kvi_sst_built built;
    uint64_t filter_at;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvt_model_counted(&model, all, zstd.block_size);
    for (size_t i = 0; i < all; i++) {
        uint8_t *value = (uint8_t *)(uintptr_t)model.entries[i].value.data;

        for (size_t k = 0; k < zstd.block_size; k++)
            value[k] = i < random ? (uint8_t)kvt_rng_below(&rng, 256) : 0;
    }
    cr_assert_eq(kvt_sst_build(&s, &model, &zstd, &file, &built), KV_OK);
    filter_at = kvi_get_u64(file.data + file.len - KVI_SST_FOOTER_LEN + 2 * sizeof filter_at);
    teardown();
    setup();
    return filter_at;
}

Test(builder, compresses_again_soon_after_blocks_that_it_could_not, .init = setup, .fini = teardown)
{
    uint64_t packed = size_with_random_blocks(0, 100) / 100 + 1, most = 0;

    /* A few incompressible blocks do not keep the following ones from being compressed. */
    cr_assert_lt(size_with_random_blocks(7, 107), size_with_random_blocks(7, 7) + 101 * packed);
    for (size_t random = 600; random < 665; random += 16) {
        uint64_t more =
            size_with_random_blocks(random, random + 100) - size_with_random_blocks(random, random);

        most = kvi_max_u64(most, (more - 90 * packed) / zstd.block_size);
    }
    cr_assert(most >= 32 && most <= 65, "%u blocks were stored untried", (unsigned)most);
}
