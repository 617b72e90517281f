/*
 * lib/cluster/antientropy/tree.c and replica/stored/sum.h: sums, and the Merkle tree of one
 * partition.
 */
#include "cluster/antientropy/tree.h"

#include <criterion/criterion.h>

#include "support/check.h"
#include "support/rng.h"

#define BITS 5u

static kvi_mem mem;

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
}

#define TREE_TEST(name) Test(antientropy_tree, name, .init = begin)

static kvi_sum any_sum(kvt_rng *r)
{
    kvi_sum s;

    s.low = kvt_rng_next(r);
    s.high = kvt_rng_next(r);
    return s;
}

/* Returns a token of partition 9. */
static uint64_t any_token(kvt_rng *r)
{
    return UINT64_C(9) << (64 - BITS) | kvt_rng_next(r) >> BITS;
}

TREE_TEST(sums_carry_and_borrow)
{
    kvi_sum a = {UINT64_MAX, 1}, b = {2, UINT64_MAX}, sum = kvi_sum_add(a, b);

    cr_assert(sum.low == 1 && sum.high == 1);
    cr_assert(kvi_sum_eq(kvi_sum_sub(sum, b), a) && kvi_sum_eq(kvi_sum_sub(sum, a), b));
    cr_assert(kvi_sum_none(kvi_sum_sub(a, a)) && !kvi_sum_none(a));
}

TREE_TEST(an_object_is_summed_up_with_its_key)
{
    kvi_slice a = {"a", 1}, b = {"b", 1}, none = {NULL, 0};
    kvi_sum sum = kvi_sum_of(1, a, b);

    cr_assert(kvi_sum_none(kvi_sum_of(1, a, none)));
    cr_assert(kvi_sum_eq(sum, kvi_sum_of(1, a, b)) && !kvi_sum_none(sum));
    cr_assert(!kvi_sum_eq(sum, kvi_sum_of(1, b, a)) && !kvi_sum_eq(sum, kvi_sum_of(1, b, b)));
    cr_assert(!kvi_sum_eq(sum, kvi_sum_of(2, a, b)), "the seed is a secret");
}

/* Trees with the same objects are equal, whatever the order of changes, and whether objects were
 * overwritten or not. */
TREE_TEST(trees_of_any_depth_have_the_same_sum_for_a_range)
{
    kvt_rng r;
    kvi_tree deep, flat, none;

    kvt_rng_init(&r, 1);
    OK(kvi_tree_init(&deep, &mem, BITS, 9));
    OK(kvi_tree_init(&flat, &mem, BITS, 4));
    OK(kvi_tree_init(&none, &mem, BITS, 0));
    for (unsigned i = 0; i < 5000; i++) {
        uint64_t token = any_token(&r);
        kvi_sum first = any_sum(&r), last = any_sum(&r), nothing = {0, 0};

        kvi_tree_change(&deep, token, nothing, last);
        kvi_tree_change(&flat, token, first, last); /* the changes of a key in the wrong order */
        kvi_tree_change(&flat, token, nothing, first);
        kvi_tree_change(&none, token, nothing, last);
    }
    cr_assert(deep.keys == 5000 && flat.keys == 5000 && none.keys == 5000);
    for (unsigned level = BITS; level <= BITS + 4; level++)
        for (uint64_t i = 0; i < UINT64_C(1) << (level - BITS); i++) {
            uint64_t index = (UINT64_C(9) << (level - BITS)) + i;

            cr_assert(kvi_sum_eq(kvi_tree_range(&deep, level, index),
                                 kvi_tree_range(&flat, level, index)));
        }
    cr_assert(kvi_sum_eq(none.root, deep.root) && kvi_sum_eq(flat.root, deep.root));
    kvi_tree_coarsen(&deep, &mem, 4);
    cr_assert_eq(deep.depth, 4);
    for (uint64_t i = 0; i < 16; i++)
        cr_assert(kvi_sum_eq(deep.buckets[i], flat.buckets[i]));
    kvi_tree_coarsen(&deep, &mem, 0);
    cr_assert(deep.depth == 0 && kvi_sum_eq(deep.root, flat.root));
    kvi_tree_deinit(&deep, &mem);
    kvi_tree_deinit(&flat, &mem);
    kvi_tree_deinit(&none, &mem);
}

TREE_TEST(transient_objects_stay_counted_at_another_depth)
{
    uint64_t tokens[12];
    kvi_tree built, flat, saved;
    kvt_rng r;

    kvt_rng_init(&r, 3);
    OK(kvi_tree_init(&built, &mem, BITS, 8));
    OK(kvi_tree_init(&flat, &mem, BITS, 5));
    OK(kvi_tree_init(&saved, &mem, BITS, 7));
    for (unsigned i = 0; i < 12; i++) {
        tokens[i] = any_token(&r);
        kvi_tree_add_transient(&built, tokens[i], 1);
        kvi_tree_add_transient(&flat, tokens[i], 1);
    }
    kvi_tree_coarsen(&built, &mem, 5);
    kvi_tree_take_counts(&saved, &built);
    for (unsigned i = 0; i < 500; i++) {
        uint64_t token = any_token(&r);

        cr_assert_eq(kvi_tree_transient_at(&built, token), kvi_tree_transient_at(&flat, token));
        cr_assert_eq(kvi_tree_transient_at(&saved, token), kvi_tree_transient_at(&flat, token));
    }
    for (unsigned i = 0; i < 12; i++) {
        cr_assert_gt(kvi_tree_transient_at(&saved, tokens[i]), 0);
        kvi_tree_add_transient(&saved, tokens[i], -1);
    }
    cr_assert_eq(saved.transient, 0);
    kvi_tree_deinit(&built, &mem);
    kvi_tree_deinit(&flat, &mem);
    kvi_tree_deinit(&saved, &mem);
}

TREE_TEST(a_tree_has_buckets_for_its_keys)
{
    kvi_tree t = {.bits = BITS};

    cr_assert_eq(kvi_tree_depth_for(0), 0);
    cr_assert_eq(kvi_tree_depth_for(KVI_TREE_BUCKET_KEYS), 0);
    cr_assert_eq(kvi_tree_depth_for(1000000), 14);
    cr_assert_eq(kvi_tree_depth_for(UINT64_MAX), KVI_TREE_DEPTH_MAX);
    cr_assert(!kvi_tree_is_too_coarse(&t));
    t.keys = 1000;
    cr_assert(kvi_tree_is_too_coarse(&t));
    t.depth = 4;
    cr_assert(!kvi_tree_is_too_coarse(&t));
}

/* The partition of a tree is split into four: each part is equal to a tree that was built for
 * it. */
TREE_TEST(the_parts_of_a_split_partition_have_their_objects)
{
    kvt_rng r;
    kvi_tree whole, built[4];

    kvt_rng_init(&r, 2);
    OK(kvi_tree_init(&whole, &mem, BITS, 6));
    for (unsigned i = 0; i < 4; i++)
        OK(kvi_tree_init(&built[i], &mem, BITS + 2, 4));
    for (unsigned i = 0; i < 500; i++) {
        uint64_t token = any_token(&r);
        kvi_sum sum = any_sum(&r), nothing = {0, 0};

        kvi_tree_change(&whole, token, nothing, sum);
        kvi_tree_change(&built[token >> (62 - BITS) & 3], token, nothing, sum);
    }
    for (unsigned i = 0; i < 4; i++) {
        kvi_tree part;

        OK(kvi_tree_part(&whole, &mem, 2, i, &part));
        cr_assert(part.bits == BITS + 2 && part.depth == 4);
        cr_assert(kvi_sum_eq(part.root, built[i].root));
        for (unsigned k = 0; k < 16; k++)
            cr_assert(kvi_sum_eq(part.buckets[k], built[i].buckets[k]));
        kvi_tree_deinit(&part, &mem);
        kvi_tree_deinit(&built[i], &mem);
    }
    kvi_tree_deinit(&whole, &mem);
}
