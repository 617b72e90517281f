/*
 * The expiry summary of a table (sstable/expiry.h).
 */
#include <criterion/criterion.h>

#include "engine/sstable/expiry.h"
#include "support/sst.h"
#include "system/base/bytes.h"

#define NOW     INT64_C(1700000000000)
#define SECOND  INT64_C(1000)
#define ENTRIES 3000u
#define FILE_NO 5u

typedef int64_t expiry_of(unsigned i); /* 0: never expires; -1: a delete */

static void count(kvi_sst_expiry_count *c, expiry_of *of, unsigned i)
{
    int64_t at = of(i);
    uint8_t value[100] = {0};

    kvi_put_u64(value, (uint64_t)at);
    kvi_sst_expiry_add(c, kvi_slice_of("key", 3),
                       kvi_tag(i + 1, at < 0    ? KVI_KIND_DELETE
                                      : at == 0 ? KVI_KIND_PUT
                                                : KVI_KIND_PUT_EXPIRING),
                       kvi_slice_of(value, at < 0 ? 0 : sizeof value));
}

static kvi_sst_expiry of_all(expiry_of *of, uint64_t others)
{
    static kvi_sst_expiry_count c;

    kvi_sst_expiry_begin(&c, NOW);
    for (unsigned i = 0; i < ENTRIES; i++)
        count(&c, of, i);
    return kvi_sst_expiry_end(&c, ENTRIES + others);
}

static int64_t never(unsigned i)
{
    (void)i;
    return 0;
}

static int64_t deletes(unsigned i)
{
    (void)i;
    return -1;
}

static int64_t together(unsigned i)
{
    return NOW + 100 * SECOND + i;
}

static int64_t one_by_one(unsigned i)
{
    return NOW + i * SECOND;
}

static int64_t one_in_three(unsigned i)
{
    return i % 3 ? 0 : NOW + SECOND;
}

static int64_t two_in_three(unsigned i)
{
    return i % 3 ? NOW + SECOND : 0;
}

#define SAME(got, stale, dead)                                                        \
    do {                                                                              \
        kvi_sst_expiry got_ = (got);                                                  \
        cr_assert(got_.stale_ms == (stale) && got_.dead_ms == (dead), "%lld, %lld",   \
                  (long long)(got_.stale_ms - NOW), (long long)(got_.dead_ms - NOW)); \
    } while (0)

Test(sst_expiry, a_table_is_dead_when_its_last_entry_is)
{
    int64_t last = NOW + 100 * SECOND + ENTRIES - 1;

    SAME(of_all(never, 0), KVI_SST_EXPIRY_NEVER, KVI_SST_EXPIRY_NEVER);
    SAME(of_all(deletes, 0), KVI_SST_EXPIRY_NEVER, 1);
    SAME(of_all(together, 0), last, last);
    cr_assert_eq(of_all(together, 1).dead_ms, KVI_SST_EXPIRY_NEVER, "one was not counted");
}

Test(sst_expiry, a_table_is_stale_when_half_of_it_has_expired)
{
    kvi_sst_expiry e = of_all(one_by_one, 0);

    cr_assert_eq(e.dead_ms, NOW + (ENTRIES - 1) * SECOND);
    cr_assert(e.stale_ms >= NOW + ENTRIES / 2 * SECOND &&
              e.stale_ms <= NOW + ENTRIES / 2 * SECOND * 9 / 8);
    SAME(of_all(one_in_three, 0), KVI_SST_EXPIRY_NEVER, KVI_SST_EXPIRY_NEVER);
    e = of_all(two_in_three, 0);
    cr_assert(e.stale_ms > NOW + SECOND && e.stale_ms <= NOW + SECOND * 9 / 8);
    cr_assert_eq(e.dead_ms, KVI_SST_EXPIRY_NEVER);
}

Test(sst_expiry, a_table_has_it_recorded_and_a_sample_is_near)
{
    kvi_sst_builder_options o = {FILE_NO, 512, KV_COMPRESS_NONE};
    kvi_sst_expiry sampled = {0, 0};
    kvi_sst_meta meta;
    kvi_sst_builder *b;
    kvi_sst_built built;
    kvt_memfile f;
    kvt_sst s;

    kvt_sst_init(&s, 16 << 20);
    kvt_memfile_init(&f);
    cr_assert_eq(kvi_sst_builder_new(&s.ctx, &o, &f.base, &b), KV_OK);
    kvi_sst_builder_set_time(b, NOW);
    for (unsigned i = 0; i < ENTRIES; i++) {
        uint8_t key[KVT_COUNTED_KEY_LEN], value[100] = {0};

        kvt_counted_key(key, i);
        kvi_put_u64(value, (uint64_t)together(i));
        cr_assert_eq(kvi_sst_builder_add(b, kvi_slice_of(key, sizeof key),
                                         kvi_tag(i + 1, KVI_KIND_PUT_EXPIRING),
                                         kvi_slice_of(value, sizeof value)),
                     KV_OK);
    }
    cr_assert_eq(kvi_sst_builder_finish(b, &built), KV_OK);
    SAME(built.expiry, together(ENTRIES - 1), together(ENTRIES - 1));
    cr_assert_eq(kvi_sst_meta_read(&s.ctx, &f.base, FILE_NO, &meta), KV_OK);
    SAME(meta.expiry, together(ENTRIES - 1), together(ENTRIES - 1));
    cr_assert_eq(kvi_sst_expiry_sample(&s.ctx, &f.base, FILE_NO, &built, NOW, &sampled), KV_OK);
    cr_assert(sampled.stale_ms > together(0) && sampled.stale_ms < together(0) + 20 * SECOND);
    cr_assert_eq(sampled.dead_ms, KVI_SST_EXPIRY_NEVER, "the rest of it may stay");
    kvi_sst_builder_free(b);
    kvt_memfile_deinit(&f);
    kvt_sst_deinit(&s);
}
