/* Tables whose footer or index is damaged: every intact block is still found. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/table_read.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "unit/engine/sstable/fixture.h"

#define KEYS  90u
#define BLOCK 256u

static kvi_sst_parts parts;
static uint64_t data_end;

static void build(int compression)
{
    kvi_sst_table t = {.ctx = &one.s.ctx, .file = &one.file.base, .file_no = KVT_ONE_FILE_NO};

    kvt_model_counted(&one.model, KEYS, 20);
    kvt_one_build(&one, BLOCK, compression);
    cr_assert_eq(kvi_sst_table_read_footer(&t, &parts), KV_OK);
    data_end = t.data_end;
}

#define FIND_TEST(name) Test(sst_table_find, name, .init = setup_empty, .fini = teardown)

static void walk(enum kvi_sst_scan how, bool incomplete)
{
    size_t seen = 0;
    kvi_cursor *c;
    int err;

    cr_assert_eq(kvi_sst_table_cursor(one.table, how, &c), KV_OK);
    for (err = c->ops->first(c); !err && c->valid; err = c->ops->next(c), seen++)
        cr_assert(kvt_entry_same(&one.model.entries[seen], c->key, c->tag, c->value));
    cr_assert_eq(err, incomplete ? KV_ECORRUPT : KV_OK);
    cr_assert(err || seen == one.model.count);
    for (err = c->ops->last(c); !err && c->valid;)
        err = c->ops->prev(c);
    cr_assert_eq(err, incomplete ? KV_ECORRUPT : KV_OK);
    c->ops->close(c);
}

/* Opens the damaged table, which must work. Each key must have its value or return KV_ECORRUPT.
 * Returns the number of lost keys. */
static size_t lost_keys(void)
{
    size_t lost = 0;
    int err = kvt_one_open_damaged(&one);

    cr_assert_eq(err, KV_OK, "%s", kvi_error_detail());
    for (size_t i = 0; i < one.model.count; i++) {
        err = kvt_one_ask(&one, one.model.entries[i].key, KVI_TAG_NEWEST);
        cr_assert(err == KV_OK || err == KV_ECORRUPT);
        lost += err != KV_OK;
    }
    walk(KVI_SST_CACHED, lost > 0);
    walk(KVI_SST_BYPASS_CACHE, lost > 0);
    kvt_one_close(&one);
    return lost;
}

/* Returns the largest number of keys in a block. */
static size_t keys_of_a_block(void)
{
    size_t most = 0;

    cr_assert_eq(kvt_one_open(&one), KV_OK);
    for (uint32_t i = 0; i < one.table->index.count; i++) {
        const kvi_sst_place place = kvi_sst_table_place(one.table, i);
        kvi_sst_layout layout;
        kvi_sst_block *b;

        cr_assert_eq(kvi_sst_table_block(one.table, &place, false, NULL, &b), KV_OK);
        cr_assert(kvi_sst_layout_open(kvi_sst_block_raw(b), &layout));
        most = kvi_max_size(most, layout.count);
        kvi_sst_block_unref(b);
    }
    kvt_one_close(&one);
    return most;
}

static void check_each_byte(int compression)
{
    size_t most;

    build(compression);
    most = keys_of_a_block();
    for (size_t i = 0; i < one.file.len; i++) {
        size_t lost;

        one.file.data[i] ^= 0x10;
        lost = lost_keys();
        cr_assert(i < data_end ? lost > 0 && lost <= most : lost == 0, "byte %zu: %zu lost", i,
                  lost);
        one.file.data[i] ^= 0x10;
    }
}

FIND_TEST(a_wrong_byte_costs_its_block_at_most)
{
    check_each_byte(KV_COMPRESS_NONE);
}

FIND_TEST(wrong_byte_of_a_compressed_table_costs_its_block_at_most)
{
    check_each_byte(1);
}

/* Damages a data block in addition. Then the first key of the next block is lost too, because older
 * versions of it may have been in the damaged block. */
static void check_each_byte_without_index(int compression)
{
    size_t most;

    build(compression);
    most = keys_of_a_block();
    memset(one.file.data + parts.index.offset, 0x55, (size_t)parts.index.len);
    cr_assert_eq(lost_keys(), 0);
    memset(one.file.data + parts.at, 0x55, KVI_SST_FOOTER_LEN);
    cr_assert_eq(lost_keys(), 0);
    for (size_t i = 0; i < data_end; i++) {
        size_t lost;

        one.file.data[i] ^= 0x10;
        lost = lost_keys();
        cr_assert(lost > 0 && lost <= most + 1, "byte %zu: %zu lost", i, lost);
        one.file.data[i] ^= 0x10;
    }
}

FIND_TEST(wrong_byte_costs_one_block_without_an_index)
{
    check_each_byte_without_index(KV_COMPRESS_NONE);
}

FIND_TEST(wrong_byte_costs_one_compressed_block_without_an_index)
{
    check_each_byte_without_index(1);
}

FIND_TEST(truncation_costs_only_the_blocks_after_it)
{
    size_t before = KEYS, whole;

    build(1);
    whole = one.file.len;
    for (one.file.len = 0; one.file.len <= whole; one.file.len++) {
        size_t lost = lost_keys();

        cr_assert_leq(lost, before, "cut to %zu: %zu lost", one.file.len, lost);
        before = lost;
        cr_assert(one.file.len < data_end || lost == 0);
    }
    one.file.len = whole;
}

/* With a wrong seed the filters would deny existing keys. */
FIND_TEST(filters_of_a_lost_seed_are_not_asked)
{
    build(KV_COMPRESS_NONE);
    memset(one.file.data + parts.index.offset, 0x55, (size_t)parts.index.len);
    one.s.ctx.filter_seed++;
    one.s.ctx.ignore_filters = true;
    cr_assert_eq(lost_keys(), 0);
}

FIND_TEST(a_detail_says_which_keys_are_lost)
{
    static const struct {
        const char *key, *text;
    } keys[] = {
        {"plain", "\"plain\""},
        {"a \"b\\\n", "\"a \\x22b\\x5c\\x0a\""},
        {"abcdefghijklmnopqrstuvwxyz", "\"abcdefghijklmnopqrstuvwx\"..."},
    };
    char out[KVI_SST_KEY_TEXT];

    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        cr_assert_str_eq(
            kvi_sst_key_text(&one.s.ctx, kvi_slice_of(keys[i].key, strlen(keys[i].key)), out),
            keys[i].text);
    build(KV_COMPRESS_NONE);
    one.file.data[20] ^= 1;
    cr_assert_eq(kvt_one_open(&one), KV_OK);
    cr_assert_eq(kvt_one_ask(&one, one.model.entries[0].key, KVI_TAG_NEWEST), KV_ECORRUPT);
    cr_assert(strstr(kvi_error_detail(), "table 000012.sst: block at offset 0 (data): "));
    cr_assert(strstr(kvi_error_detail(), "; it has the keys from \""), "%s", kvi_error_detail());
}

/* Makes each page unreadable in turn. Keys in other pages are found. Those in this page return an
 * error, because the disk may read it later. */
FIND_TEST(a_page_that_cannot_be_read_costs_itself)
{
    size_t keys = 2000, page = 4096, pages;

    kvt_model_counted(&one.model, keys, 30);
    kvt_one_build(&one, 512, KV_COMPRESS_NONE);
    pages = one.file.len / page + 1;
    cr_assert_gt(pages, 15);
    for (one.file.bad_at = 0; one.file.bad_at < one.file.len; one.file.bad_at += page) {
        size_t unread = 0;

        one.file.bad_len = page;
        if (kvt_one_open(&one) != KV_OK)
            cr_assert_eq(kvt_one_open_damaged(&one), KV_OK, "%s", kvi_error_detail());
        for (size_t i = 0; i < keys; i++) {
            int err = kvt_one_ask(&one, one.model.entries[i].key, KVI_TAG_NEWEST);

            cr_assert(err == KV_OK || err == KV_EIO, "%s", kvi_error_detail());
            unread += err != KV_OK;
        }
        cr_assert_leq(unread, keys * 2 / pages, "page at %zu: %zu", one.file.bad_at, unread);
        kvt_one_close(&one);
    }
}

/* The checksums of the blocks include the seed of another store. */
FIND_TEST(of_a_foreign_file_nothing_is_found)
{
    build(KV_COMPRESS_NONE);
    one.s.ctx.store_seed++;
    cr_assert_eq(lost_keys(), KEYS);
    memset(one.file.data, 0, one.file.len);
    cr_assert_eq(lost_keys(), KEYS);
}

/* Values that look like block trailers everywhere cost time, but only a limited amount. */
FIND_TEST(values_that_resemble_blocks_are_not_taken_for_blocks)
{
    static const uint8_t trailer[8] = {KVI_SST_ZSTD, KVI_SST_DATA, 0, 0, 0, 0, 1, 0};

    build(KV_COMPRESS_NONE);
    for (size_t i = 0; i + sizeof trailer <= one.file.len; i += sizeof trailer)
        memcpy(one.file.data + i, i % 64 ? trailer : (const uint8_t *)"\x28\xb5\x2f\xfd\0\0\0",
               sizeof trailer);
    cr_assert_eq(lost_keys(), KEYS);
}
