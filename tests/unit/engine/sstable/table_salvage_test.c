/* Reading what is left of a damaged table, and building a table with missing ranges from it. */
#include <criterion/criterion.h>
#include <string.h>

#include "engine/sstable/table_salvage.h"
#include "engine/sstable/table_verify.h"
#include "system/base/error.h"
#include "unit/engine/sstable/fixture.h"

#define KEYS 400u

static kvi_sst_table_salvage left;

static void setup(void)
{
    kvt_one_init(&one);
    kvt_model_counted(&one.model, KEYS, 60);
    kvt_one_build(&one, 512, KV_COMPRESS_NONE);
}

#define SALVAGE_TEST(name) Test(sst_salvage, name, .init = setup, .fini = teardown)

static int open_salvage(void)
{
    const kvi_sst_built recorded = kvt_one_recorded(&one);

    return kvi_sst_table_salvage_open(&left, &one.s.ctx, &one.file.base, KVT_ONE_FILE_NO,
                                      &recorded);
}

static void damage(uint32_t block)
{
    one.file.data[kvi_sst_index_handle(&left.t.index, block).offset + 20] ^= 1;
}

static uint32_t lost_blocks(void)
{
    uint32_t lost = 0;

    for (uint32_t i = 0; i < kvi_sst_table_salvage_blocks(&left); i++) {
        int err = kvi_sst_table_salvage_read(&left, i);

        cr_assert(err == KV_OK || err == KV_ECORRUPT);
        lost += err != KV_OK;
        cr_assert_eq(left.entries.c.valid, err == KV_OK);
    }
    return lost;
}

SALVAGE_TEST(all_of_a_good_table_is_whole)
{
    size_t n = 0;

    cr_assert_eq(open_salvage(), KV_OK);
    cr_assert_gt(kvi_sst_table_salvage_blocks(&left), 10);
    cr_assert_gt(kvi_sst_table_salvage_filter(&left).len, 0);
    for (uint32_t i = 0; i < kvi_sst_table_salvage_blocks(&left); i++) {
        cr_assert_eq(kvi_sst_table_salvage_read(&left, i), KV_OK);
        for (; left.entries.c.valid; n++) {
            const kvi_cursor *c = &left.entries.c;

            cr_assert(kvt_entry_same(&one.model.entries[n], c->key, c->tag, c->value));
            cr_assert_eq(kvi_sst_block_cursor_next(&left.entries), KV_OK);
        }
    }
    cr_assert_eq(n, KEYS);
    kvi_sst_table_salvage_close(&left);
}

SALVAGE_TEST(damage_is_reported_block_by_block)
{
    cr_assert_eq(open_salvage(), KV_OK);
    damage(0);
    damage(7);
    cr_assert_eq(lost_blocks(), 2);
    cr_assert_eq(kvi_sst_table_salvage_read(&left, 7), KV_ECORRUPT);
    cr_assert_eq(kvi_sst_table_salvage_read(&left, 8), KV_OK);
    kvi_sst_table_salvage_close(&left);
}

SALVAGE_TEST(without_filter_index_and_footer_all_is_there)
{
    kvi_sst_parts parts;
    kvi_sst_table t = {.ctx = &one.s.ctx, .file = &one.file.base, .file_no = KVT_ONE_FILE_NO};

    cr_assert_eq(kvi_sst_table_read_footer(&t, &parts), KV_OK);
    one.file.data[parts.filter.offset + 3] ^= 1;
    cr_assert_eq(open_salvage(), KV_OK);
    cr_assert_eq(kvi_sst_table_salvage_filter(&left).len, 0);
    cr_assert_eq(lost_blocks(), 0);
    kvi_sst_table_salvage_close(&left);
    one.file.data[parts.index.offset + 30] ^= 1;
    cr_assert_eq(open_salvage(), KV_OK);
    cr_assert_eq(lost_blocks(), 0);
    kvi_sst_table_salvage_close(&left);
    one.file.data[one.file.len - 20] ^= 1;
    cr_assert_eq(open_salvage(), KV_OK);
    cr_assert_eq(lost_blocks(), 0);
    kvi_sst_table_salvage_close(&left);
}

static void copy_block(kvi_sst_builder *b)
{
    for (; left.entries.c.valid;) {
        const kvi_cursor *c = &left.entries.c;

        cr_assert_eq(kvi_sst_builder_add(b, c->key, c->tag, c->value), KV_OK);
        cr_assert_eq(kvi_sst_block_cursor_next(&left.entries), KV_OK);
    }
}

static void lose_block(kvi_sst_builder *b, uint32_t i, bool filter)
{
    kvi_sst_fence end = kvi_sst_table_salvage_fence(&left, i);
    kvi_sst_missing_range lost = {.from = one.model.entries[0].key,
                                  .upto = end.key,
                                  .tag = end.tag,
                                  .seq_min = 1,
                                  .seq_max = KEYS};

    if (i > 0)
        lost.from = kvi_sst_table_salvage_fence(&left, i - 1).key;
    if (filter)
        lost.filter = kvi_sst_table_salvage_filter(&left);
    cr_assert_eq(kvi_sst_builder_add_missing_range(b, &lost), KV_OK);
}

/* Replaces the table by a copy without its damaged blocks. Returns the number of entries. */
static uint64_t rebuild(bool filter)
{
    const kvi_sst_builder_options o = {KVT_ONE_FILE_NO, 512, KV_COMPRESS_NONE};
    kvi_sst_verify_result found = {0};
    kvi_sst_builder *b;
    kvi_sst_built built;
    kvt_memfile copy;
    uint32_t lost = 0;

    kvt_memfile_init(&copy);
    cr_assert_eq(kvi_sst_builder_new(&one.s.ctx, &o, &copy.base, &b), KV_OK);
    for (uint32_t i = 0; i < kvi_sst_table_salvage_blocks(&left); i++) {
        if (kvi_sst_table_salvage_read(&left, i) == KV_OK) {
            copy_block(b);
        } else {
            lose_block(b, i, filter);
            lost++;
        }
    }
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    cr_assert(kvi_slice_eq(built.smallest, one.model.entries[0].key));
    cr_assert(kvi_slice_eq(built.largest, one.model.entries[KEYS - 1].key));
    kvi_sst_table_salvage_close(&left);
    cr_assert_eq(kvi_sst_table_verify(&one.s.ctx, &copy.base, KVT_ONE_FILE_NO, &built, &found),
                 KV_OK);
    cr_assert_eq(found.problems, lost, "%s", found.first);
    cr_assert_not_null(strstr(found.first, "lost in earlier damage"), "%s", found.first);
    kvi_sst_builder_free(b);
    kvt_memfile_set(&one.file, copy.data, copy.len);
    kvt_memfile_deinit(&copy);
    return built.entries;
}

/* Returns how many keys of the model are lost. The others must have their values. */
static uint32_t ask_all(void)
{
    uint32_t lost = 0;

    cr_assert_eq(kvt_one_open(&one), KV_OK, "%s", kvi_error_detail());
    for (size_t i = 0; i < KEYS; i++) {
        int err = kvt_one_ask(&one, one.model.entries[i].key, KVI_TAG_NEWEST);

        cr_assert(err == KV_OK || err == KV_ECORRUPT);
        lost += err != KV_OK;
    }
    return lost;
}

/* Gets keys that the table never had. Returns how many are reported as lost instead of absent. */
static uint32_t ask_absent(void)
{
    uint32_t lost = 0;

    for (uint8_t i = 0; i < 200; i++) {
        uint8_t key[KVT_COUNTED_KEY_LEN + 1];

        kvt_counted_key(key, (size_t)i * 2);
        key[KVT_COUNTED_KEY_LEN] = i;
        lost += kvt_one_ask(&one, kvi_slice_of(key, sizeof key), KVI_TAG_NEWEST) != KV_OK;
    }
    return lost;
}

SALVAGE_TEST(lost_key_is_neither_present_nor_absent)
{
    uint64_t entries;

    cr_assert_eq(open_salvage(), KV_OK);
    damage(0);
    damage(5);
    damage(6);
    damage(kvi_sst_table_salvage_blocks(&left) - 1);
    entries = rebuild(true);
    cr_assert_lt(entries, KEYS);
    cr_assert_eq(ask_all(), KEYS - (entries - 4), "each lost block counts as one entry");
    cr_assert_lt(ask_absent(), 20, "the filter knows what was there");
    kvt_one_close(&one);
}

/* Without a filter it is unknown which keys the damaged blocks had. */
SALVAGE_TEST(without_a_filter_all_between_is_lost)
{
    uint32_t blocks;

    cr_assert_eq(open_salvage(), KV_OK);
    blocks = kvi_sst_table_salvage_blocks(&left);
    for (uint32_t i = 0; i < blocks; i++)
        damage(i);
    cr_assert_eq(rebuild(false), blocks);
    cr_assert_eq(ask_all(), KEYS);
    cr_assert_eq(ask_absent(), 200);
    kvt_one_close(&one);
}
