/* The payload of a block, byte by byte, and the limits of the block builder. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/block_builder.h"
#include "engine/sstable/table_format.h"
#include "support/failmem.h"
#include "system/base/bytes.h"

static kvt_failmem failmem;
static kvi_mem mem;
static kvi_sst_block_builder builder;

static void setup(void)
{
    kvt_failmem_init(&failmem, &mem);
    kvi_sst_block_builder_init(&builder, &mem);
}

static void teardown(void)
{
    kvi_sst_block_builder_deinit(&builder);
    cr_assert_eq(kvt_failmem_live(&failmem), 0);
}

static int add(const char *key, uint64_t tag, const char *value)
{
    return kvi_sst_block_builder_add(&builder, kvi_slice_of(key, strlen(key)), tag,
                                     kvi_slice_of(value, strlen(value)));
}

static void finishes_as(const uint8_t *expected, size_t len)
{
    kvi_slice raw;

    cr_assert_eq(kvi_sst_block_builder_len(&builder), len);
    raw = kvi_sst_block_builder_finish(&builder);
    cr_assert_eq(raw.len, len);
    cr_assert_arr_eq(raw.data, expected, len);
}

/* The bytes of format 1, as table_format.h describes them. */
Test(block_builder, writes_the_format, .init = setup, .fini = teardown)
{
    static const uint8_t expected[] = {
        3,    0,    0, 0, 2, 0, 0,   0,                            /* count, skip */
        32,   0,    0, 0, 0, 0, 0,   'c',                          /* slots: offset, key head */
        45,   0,    0, 0, 0, 0, 'e', 'd',                          /* of "abde" */
        58,   0,    0, 0, 0, 0, 'y', 'x',                          /* of "abxy" */
        3,    0x02, 1, 0, 0, 0, 0,   0,   0,   'a', 'b', 'c', 'x', /* entries */
        4,    0x01, 2, 0, 0, 0, 0,   0,   0,   'a', 'b', 'd', 'e', 4,
        0x02, 3,    0, 0, 0, 0, 0,   0,   'a', 'b', 'x', 'y', 'v', 'w',
    };

    cr_assert_eq(add("abc", kvi_tag(1, KVI_KIND_PUT), "x"), KV_OK);
    cr_assert_eq(add("abde", kvi_tag(2, KVI_KIND_DELETE), ""), KV_OK);
    cr_assert_eq(add("abxy", kvi_tag(3, KVI_KIND_PUT), "vw"), KV_OK);
    finishes_as(expected, sizeof expected);
}

Test(block_builder, without_entries_has_a_head_alone, .init = setup, .fini = teardown)
{
    static const uint8_t expected[8] = {0};

    finishes_as(expected, sizeof expected);
    cr_assert_eq(add("abc", 1, "x"), KV_OK);
    kvi_sst_block_builder_reset(&builder);
    finishes_as(expected, sizeof expected);
}

Test(block_builder, is_empty_after_reset, .init = setup, .fini = teardown)
{
    uint8_t first[64];
    kvi_slice raw;

    cr_assert_eq(add("abc", 1, "x"), KV_OK);
    raw = kvi_sst_block_builder_finish(&builder);
    cr_assert(raw.len <= sizeof first);
    memcpy(first, raw.data, raw.len);
    kvi_sst_block_builder_reset(&builder);
    cr_assert_eq(add("abc", 1, "x"), KV_OK);
    cr_assert(builder.bytes.cap >= raw.len);
    finishes_as(first, raw.len);
}

Test(block_builder, refuses_an_entry_over_the_limit, .init = setup, .fini = teardown)
{
    size_t len = KVI_SST_BLOCK_MAX / 2;
    char *value = calloc(1, len);
    kvi_slice big = {value, len};
    /* Rejected before any byte is read. */
    kvi_slice too_big = {value, (size_t)KVI_SST_BLOCK_MAX + 1};
    size_t before;

    cr_assert_not_null(value);
    cr_assert_eq(kvi_sst_block_builder_add(&builder, kvi_slice_of("a", 1), 9, big), KV_OK);
    before = kvi_sst_block_builder_len(&builder);
    cr_assert_eq(kvi_sst_block_builder_add(&builder, kvi_slice_of("b", 1), 8, big), KV_ETOOBIG);
    cr_assert_eq(kvi_sst_block_builder_add(&builder, kvi_slice_of("b", 1), 8, too_big), KV_ETOOBIG);
    cr_assert_eq(kvi_sst_block_builder_add(&builder, too_big, 8, kvi_slice_of("", 0)), KV_ETOOBIG);
    cr_assert_eq(kvi_sst_block_builder_len(&builder), before);
    free(value);
}

Test(block_builder, is_as_it_was_after_a_failed_allocation, .init = setup, .fini = teardown)
{
    char key[200];
    size_t failures = 0;

    memset(key, 'k', sizeof key);
    for (size_t i = 0; i < 100; i++) {
        for (size_t n = 0;; n++) {
            size_t before = kvi_sst_block_builder_len(&builder);
            int err;

            kvt_failmem_arm(&failmem, n, false);
            err = kvi_sst_block_builder_add(&builder, kvi_slice_of(key, 100 + i), 1,
                                            kvi_slice_of(key, i));
            if (!kvt_failmem_disarm(&failmem)) {
                cr_assert_eq(err, KV_OK);
                break;
            }
            cr_assert_eq(err, KV_ENOMEM);
            cr_assert_eq(kvi_sst_block_builder_len(&builder), before);
            failures++;
        }
    }
    cr_assert(failures > 5);
    cr_assert_eq(builder.count, 100);
}
