/*
 * Tables that are open in pieces: their answers, what they read and keep, and damage to any byte of
 * their index, filter and directories.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "engine/sstable/table_pieces.h"
#include "engine/sstable/table_verify.h"
#include "support/cursors.h"
#include "support/reseal.h"
#include "system/base/error.h"
#include "unit/engine/sstable/fixture.h"

static size_t reports;

static void count_report(void *user, uint64_t file_no)
{
    (void)user;
    reports += file_no == KVT_ONE_FILE_NO;
}

static void setup(void)
{
    kvt_one_init(&one);
    one.s.ctx.damaged = count_report;
    reports = 0;
}

static int open_within(size_t whole_max)
{
    kvt_one_close(&one);
    return kvi_sst_table_open_within(&one.s.ctx, &one.file.base, KVT_ONE_FILE_NO, whole_max,
                                     &one.table);
}

static void open_in_pieces(void)
{
    cr_assert_eq(open_within(0), KV_OK, "%s", kvi_error_detail());
    cr_assert_not_null(one.table->pieces);
}

static void drop_cache(void)
{
    kvi_sst_cache_drop_file(one.s.ctx.cache, KVT_ONE_FILE_NO);
}

static int ask(size_t i)
{
    return kvt_one_ask(&one, one.model.entries[i].key, one.model.entries[i].tag);
}

/* Asks for a key that sorts directly after that of entry i. */
static int ask_absent(size_t i)
{
    uint8_t key[KVT_COUNTED_KEY_LEN + 1] = {0};

    kvt_counted_key(key, i);
    return kvt_one_ask(&one, kvi_slice_of(key, sizeof key), KVI_TAG_NEWEST);
}

static void check_cursor(enum kvi_sst_scan how, uint64_t seed, size_t moves)
{
    kvt_rng rng;
    const char *fault;
    kvi_cursor *c;

    kvt_rng_init(&rng, seed);
    cr_assert_eq(kvi_sst_table_cursor(one.table, how, &c), KV_OK);
    fault = kvt_cursor_check(c, &one.model, &rng, moves);
    c->ops->close(c);
    cr_assert_null(fault, "seed %llu: %s", (unsigned long long)seed, fault);
}

/* Returns the number of problems that verification finds. */
static uint64_t verify(const kvi_sst_built *built)
{
    kvi_sst_verify_result result = {.problems = 0};

    cr_assert_eq(kvi_sst_table_verify(&one.s.ctx, &one.file.base, KVT_ONE_FILE_NO, built, &result),
                 KV_OK);
    return result.problems;
}

/* Builds the table, and returns what the manifest would record. */
static kvi_sst_built build(uint32_t block_size, int compression)
{
    kvi_sst_builder_options o = {KVT_ONE_FILE_NO, block_size, compression};
    kvi_sst_built built;

    kvt_one_close(&one);
    one.file.len = 0;
    cr_assert_eq(kvt_sst_build(&one.s, &one.model, &o, &one.file, &built), KV_OK);
    built.smallest = kvt_one_recorded(&one).smallest;
    built.largest = kvt_one_recorded(&one).largest;
    return built;
}

Test(table_pieces, gets_and_cursors_agree_with_the_model, .init = setup, .fini = teardown)
{
    size_t packed = 0, plain = 0;

    for (uint64_t seed = 0; seed < 24; seed++) {
        const kvt_shape shape = {300, seed % 3 ? 12 : 200, 1 + seed % 5 * 4, 40, 2 + seed % 4};
        kvt_rng rng;
        kvi_sst_built built;

        kvt_rng_init(&rng, seed);
        kvt_model_deinit(&one.model);
        kvt_model_random(&one.model, &rng, &shape);
        kvt_model_mend_expiries(&one.model);
        built = build(64u << seed % 4, seed / 4 % 2 ? 1 : KV_COMPRESS_NONE);
        cr_assert_eq(verify(&built), 0, "seed %u", (unsigned)seed);
        open_in_pieces();
        ++*(kvi_sst_pieces_describe(one.table, 0).packed_len > 0 ? &packed : &plain);
        for (size_t i = 0; i < one.model.count; i++) {
            cr_assert_eq(ask(i), KV_OK);
            cr_assert_eq(kvt_one_ask(&one, one.model.entries[i].key, one.model.entries[i].tag - 1),
                         KV_OK);
        }
        drop_cache();
        check_cursor((enum kvi_sst_scan)(seed / 2 % 4), seed, 100);
    }
    cr_assert(packed > 0 && plain > 0);
    cr_assert_eq(reports, 0);
}

Test(table_pieces, table_is_open_whole_if_that_fits, .init = setup, .fini = teardown)
{
    size_t whole;

    kvt_model_counted(&one.model, 20000, 100);
    kvt_one_build(&one, 4096, KV_COMPRESS_NONE);
    cr_assert_eq(kvt_one_open(&one), KV_OK);
    whole = kvi_sst_table_memory(one.table);
    cr_assert_eq(open_within(whole), KV_OK);
    cr_assert_null(one.table->pieces);
    cr_assert_eq(open_within(whole - whole / 10), KV_OK);
    cr_assert_not_null(one.table->pieces);
    cr_assert_leq(kvi_sst_table_memory(one.table), whole / 20);
    cr_assert_eq(kvi_sst_table_memory(one.table), kvi_budget_held(&one.s.budget, KVI_BUDGET_TABLE));
}

Test(table_pieces, get_reads_only_what_it_needs, .init = setup, .fini = teardown)
{
    kvt_model_counted(&one.model, 20000, 100);
    kvt_one_build(&one, 4096, KV_COMPRESS_NONE);
    open_in_pieces();
    cr_assert_leq(one.file.read_bytes, 2000);
    for (size_t i = 0; i < 40; i++) {
        drop_cache();
        one.file.reads = one.file.read_bytes = 0;
        cr_assert_eq(ask(i * 499), KV_OK);
        cr_assert(one.file.read_bytes < 7500 && one.file.reads <= (i < 10 ? 3 : 2), "get %zu", i);
    }
    cr_assert_eq(ask(39 * 499), KV_OK);
    cr_assert_eq(one.file.reads, 2, "the pieces and the block are cached");
    one.file.read_bytes = 0;
    for (size_t i = 0; i < 100; i++) { /* the filter is soon read again */
        drop_cache();
        cr_assert_eq(ask_absent(i * 199), KV_OK);
    }
    cr_assert_leq(one.file.read_bytes, 100 * 1024 + 8 * 6500);
}

Test(table_pieces, get_that_must_not_wait_reads_nothing, .init = setup, .fini = teardown)
{
    kvi_sst_found found;

    kvt_model_counted(&one.model, 500, 20);
    kvt_one_build(&one, 256, KV_COMPRESS_NONE);
    open_in_pieces();
    one.file.reads = 0;
    cr_assert_eq(kvt_sst_get(&one.s, one.table, one.model.entries[9].key, KVI_TAG_NEWEST, true,
                             &found, NULL),
                 KVI_AGAIN);
    cr_assert(!kvi_sst_table_filter_has(one.table, 1, true));
    cr_assert_eq(one.file.reads, 0);
    cr_assert_eq(ask(9), KV_OK);
    cr_assert_eq(kvt_sst_get(&one.s, one.table, one.model.entries[9].key, KVI_TAG_NEWEST, true,
                             &found, NULL),
                 KV_OK);
    cr_assert(found.found);
    kvi_sst_block_unref(found.block);
}

/* Walks from one end to the other. Returns the error that ended the walk. */
static int walk(enum kvi_sst_scan how, bool forward)
{
    size_t seen = 0;
    kvi_cursor *c;
    int err;

    cr_assert_eq(kvi_sst_table_cursor(one.table, how, &c), KV_OK);
    for (err = forward ? c->ops->first(c) : c->ops->last(c); !err && c->valid; seen++) {
        cr_assert(seen < one.model.count &&
                  kvt_entry_same(&one.model.entries[forward ? seen : one.model.count - 1 - seen],
                                 c->key, c->tag, c->value));
        err = forward ? c->ops->next(c) : c->ops->prev(c);
    }
    cr_assert(err || seen == one.model.count, "a silent end after %zu", seen);
    c->ops->close(c);
    return err;
}

static void damage_each_byte(int compression)
{
    size_t from, to, last;

    kvt_model_counted(&one.model, 80, 20);
    kvt_one_build(&one, 128, compression);
    open_in_pieces();
    cr_assert_gt(one.table->pieces->directory.count, 2);
    from = (size_t)one.table->data_end;
    to = (size_t)(one.table->index_at.offset + one.table->index_at.len);
    last = (size_t)kvi_sst_pieces_describe(one.table, 0).offset;
    for (size_t at = from; at < to; at++) {
        one.file.data[at] ^= 0x10;
        reports = 0;
        open_in_pieces();
        if (at % 3 > 0)
            cr_assert_eq(walk(at % 2 ? KVI_SST_CACHED : KVI_SST_BYPASS_CACHE, at % 3 == 1), KV_OK);
        for (size_t i = 0; i < one.model.count; i++)
            cr_assert_eq(ask(i), KV_OK, "byte %zu: %s", at, kvi_error_detail());
        cr_assert(reports > 0 || at < last || at >= to - KVI_SST_TRAILER_LEN, "byte %zu", at);
        one.file.data[at] ^= 0x10;
    }
}

Test(table_pieces, damaged_piece_loses_no_entry, .init = setup, .fini = teardown)
{
    damage_each_byte(KV_COMPRESS_NONE);
}

Test(table_pieces, damaged_compressed_piece_loses_no_entry, .init = setup, .fini = teardown)
{
    damage_each_byte(1);
}

Test(table_pieces, unreadable_filter_is_reported_and_hides_no_key, .init = setup, .fini = teardown)
{
    kvt_model_counted(&one.model, 500, 20);
    kvt_one_build(&one, 256, KV_COMPRESS_NONE);
    open_in_pieces();
    one.file.bad_at = (size_t)one.table->data_end;
    one.file.bad_len = (size_t)(one.table->index_at.offset - one.table->data_end);
    cr_assert_eq(ask(7), KV_OK);
    cr_assert_eq(reports, 1);
    cr_assert_eq(ask_absent(7), KV_OK);
}

/* The substitute has one gap for both damaged blocks, and the cache still has the first. */
Test(table_pieces, cached_block_does_not_stand_for_a_gap, .init = setup, .fini = teardown)
{
    size_t lost = 0;

    kvt_model_counted(&one.model, 500, 20);
    kvt_one_build(&one, 256, KV_COMPRESS_NONE);
    open_in_pieces();
    cr_assert_eq(ask(0), KV_OK);
    memset(one.file.data, 0, 400);
    one.file.data[kvi_sst_pieces_describe(one.table, 2).offset] ^= 1;
    for (size_t i = one.model.count; i-- > 0;)
        lost += ask(i) == KV_ECORRUPT;
    cr_assert(lost > 8 && lost < 16, "%zu", lost);
    cr_assert_eq(walk(KVI_SST_CACHED, true), KV_ECORRUPT);
    cr_assert_eq(walk(KVI_SST_CACHED, false), KV_ECORRUPT);
}

Test(table_pieces, damaged_data_block_is_reported_with_its_keys, .init = setup, .fini = teardown)
{
    char whole[KVI_ERROR_DETAIL_MAX];
    size_t i = 0;

    kvt_model_counted(&one.model, 500, 20);
    kvt_one_build(&one, 256, KV_COMPRESS_NONE);
    one.file.data[9000] ^= 1;
    cr_assert_eq(kvt_one_open(&one), KV_OK);
    while (ask(i) == KV_OK)
        i++;
    strcpy(whole, kvi_error_detail());
    open_in_pieces();
    cr_assert_eq(ask(i), KV_ECORRUPT);
    cr_assert_str_eq(kvi_error_detail(), whole);
}

/* A table that verification accepts gives right answers, whatever its directories say. */
Test(table_pieces, verification_finds_a_wrong_directory, .init = setup, .fini = teardown)
{
    size_t from, to, accepted = 0;
    kvi_sst_built built;

    kvt_model_counted(&one.model, 80, 20);
    built = build(128, KV_COMPRESS_NONE);
    open_in_pieces();
    to = one.file.len - KVI_SST_FOOTER_LEN - KVI_SST_TRAILER_LEN;
    from = to - one.table->meta.filter_pieces.len - one.table->meta.index_pieces.len - 2;
    for (size_t at = from; at < to; at++) {
        one.file.data[at] ^= 1;
        kvt_reseal(&one.s.ctx, KVT_ONE_FILE_NO, one.file.data, one.file.len, KVT_RESEAL_PARTS);
        if (verify(&built) == 0) {
            accepted++;
            open_in_pieces();
            for (size_t i = 0; i < one.model.count; i++)
                cr_assert_eq(ask(i), KV_OK);
        }
        one.file.data[at] ^= 1;
    }
    cr_assert_lt(accepted, (to - from) / 8);
}

Test(table_pieces, lack_of_memory_is_no_damage, .init = setup, .fini = teardown)
{
    kvt_model_counted(&one.model, 80, 20);
    kvt_one_build(&one, 128, 1);
    for (size_t n = 0;; n++) {
        int err;

        kvt_failmem_arm(&one.s.failmem, n, false);
        err = open_within(0);
        for (size_t i = 0; !err && i < one.model.count; i += 20)
            err = ask(i);
        cr_assert(err == KV_OK || err == KV_ENOMEM);
        if (!kvt_failmem_disarm(&one.s.failmem))
            break;
    }
    cr_assert_eq(reports, 0);
}
