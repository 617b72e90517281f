/* Version vectors (vclock/version_vector.c): sets of dots, and their encoding. */
#include "cluster/vclock/version_vector.h"

#include "system/base/bytes.h"
#include "unit/cluster/vclock/objects.h"

static kvi_mem mem;
static kvi_vv a, b;
static kvi_buf out;

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_vv_init(&a, &mem);
    kvi_vv_init(&b, &mem);
    kvi_buf_init(&out, &mem);
}

static void teardown(void)
{
    kvi_vv_deinit(&a);
    kvi_vv_deinit(&b);
    kvi_buf_deinit(&out);
}

static void lift(kvi_vv *c, uint64_t session_id, uint64_t birth, uint64_t counter)
{
    kvi_dot dot = dot_of(session_id, birth, counter);

    OK(kvi_vv_add_dot(c, &dot));
}

static bool covers(const kvi_vv *c, uint64_t session_id, uint64_t birth, uint64_t counter)
{
    kvi_dot dot = dot_of(session_id, birth, counter);

    return kvi_vv_covers(c, &dot);
}

Test(vclock_version_vector, dots_are_ordered_by_actor_then_counter, .init = setup, .fini = teardown)
{
    kvi_dot order[] = {dot_of(1, 1, 9), dot_of(1, 2, 1), dot_of(1, 2, 2), dot_of(UINT64_MAX, 0, 1),
                       dot_of(UINT64_MAX, UINT64_MAX, 1)};

    for (int i = 0; i < 5; i++)
        for (int j = 0; j < 5; j++) {
            int c = kvi_dot_cmp(&order[i], &order[j]);

            cr_assert_eq((c > 0) - (c < 0), (i > j) - (i < j));
        }
}

Test(vclock_version_vector, covers_all_up_to_the_raised_counter, .init = setup, .fini = teardown)
{
    cr_assert_not(covers(&a, 7, 1, 1));
    lift(&a, 7, 1, 3);
    cr_assert(covers(&a, 7, 1, 1));
    cr_assert(covers(&a, 7, 1, 3));
    cr_assert_not(covers(&a, 7, 1, 4));
    cr_assert_not(covers(&a, 7, 2, 1));
    cr_assert_not(covers(&a, 8, 1, 1));
    lift(&a, 7, 1, 2); /* has no effect: a counter never decreases */
    cr_assert_eq(kvi_vv_get(&a, &(kvi_actor){7, 1}), 3);
    kvi_vv_clear(&a);
    cr_assert_not(covers(&a, 7, 1, 1));
}

Test(vclock_version_vector, entries_stay_sorted_whatever_the_order_of_raises, .init = setup,
     .fini = teardown)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (int i = 0; i < 2000; i++)
        lift(&a, kvt_rng_below(&rng, 10), kvt_rng_below(&rng, 10), 1 + kvt_rng_below(&rng, 50));
    cr_assert_eq(a.count, 100);
    for (uint32_t i = 1; i < a.count; i++)
        cr_assert_lt(kvi_actor_cmp(&a.entries[i - 1].actor, &a.entries[i].actor), 0);
}

Test(vclock_version_vector, compares, .init = setup, .fini = teardown)
{
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_EQUAL);
    lift(&a, 1, 1, 2);
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_AFTER);
    cr_assert_eq(kvi_vv_compare(&b, &a), KVI_VV_BEFORE);
    lift(&b, 1, 1, 1);
    lift(&b, 0, 9, 1);
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_CONCURRENT);
    lift(&a, 0, 9, 1);
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_AFTER);
    lift(&b, 1, 1, 2);
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_EQUAL);
    lift(&b, 5, 1, 1);
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_BEFORE);
}

/* Computes what a merge must return, by raising each counter. */
static void lift_all(kvi_vv *c, const kvi_vv *other)
{
    for (uint32_t i = 0; i < other->count; i++)
        OK(kvi_vv_add_dot(c, &other->entries[i]));
}

Test(vclock_version_vector, merge_is_the_pointwise_maximum, .init = setup, .fini = teardown)
{
    kvi_vv wanted;
    kvt_rng rng;

    kvt_rng_init(&rng, 2);
    for (int round = 0; round < 300; round++) {
        uint64_t ours = kvt_rng_below(&rng, 9), theirs = kvt_rng_below(&rng, 9);

        kvi_vv_clear(&a);
        kvi_vv_clear(&b);
        kvi_vv_init(&wanted, &mem);
        for (uint64_t i = 0; i < ours; i++)
            lift(&a, kvt_rng_below(&rng, 4), kvt_rng_below(&rng, 3), 1 + kvt_rng_below(&rng, 9));
        for (uint64_t i = 0; i < theirs; i++)
            lift(&b, kvt_rng_below(&rng, 4), kvt_rng_below(&rng, 3), 1 + kvt_rng_below(&rng, 9));
        lift_all(&wanted, &a);
        lift_all(&wanted, &b);
        OK(kvi_vv_merge(&a, &b));
        cr_assert_eq(a.count, wanted.count);
        cr_assert_eq(kvi_vv_compare(&a, &wanted), KVI_VV_EQUAL);
        kvi_vv_deinit(&wanted);
    }
}

Test(vclock_version_vector, merges_and_copies_itself, .init = setup, .fini = teardown)
{
    lift(&a, 3, 1, 2);
    OK(kvi_vv_merge(&a, &a));
    OK(kvi_vv_copy(&a, &a));
    cr_assert_eq(a.count, 1);
    OK(kvi_vv_copy(&b, &a));
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_EQUAL);
    kvi_vv_clear(&a);
    OK(kvi_vv_copy(&b, &a));
    cr_assert_eq(b.count, 0);
}

Test(vclock_version_vector, is_refused_beyond_its_limit, .init = setup, .fini = teardown)
{
    kvi_dot more = dot_of(1, KVI_VV_ACTORS_MAX, 1), known = dot_of(1, 0, 9);
    kvi_slice in;

    for (uint64_t i = 0; i < KVI_VV_ACTORS_MAX; i++)
        lift(&a, 1, i, 1);
    cr_assert_eq(kvi_vv_add_dot(&a, &more), KV_ETOOBIG);
    cr_assert_eq(a.count, KVI_VV_ACTORS_MAX);
    OK(kvi_vv_add_dot(&a, &known));
    lift(&b, 2, 1, 1);
    lift(&b, 1, 0, 10);
    cr_assert_eq(kvi_vv_merge(&a, &b), KV_ETOOBIG);
    cr_assert_eq(kvi_vv_get(&a, &(kvi_actor){1, 0}), 9, "a failed merge changes nothing");
    OK(kvi_vv_encode(&a, &out));
    in = kvi_buf_slice(&out);
    OK(kvi_vv_decode(&b, &in));
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_EQUAL);
}

Test(vclock_version_vector, has_these_bytes, .init = setup, .fini = teardown)
{
    static const uint8_t bytes[] = {2, 1,    0,    0,    0,    0,    0,    0,    0,    0xac, 0x02,
                                    5, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0,    1};

    lift(&a, UINT64_MAX - 1, 0, 1);
    lift(&a, 1, 300, 5);
    OK(kvi_vv_encode(&a, &out));
    cr_assert_eq(out.len, sizeof bytes);
    cr_assert_eq(kvi_vv_bytes(&a), sizeof bytes);
    cr_assert_arr_eq(out.data, bytes, sizeof bytes);
}

/* Requires that decoding fails and changes nothing. */
static void refused(const uint8_t *bytes, size_t len)
{
    kvi_slice in = kvi_slice_of(bytes, len);

    kvi_vv_clear(&b);
    lift(&b, 42, 1, 1);
    cr_assert_eq(kvi_vv_decode(&b, &in), KV_ECORRUPT);
    cr_assert_eq(in.len, len);
    cr_assert(b.count == 1 && covers(&b, 42, 1, 1));
}

Test(vclock_version_vector, decodes_from_the_front, .init = setup, .fini = teardown)
{
    kvi_slice in;

    lift(&a, 1, 1, 1);
    lift(&a, 2, 1, UINT64_MAX);
    OK(kvi_vv_encode(&a, &out));
    for (size_t len = 0; len < out.len; len++)
        refused(out.data, len);
    OK(kvi_buf_append(&out, "rest", 4));
    in = kvi_buf_slice(&out);
    OK(kvi_vv_decode(&b, &in));
    cr_assert_eq(kvi_vv_compare(&a, &b), KVI_VV_EQUAL);
    cr_assert(kvi_slice_eq(in, kvi_slice_of("rest", 4)));
}

Test(vclock_version_vector, refuses_a_non_canonical_encoding, .init = setup, .fini = teardown)
{
    static const uint8_t long_count[] = {0x81, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1};
    static const uint8_t zero[] = {1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0};
    static const uint8_t long_birth[] = {1, 1, 0, 0, 0, 0, 0, 0, 0, 0x80, 0, 1};
    static const uint8_t twice[] = {2, 1, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 2};
    static const uint8_t unsorted[] = {2, 2, 0, 0, 0, 0, 0, 0, 0, 1, 1,
                                       1, 0, 0, 0, 0, 0, 0, 0, 1, 1};
    static const uint8_t huge[] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1, 1};

    refused(long_count, sizeof long_count);
    refused(zero, sizeof zero);
    refused(long_birth, sizeof long_birth);
    refused(twice, sizeof twice);
    refused(unsorted, sizeof unsorted);
    refused(huge, sizeof huge);
}

Test(vclock_version_vector, refuses_a_count_over_its_limit_before_it_takes_memory, .init = setup,
     .fini = teardown)
{
    uint8_t *bytes;

    OK(kvi_buf_reserve(&out, 3 + (size_t)(KVI_VV_ACTORS_MAX + 1) * 10));
    bytes = kvi_put_varint(out.data, KVI_VV_ACTORS_MAX + 1);
    for (uint64_t i = 0; i <= KVI_VV_ACTORS_MAX; i++, bytes += 10) {
        kvi_put_u64(bytes, i);
        bytes[8] = bytes[9] = 1;
    }
    refused(out.data, (size_t)(bytes - out.data));
}

Test(vclock_version_vector, without_memory_nothing_changes)
{
    kvi_vv c, other;
    kvt_failmem fm;
    kvi_dot dot;
    kvi_buf bytes;

    kvt_failmem_init(&fm, &mem);
    kvi_vv_init(&c, &mem);
    kvi_vv_init(&other, &mem);
    kvi_buf_init(&bytes, &mem);
    for (uint64_t i = 0; i < 4; i++) {
        lift(&c, i, 1, 1);
        lift(&other, 10 + i, 1, 1);
    }
    lift(&other, 14, 1, 1);
    dot = dot_of(9, 1, 1);
    kvt_failmem_arm(&fm, 0, true);
    cr_assert_eq(kvi_vv_add_dot(&c, &dot), KV_ENOMEM);
    cr_assert_eq(kvi_vv_merge(&c, &other), KV_ENOMEM);
    cr_assert_eq(kvi_vv_copy(&c, &other), KV_ENOMEM);
    cr_assert_eq(kvi_vv_encode(&c, &bytes), KV_ENOMEM);
    cr_assert(kvt_failmem_disarm(&fm));
    cr_assert(c.count == 4 && covers(&c, 3, 1, 1) && bytes.len == 0);
    OK(kvi_vv_encode(&other, &bytes));
    {
        kvi_slice in = kvi_buf_slice(&bytes);

        kvt_failmem_arm(&fm, 0, true);
        cr_assert_eq(kvi_vv_decode(&c, &in), KV_ENOMEM);
        cr_assert(kvt_failmem_disarm(&fm));
        cr_assert(c.count == 4 && in.len == bytes.len);
    }
    kvi_vv_deinit(&c);
    kvi_vv_deinit(&other);
    kvi_buf_deinit(&bytes);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}
