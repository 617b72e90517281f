/*
 * kvi_ring_split() and the ranges of partitions: a ring grows without limits of its own, and no key
 * moves when the partitions are split.
 */
#include "cluster/ring/ring_format.h"
#include "unit/cluster/ring/rings.h"

static kvi_mem mem;

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
}

#define SPLIT_TEST(name) Test(ring_split, name, .init = begin)

static void split(kvi_ring **ring)
{
    kvi_ring *made = NULL;

    OK(kvi_ring_split(*ring, &made));
    replace(ring, made);
}

/* Each token has the same primaries and fallback replicas, in the same order. */
static void expect_same_nodes(const kvi_ring *a, const kvi_ring *b)
{
    for (uint64_t i = 0; i < 2048; i++)
        for (unsigned n = 1; n <= KVI_RING_N_MAX; n += 2) {
            uint64_t token = i << 53 | kvi_mix64(i) >> 11, x[KVI_RING_LIST_MAX] = {0},
                     y[KVI_RING_LIST_MAX] = {0};

            cr_assert_eq(kvi_ring_walk(a, kvi_ring_partition(a, token), n, x, KVI_RING_LIST_MAX),
                         kvi_ring_walk(b, kvi_ring_partition(b, token), n, y, KVI_RING_LIST_MAX));
            cr_assert_arr_eq(x, y, sizeof x);
            cr_assert_eq(kvi_ring_owner(a, kvi_ring_partition(a, token)), x[0]);
        }
}

SPLIT_TEST(no_key_moves)
{
    for (unsigned zones = 1; zones <= 3; zones += 2) {
        kvi_ring *ring = ring_of(&mem, 7, 3, 6, zones), *before = NULL;
        kvi_buf bytes;

        kvi_buf_init(&bytes, &mem);
        OK(kvi_ring_encode(ring, &bytes));
        OK(kvi_ring_decode(&mem, kvi_buf_slice(&bytes), &before));
        for (unsigned i = 1; i <= 3; i++) {
            split(&ring);
            cr_assert_eq(kvi_ring_bits(ring), 7 + i);
            cr_assert_eq(kvi_ring_splits(ring), i);
            expect_same_nodes(before, ring);
        }
        kvi_buf_deinit(&bytes);
        kvi_ring_free(before);
        kvi_ring_free(ring);
    }
}

SPLIT_TEST(a_split_ring_is_encoded_in_a_format_of_its_own)
{
    kvi_ring *ring = ring_of(&mem, 7, 3, 5, 2), *again = NULL;
    kvi_buf bytes;

    split(&ring);
    kvi_buf_init(&bytes, &mem);
    OK(kvi_ring_encode(ring, &bytes));
    cr_assert_eq(bytes.data[KVI_RING_AT_FORMAT], 5);
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&bytes), &again));
    cr_assert_eq(kvi_ring_splits(again), 1);
    expect_same_nodes(ring, again);
    cr_assert_eq(print_of(&mem, again), print_of(&mem, ring));
    kvi_buf_deinit(&bytes);
    kvi_ring_free(again);
    kvi_ring_free(ring);
}

/* Members join one at a time, and the ring is split whenever it is full. */
SPLIT_TEST(a_ring_grows_and_stays_balanced)
{
    kvi_ring *ring = ring_of_one(&mem, 6, 3);

    for (unsigned i = 1; i < 130; i++) {
        if (kvi_ring_is_full(ring))
            split(&ring);
        join(&ring, i, 1);
        if (i > 4)
            cr_assert_leq(top_load(ring, 1), 1100, "%u members: %u", i + 1, top_load(ring, 1));
        if (i > 4)
            cr_assert_leq(top_load(ring, 3), 1150, "%u members: %u", i + 1, top_load(ring, 3));
    }
    cr_assert_eq(kvi_ring_bits(ring), 12);
    for (unsigned i = 0; i < 100; i++)
        leave(&ring, i);
    cr_assert_eq(kvi_ring_bits(ring), 12, "a smaller ring keeps its partitions");
    cr_assert_leq(top_load(ring, 3), 1150);
    kvi_ring_free(ring);
}

SPLIT_TEST(a_ring_that_cannot_be_split)
{
    kvi_ring *ring = ring_of(&mem, KVI_RING_BITS_MAX, 3, 2, 1), *made = NULL;

    cr_assert_eq(kvi_ring_split(ring, &made), KV_ETOOBIG);
    kvi_ring_free(ring);
    ring = ring_of_one(&mem, 1, 3);
    for (unsigned i = 0; i < KVI_RING_SPLITS_MAX; i++)
        split(&ring);
    cr_assert_eq(kvi_ring_split(ring, &made), KV_ETOOBIG);
    kvi_ring_free(ring);
}

SPLIT_TEST(a_plan_continues_with_the_same_nodes)
{
    kvi_ring *ring = ring_of(&mem, 7, 3, 6, 2), *made = NULL;
    const kvi_ring_step step = {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(1)};

    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    OK(kvi_ring_plan(ring, 5, &step, 1, &made));
    for (unsigned turned = 0; turned < 2; turned++) {
        replace(&ring, made);
        OK(kvi_ring_split(ring, &made));
        cr_assert(kvi_ring_is_turned(made) == turned && kvi_ring_plan_id(made) == 5);
        expect_same_nodes(ring, made);
        expect_same_nodes(kvi_ring_target(ring), kvi_ring_target(made));
        replace(&ring, made);
        OK(turned ? kvi_ring_commit(ring, &made) : kvi_ring_turn(ring, &made));
    }
    replace(&ring, made);
    cr_assert(kvi_ring_bits(ring) == 9 && !kvi_ring_member_of(ring, id_of(1)));
    kvi_ring_free(ring);
}

/* The range of a partition says the same tokens after any number of splits. */
SPLIT_TEST(ranges_keep_their_meaning)
{
    kvi_ring *ring = ring_of_one(&mem, 5, 3);
    uint64_t token = UINT64_C(0x9d37) << 48, first[4], last[4];
    uint32_t range[4];

    for (unsigned i = 0; i < 4; i++) {
        if (i > 0)
            split(&ring);
        range[i] = kvi_ring_range(ring, token);
        first[i] = kvi_ring_range_tokens(ring, range[i], &last[i]);
        cr_assert_eq(first[i], token & ~(UINT64_MAX >> (5 + i)));
        cr_assert_eq(last[i], token | UINT64_MAX >> (5 + i));
        cr_assert_eq(range[0], 0x9d37 >> 11);
        for (unsigned k = i + 1; k-- > 0;) {
            uint64_t to, from = kvi_ring_range_tokens(ring, range[k], &to);

            cr_assert(kvi_ring_has_range(ring, range[k]));
            cr_assert(from == first[k] && to == last[k]);
            cr_assert_eq(kvi_ring_range_parent(ring, range[k]),
                         k > 0 ? range[k - 1] : KVI_RING_NO_RANGE);
        }
    }
    cr_assert_not(kvi_ring_has_range(ring, UINT32_C(1) << 9), "of a later split");
    cr_assert_not(kvi_ring_has_range(ring, 32), "of no split");
    kvi_ring_free(ring);
}
