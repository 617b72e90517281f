/* Verification of a table: an intact table passes, and each kind of damage is found and counted. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/table_verify.h"
#include "support/reseal.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "unit/engine/sstable/fixture.h"

static kvi_sst_built recorded;
static kvi_sst_verify_result found;
static size_t cached; /* bytes that an empty cache uses */

static void setup(void)
{
    kvt_one_init(&one);
    cached = kvi_budget_held(&one.s.budget, KVI_BUDGET_CACHE);
}

static void build(uint32_t block_size, int compression)
{
    const kvt_model *m = &one.model;

    kvt_one_build(&one, block_size, compression);
    recorded = (kvi_sst_built){.file_size = one.file.len,
                               .entries = m->count,
                               .seq_min = UINT64_MAX,
                               .smallest = m->entries[0].key,
                               .largest = m->entries[m->count - 1].key};
    for (size_t i = 0; i < m->count; i++) {
        uint64_t seq = kvi_tag_seq(m->entries[i].tag);

        recorded.deletes += kvi_tag_kind(m->entries[i].tag) == KVI_KIND_DELETE;
        recorded.seq_min = kvi_min_u64(recorded.seq_min, seq);
        recorded.seq_max = kvi_max_u64(recorded.seq_max, seq);
    }
}

static int verify(void)
{
    int err;

    memset(&found, 0, sizeof found);
    err = kvi_sst_table_verify(&one.s.ctx, &one.file.base, KVT_ONE_FILE_NO, &recorded, &found);
    cr_assert_eq(kvi_budget_held(&one.s.budget, KVI_BUDGET_TABLE), 0);
    cr_assert_eq(kvi_budget_held(&one.s.budget, KVI_BUDGET_WORK), 0);
    cr_assert_eq(kvi_budget_held(&one.s.budget, KVI_BUDGET_CACHE), cached);
    return err;
}

static void expect_good(void)
{
    cr_assert_eq(verify(), KV_OK);
    cr_assert_eq(found.problems, 0, "%s", found.first);
    cr_assert_eq(found.entries, one.model.count);
    cr_assert_eq(found.bytes, one.file.len);
}

/* Requires exactly one problem with this text. */
static void expect(const char *what)
{
    cr_assert_eq(verify(), KV_OK);
    cr_assert_eq(found.problems, 1, "%zu problems, the first: %s", (size_t)found.problems,
                 found.first);
    cr_assert_not_null(strstr(found.first, "table 000012.sst: "), "%s", found.first);
    cr_assert_not_null(strstr(found.first, what), "\"%s\" is not in \"%s\"", what, found.first);
}

static void reseal(unsigned what)
{
    kvt_reseal(&one.s.ctx, KVT_ONE_FILE_NO, one.file.data, one.file.len, what);
}

static size_t part_at(size_t field)
{
    return (size_t)kvi_get_u64(one.file.data + one.file.len - KVI_SST_FOOTER_LEN + field);
}

Test(table_verify, finds_no_problem_in_an_intact_table, .init = setup, .fini = teardown)
{
    static const kvt_shape shapes[] = {{1, 5, 1, 40, 26},
                                       {300, 12, 1, 60, 3},
                                       {60, 8, 30, 20, 4},
                                       {2, 3, 400, 30, 2},
                                       {40, 900, 3, 900, 2}};

    for (size_t i = 0; i < 10; i++) {
        kvt_rng rng;

        kvt_rng_init(&rng, i);
        kvt_model_random(&one.model, &rng, &shapes[i % 5]);
        kvt_model_mend_expiries(&one.model);
        build(i < 5 ? 1 : 512, i % 2 ? 1 : KV_COMPRESS_NONE);
        expect_good();
        kvt_model_deinit(&one.model);
    }
    kvt_model_counted(&one.model, 20000, 100); /* more than one large read */
    build(4096, KV_COMPRESS_NONE);
    expect_good();
    cr_assert_gt(found.blocks, 500);
}

static void check_each_byte(int compression)
{
    kvt_model_counted(&one.model, 60, 20);
    build(256, compression);
    expect_good();
    for (size_t i = 0; i < one.file.len; i++) {
        one.file.data[i] ^= 0x10;
        cr_assert_eq(verify(), KV_OK);
        cr_assert_eq(found.problems, 1, "byte %zu: %zu problems", i, (size_t)found.problems);
        one.file.data[i] ^= 0x10;
    }
    for (size_t whole = one.file.len; one.file.len > 0;) {
        one.file.len--;
        cr_assert_eq(verify(), KV_OK);
        cr_assert_gt(found.problems, 0, "cut to %zu of %zu", one.file.len, whole);
    }
}

Test(table_verify, finds_each_wrong_byte_once, .init = setup, .fini = teardown)
{
    check_each_byte(KV_COMPRESS_NONE);
}

Test(table_verify, finds_each_wrong_byte_of_a_compressed_one_once, .init = setup, .fini = teardown)
{
    check_each_byte(1);
}

Test(table_verify, continues_after_damage, .init = setup, .fini = teardown)
{
    uint64_t blocks, entries;

    kvt_model_counted(&one.model, 400, 20);
    build(256, KV_COMPRESS_NONE);
    expect_good();
    blocks = found.blocks;
    entries = found.entries;
    for (size_t i = 0; i < 3; i++)
        one.file.data[1000 + i * 2000] ^= 1;
    one.file.data[part_at(16) + 3] ^= 1;                       /* the filter */
    one.file.data[one.file.len - KVI_SST_FOOTER_LEN - 1] ^= 1; /* the meta block */
    cr_assert_eq(verify(), KV_OK);
    cr_assert_eq(found.problems, 5);
    cr_assert_eq(found.blocks, blocks - 5);
    cr_assert(found.entries < entries && found.entries > entries - 60);
    cr_assert_not_null(strstr(found.first, "(meta)"), "%s", found.first);
}

/* The same with valid checksums: finds contents that would confuse a reader or give wrong
 * results. */
Test(table_verify, finds_each_wrong_bit_under_right_checksums, .init = setup, .fini = teardown)
{
    size_t silent = 0, data_end;

    kvt_model_counted(&one.model, 40, 20);
    build(256, KV_COMPRESS_NONE);
    data_end = part_at(16);
    for (size_t i = 0; i < one.file.len * 8; i++) {
        size_t len = one.file.len;
        uint8_t *copy = malloc(len);

        cr_assert_not_null(copy);
        memcpy(copy, one.file.data, len);
        one.file.data[i / 8] ^= (uint8_t)(1u << i % 8);
        kvt_reseal(&one.s.ctx, KVT_ONE_FILE_NO, one.file.data, len, KVT_RESEAL_ALL);
        cr_assert_eq(verify(), KV_OK);
        silent += found.problems == 0 && memcmp(copy, one.file.data, len) != 0;
        memcpy(one.file.data, copy, len);
        free(copy);
    }
    /* Some changes cannot be detected: bytes of values, bytes inside of keys that stay in order and
     * match the filter, and set bits of the filter that no key needs. */
    cr_assert_gt(silent, 40 * 20 * 8 - 1);
    cr_assert_lt(silent, data_end * 8);
}

Test(table_verify, finds_a_filter_that_denies, .init = setup, .fini = teardown)
{
    size_t at, len;

    kvt_model_counted(&one.model, 5, 20);
    build(4096, KV_COMPRESS_NONE);
    at = part_at(16);
    len = part_at(24);
    memset(one.file.data + at, 0, len - KVI_SST_TRAILER_LEN - 8);
    reseal(KVT_RESEAL_PARTS);
    expect("(data): the Bloom filter lacks one of its keys");
}

Test(table_verify, finds_entries_out_of_order, .init = setup, .fini = teardown)
{
    uint8_t *key;

    kvt_model_counted(&one.model, 40, 20);
    build(4096, KV_COMPRESS_NONE);
    key = memmem(one.file.data, one.file.len, "key00000016", 11);
    cr_assert_not_null(key);
    key[10] = '1'; /* below the previous key */
    reseal(KVT_RESEAL_DATA);
    expect("(data): its entries are out of order");
}

Test(table_verify, finds_slots_that_lead_elsewhere, .init = setup, .fini = teardown)
{
    kvt_model_counted(&one.model, 40, 20);
    build(4096, KV_COMPRESS_NONE);
    one.file.data[15]++; /* the highest byte of the first key's head */
    reseal(KVT_RESEAL_DATA);
    expect("(data): a slot does not point to its entry");
}

Test(table_verify, finds_entries_of_unknown_kind_and_without_expiry, .init = setup,
     .fini = teardown)
{
    uint8_t *tag;

    kvt_model_counted(&one.model, 1, 4);
    build(4096, KV_COMPRESS_NONE);
    /* After the header, one slot and a length. The kind is the first byte. */
    tag = one.file.data + 17;
    cr_assert_eq(*tag, KVI_KIND_PUT);
    *tag = 77;
    reseal(KVT_RESEAL_DATA);
    cr_assert_eq(verify(), KV_OK);
    cr_assert_gt(found.problems, 0);
    *tag = KVI_KIND_PUT_EXPIRING;
    reseal(KVT_RESEAL_DATA);
    cr_assert_eq(verify(), KV_OK);
    cr_assert_gt(found.problems, 0);
    *tag = KVI_KIND_PUT;
    reseal(KVT_RESEAL_DATA);
    expect_good();
}

Test(table_verify, finds_another_table_than_the_recorded_one, .init = setup, .fini = teardown)
{
    kvi_sst_built right;

    kvt_model_counted(&one.model, 40, 20);
    build(256, 1);
    right = recorded;
#define WRONG(change, what)                                  \
    do {                                                     \
        recorded = right;                                    \
        change;                                              \
        expect("it does not match the manifest (" what ")"); \
    } while (0)
    WRONG(recorded.file_size++, "size");
    WRONG(recorded.entries--, "number of entries");
    WRONG(recorded.deletes++, "number of deletes");
    WRONG(recorded.seq_min--, "sequence numbers");
    WRONG(recorded.seq_max++, "sequence numbers");
    WRONG(recorded.smallest.len--, "smallest key");
    WRONG(recorded.largest.len--, "largest key");
#undef WRONG
    recorded = right;
    expect_good();
}

Test(table_verify, an_unreadable_file_is_a_problem, .init = setup, .fini = teardown)
{
    kvt_model_counted(&one.model, 40, 20);
    build(256, 1);
    one.file.read_err = KV_EIO;
    cr_assert_eq(verify(), KV_OK);
    cr_assert_eq(found.problems, 1);
    one.file.read_err = KV_OK;
    expect_good();
}

Test(table_verify, fails_cleanly_without_memory, .init = setup, .fini = teardown)
{
    size_t n = 0;
    int err;

    kvt_model_counted(&one.model, 60, 20);
    build(256, 1);
    do {
        kvt_failmem_arm(&one.s.failmem, n++, false);
        err = verify();
        cr_assert(err == KV_OK || err == KV_ENOMEM);
        cr_assert_eq(found.problems, 0, "no memory is no damage");
    } while (kvt_failmem_disarm(&one.s.failmem));
    cr_assert_eq(err, KV_OK);
    cr_assert_gt(n, 6);
}
