/* Data blocks in columns: their bytes, malformed ones, and tables of format 2. */
#include <criterion/criterion.h>
#include <string.h>

#include "engine/sstable/block_builder.h"
#include "engine/sstable/block_columns.h"
#include "engine/sstable/block_entry.h"
#include "engine/sstable/codec.h"
#include "support/one_table.h"

static kvt_one_table one;
static kvi_sst_block_builder builder;
static uint8_t columns[KVI_SST_COLUMNS_MAX + KVI_SST_COLUMNS_SLACK], back[KVI_SST_COLUMNS_MAX];

static void setup(void)
{
    kvt_one_init(&one);
    one.s.ctx.columns = true;
    kvi_sst_block_builder_init(&builder, &one.s.mem);
}

static void teardown(void)
{
    kvi_sst_block_builder_deinit(&builder);
    kvt_one_deinit(&one);
}

#define TEST(name) Test(block_columns, name, .init = setup, .fini = teardown)

static void add(const char *key, uint64_t seq, enum kvi_kind kind, const char *value)
{
    cr_assert_eq(kvi_sst_block_builder_add(&builder, kvi_slice_of(key, strlen(key)),
                                           kvi_tag(seq, kind), kvi_slice_of(value, strlen(value))),
                 KV_OK);
}

/* Returns the length of the columns, after it has checked that they decode to the payload. */
static size_t round_trip(kvi_slice raw)
{
    size_t len = kvi_sst_columns_encode(raw, columns);

    cr_assert_leq(len, raw.len);
    cr_assert(kvi_sst_columns_decode(kvi_slice_of(columns, len), back, raw.len));
    cr_assert_eq(memcmp(back, raw.data, raw.len), 0);
    return len;
}

static kvi_slice sample(void)
{
    add("key19", 100, KVI_KIND_PUT, "ab");
    add("key19", 99, KVI_KIND_DELETE, "");
    add("key20", 101, KVI_KIND_PUT, "c");
    add("keys", 1, KVI_KIND_PUT, "de");
    return kvi_sst_block_builder_finish(&builder);
}

/* The bytes of table format 2, as table_format.h describes them. */
TEST(have_the_specified_bytes)
{
    static const char expected[] = "\4\0\3\0\4\0\4\0\4\0\6\0\10\0" /* count, skip, lengths */
                                   "\0\5\3\3"                      /* shared */
                                   "\5\0\2\1"                      /* rest */
                                   "\2\0\1\2"                      /* value lengths */
                                   "\310\1\1\4\307\1"              /* +100, -1, +2, -100 */
                                   "key19\1\367s"                  /* "20" is a difference */
                                   "\2\1\2\2"                      /* kinds */
                                   "abcde";

    cr_assert_eq(round_trip(sample()), sizeof expected - 1);
    cr_assert_eq(memcmp(columns, expected, sizeof expected - 1), 0);
}

TEST(with_another_length_are_refused)
{
    kvi_slice raw = sample();
    size_t len = round_trip(raw);

    for (size_t n = 0; n < 2 * raw.len; n++) {
        cr_assert_eq(kvi_sst_columns_decode(kvi_slice_of(columns, n), back, raw.len), n == len);
        cr_assert_eq(kvi_sst_columns_decode(kvi_slice_of(columns, len), back, n), n == raw.len);
    }
}

/* Each varint is as long as it can be, which is the worst case for the length of the columns. */
TEST(hold_the_extreme_lengths_and_sequence_numbers)
{
    char key[400] = "", value[200] = "";

    memset(value, 'v', sizeof value - 1);
    for (size_t key_len = 1; key_len < sizeof key; key_len++) {
        kvi_sst_block_builder_reset(&builder);
        for (unsigned i = 0; i < KVI_SST_COLUMNS_ENTRIES; i++) {
            memset(key, 'a', key_len);
            key[key_len / 2] = (char)('a' + i);
            add(key, i % 2 ? 0 : KVI_SEQ_MAX, KVI_KIND_PUT, value + key_len % sizeof value);
        }
        (void)round_trip(kvi_sst_block_builder_finish(&builder));
    }
    kvi_sst_block_builder_reset(&builder);
    while (kvi_sst_block_builder_len(&builder) + KVI_SST_SLOT_LEN + KVI_SST_ENTRY_MIN <=
           KVI_SST_COLUMNS_MAX)
        add("", KVI_SEQ_MAX - builder.count, KVI_KIND_DELETE, "");
    (void)round_trip(kvi_sst_block_builder_finish(&builder));
}

static void ask_all(void)
{
    for (size_t i = 0; i < one.model.count; i++)
        cr_assert_eq(kvt_one_ask(&one, one.model.entries[i].key, one.model.entries[i].tag), KV_OK);
}

TEST(in_a_table_answer_as_the_model_does)
{
    static const kvt_shape shapes[] = {{300, 12, 1, 60, 3},  {60, 8, 30, 20, 4},
                                       {2, 3, 400, 30, 2},   {500, 3, 2, 4, 26},
                                       {40, 900, 3, 900, 2}, {200, 200, 2, 5000, 1}};
    static const uint32_t sizes[] = {100, 4096, KVI_SST_COLUMNS_MAX - 20};

    for (size_t i = 0; i < 36; i++) {
        kvt_rng rng;

        kvt_rng_init(&rng, i);
        kvt_model_random(&one.model, &rng, &shapes[i % 6]);
        kvt_one_build(&one, sizes[i / 6 % 3], i < 18 ? KV_COMPRESS_FAST : 1);
        cr_assert_eq(kvt_one_open(&one), KV_OK);
        cr_assert_eq(kvi_sst_table_meta(one.table)->format, 2);
        ask_all();
        kvt_one_close(&one);
        kvt_model_deinit(&one.model);
    }
}

/* Makes counted keys. With `random`, zstd cannot compress their values. */
static void make_model(size_t keys, size_t value_len, bool random)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    kvt_model_deinit(&one.model);
    kvt_model_counted(&one.model, keys, value_len);
    for (size_t i = 0; random && i < keys; i++) {
        size_t at = (size_t)(kvi_slice_bytes(one.model.entries[i].value) - one.model.bytes);

        for (size_t k = 0; k < value_len; k++)
            one.model.bytes[at + k] = (uint8_t)kvt_rng_next(&rng);
    }
}

static size_t table_size(bool in_columns)
{
    one.s.ctx.columns = in_columns;
    kvt_one_build(&one, 4096, 1);
    return one.file.len;
}

TEST(make_small_records_smaller_and_large_ones_no_larger)
{
    for (size_t value_len = 1; value_len < 5000; value_len += 1 + value_len / 2)
        for (int random = 0; random < 2; random++) {
            size_t before, after;

            make_model(200000 / (30 + value_len), value_len, random);
            before = table_size(false);
            after = table_size(true);
            cr_assert_leq(after, value_len <= 8 ? before * 4 / 5 : before + before / 32,
                          "values of %zu: %zu bytes instead of %zu", value_len, after, before);
        }
}

/* Without its footer and index, the blocks of a table are found by their frames. */
TEST(are_found_in_a_truncated_table_with_and_without_zstd)
{
    for (int random = 0; random < 2; random++) {
        kvi_sst_stored first;
        size_t end = KVI_SST_TRAILER_LEN;

        make_model(2000, 100, random);
        (void)table_size(true);
        while (kvi_sst_block_check(&one.s.ctx, KVT_ONE_FILE_NO, 0, KVI_SST_DATA,
                                   kvi_slice_of(one.file.data, end), &first) != KV_OK)
            cr_assert_lt(++end, KVI_SST_COLUMNS_MAX);
        cr_assert_eq(first.compression, KVI_SST_COLUMNS);
        cr_assert_eq(first.payload.len > first.raw_len * 2 / 3, random);
        /* The footer begins with the offset of the index. */
        one.file.len = (size_t)kvi_get_u64(one.file.data + one.file.len - KVI_SST_FOOTER_LEN);
        cr_assert_eq(kvt_one_open(&one), KV_ECORRUPT);
        cr_assert_eq(kvt_one_open_damaged(&one), KV_OK);
        ask_all();
        kvt_one_close(&one);
    }
}

TEST(that_are_malformed_in_an_intact_frame_are_corrupt)
{
    kvi_slice raw = sample();
    size_t len = round_trip(raw);
    kvi_buf frame;

    kvi_buf_init(&frame, &one.s.mem);
    for (size_t cut = 0; cut < 2; cut++) {
        kvi_buf_clear(&frame);
        cr_assert_eq(kvi_sst_store_frame(kvi_slice_of(columns, len - cut), &frame), KV_OK);
        cr_assert_eq(
            kvi_sst_decompress_columns(one.s.ctx.codec, kvi_buf_slice(&frame), back, raw.len),
            cut ? KV_ECORRUPT : KV_OK);
    }
    kvi_buf_deinit(&frame);
}
