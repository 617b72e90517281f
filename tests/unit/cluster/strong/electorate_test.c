/*
 * The voters of a register (strong/electorate.h): without a plan, during one, and after nodes
 * were lost.
 */
#include "cluster/strong/electorate.h"
#include "support/check.h"
#include "support/fake_effects.h"

#define NODES      5u
#define PARTITIONS 128u

static kvt_effects fx;
static uint32_t space;

static void adopt(kvi_ring *next)
{
    cr_assert_not_null(next);
    kvt_effects_set_ring(&fx, next);
}

static void begin(void)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *next = NULL;

    kvt_effects_init(&fx, 1);
    kvt_effects_ring(&fx, NODES, 7, 1);
    space = kvi_ring_next_space_id(fx.cluster.ring);
    OK(kvi_ring_add_space(fx.cluster.ring, "strong", &policy, &next));
    adopt(next);
}

static void end(void)
{
    kvt_effects_deinit(&fx);
}

#define ELECTORATE_TEST(name) Test(strong_electorate, name, .init = begin, .fini = end)

static kvi_electorate voters_of(uint32_t partition)
{
    kvi_electorate e;

    OK(kvi_electorate_find(&fx.cluster, space, (uint64_t)partition << 57, &e));
    cr_assert_eq(e.epoch, kvi_ring_epoch(fx.cluster.ring));
    return e;
}

/* Returns the bits that e has for the primaries by a ring document. */
static uint32_t bits_of(const kvi_electorate *e, const kvi_ring *document, uint32_t partition)
{
    uint32_t bits = 0;

    for (unsigned i = 0; i < e->count; i++)
        if (kvi_ring_is_primary(document, partition, 3, e->nodes[i]))
            bits |= UINT32_C(1) << i;
    cr_assert_eq(kvi_count_bits(bits), 3);
    return bits;
}

static uint32_t without_lowest(uint32_t bits)
{
    return bits & (bits - 1);
}

/* Requires that a majority of these three, but no smaller part, is a quorum together with
 * `also`. */
static void needs_majority(const kvi_electorate *e, uint32_t three, uint32_t also)
{
    uint32_t two = without_lowest(three), one = without_lowest(two);

    cr_assert(kvi_electorate_is_quorum(e, two | also));
    cr_assert_not(kvi_electorate_is_quorum(e, one | (also & ~three)));
}

/* Begins a plan that moves partitions to node 2. */
static void begin_plan(void)
{
    kvi_ring *target = NULL, *next = NULL;

    OK(kvi_ring_reweight(fx.cluster.ring, 2, 9, &target));
    OK(kvi_ring_begin(fx.cluster.ring, target, NULL, 0, &next));
    kvi_ring_free(target);
    adopt(next);
}

ELECTORATE_TEST(a_majority_of_the_primaries_decides)
{
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        kvi_electorate e = voters_of(p);

        cr_assert_eq(e.count, 3);
        cr_assert_eq(bits_of(&e, fx.cluster.ring, p), kvi_electorate_all(&e));
        needs_majority(&e, kvi_electorate_all(&e), 0);
    }
}

ELECTORATE_TEST(an_unknown_keyspace_has_no_voters)
{
    kvi_electorate e;

    FAILS(kvi_electorate_find(&fx.cluster, space + 1, 0, &e), KV_ENOENT, "no keyspace");
}

/* --- ring changes ----------------------------------------------------------------------------- */

ELECTORATE_TEST(during_a_plan_old_and_new_owners_decide_together)
{
    unsigned moved = 0;

    begin_plan();
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        kvi_electorate e = voters_of(p);
        uint32_t old = bits_of(&e, fx.cluster.ring, p),
                 new = bits_of(&e, kvi_ring_target(fx.cluster.ring), p);

        cr_assert_eq(old | new, kvi_electorate_all(&e));
        needs_majority(&e, old, new & ~old);
        needs_majority(&e, new, old & ~new);
        moved += old != new;
    }
    cr_assert_gt(moved, 0);
}

/* A proposal to the voters of one document may be completed by those of the next. */
ELECTORATE_TEST(the_voters_of_successive_documents_overlap)
{
    kvi_electorate before[PARTITIONS], during[PARTITIONS];
    kvi_ring *next = NULL;
    unsigned apart = 0;

    for (uint32_t p = 0; p < PARTITIONS; p++)
        before[p] = voters_of(p);
    begin_plan();
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        during[p] = voters_of(p);
        cr_assert(kvi_electorate_overlap(&before[p], &during[p]));
        cr_assert(kvi_electorate_overlap(&during[p], &before[p]));
    }
    OK(kvi_ring_turn(fx.cluster.ring, &next));
    adopt(next);
    OK(kvi_ring_commit(fx.cluster.ring, &next));
    adopt(next);
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        kvi_electorate after = voters_of(p);

        cr_assert(kvi_electorate_overlap(&during[p], &after));
        apart += !kvi_electorate_overlap(&before[p], &after);
    }
    cr_assert_gt(apart, 0);
}

/* --- lost nodes ------------------------------------------------------------------------------- */

ELECTORATE_TEST(lost_voters_do_not_stop_the_others)
{
    kvi_ring *next = NULL;

    for (uint64_t node = 4; node <= 5; node++) {
        OK(kvi_ring_mark_lost(fx.cluster.ring, node, &next));
        adopt(next);
    }
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        kvi_electorate e = voters_of(p);
        uint32_t living = 0;

        for (unsigned i = 0; i < e.count; i++)
            living |= e.nodes[i] <= 3 ? UINT32_C(1) << i : 0;
        cr_assert(kvi_electorate_is_quorum(&e, living));
        cr_assert_not(kvi_electorate_is_quorum(&e, 0));
        if (kvi_count_bits(living) >= 2)
            cr_assert_not(kvi_electorate_is_quorum(&e, living & ~without_lowest(living)));
    }
}
