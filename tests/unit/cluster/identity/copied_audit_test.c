/*
 * The audit of a copied directory: a partition is kept only on the word of a node that has its
 * generation.
 */
#include "cluster/identity/copied_audit.h"

#include <criterion/criterion.h>

#include "cluster/ring/preference.h"
#include "support/check.h"
#include "support/fake_effects.h"
#include "system/base/bytes.h"

#define AUDIT_TEST(name) Test(identity_copied_audit, name, .init = begin, .fini = end)

#define NODES      32u
#define PARTITIONS 1024u
#define OWN        5u /* the copy's generation of every partition */

static kvt_effects fx;
static kvi_ring *bounded;
static kvi_copied_audit *audit;
static bool asked[NODES + 1];

static void ask(void *user, const kvi_ring_member *member)
{
    (void)user;
    asked[member->node_id] = true;
}

static uint64_t generation(void *user, const kvi_ring *ring, uint32_t range)
{
    (void)user;
    (void)ring;
    (void)range;
    return OWN;
}

static void begin(void)
{
    kvt_effects_init(&fx, 1);
    kvt_effects_ring(&fx, NODES, 9, 3);
    OK(kvi_ring_split(fx.cluster.ring, &bounded));
    memset(asked, 0, sizeof asked);
}

static void end(void)
{
    kvi_copied_audit_free(audit);
    kvi_ring_free(bounded);
    kvt_effects_deinit(&fx);
}

static void start(const kvi_ring *ring, const kvi_ring *copied)
{
    OK(kvi_copied_audit_new(&fx.mem, ring, copied,
                            &(kvi_copied_audit_port){NULL, ask, generation, NODES}, &audit));
}

/* Each third partition has had a collection since the copy, of which only its list knows. Returns
 * true if the audit is complete. */
static bool answer(uint64_t node)
{
    static uint8_t list[PARTITIONS][KVI_WIRE_GENERATION_LEN];
    size_t count = 0;

    for (uint32_t p = 0; p < PARTITIONS; p++) {
        if (!kvi_preference_names(bounded, p, node))
            continue;
        kvi_put_u32(list[count], kvi_ring_range(bounded, kvi_ring_first_token(bounded, p)));
        kvi_put_u64(list[count++] + 4, p % 3 == 0 ? OWN + 1 : OWN);
    }
    asked[node] = false;
    return kvi_copied_audit_take(audit, node, kvi_slice_of(list, count * sizeof *list));
}

/* Lets all nodes from `first` on answer until none is asked any more. Returns true if the audit is
 * complete. */
static bool answer_from(uint64_t first)
{
    bool complete = false;

    for (unsigned i = 0; i < NODES; i++)
        for (uint64_t node = first; node <= NODES; node++)
            if (asked[node] && answer(node))
                complete = true;
    return complete;
}

static void expect_each_third_stale(void)
{
    for (uint32_t p = 0; p < PARTITIONS; p++)
        cr_assert_eq(kvi_copied_audit_is_stale(audit, p), p % 3 == 0, "partition %u is wrongly %s",
                     (unsigned)p, p % 3 == 0 ? "kept" : "deleted");
}

AUDIT_TEST(a_node_of_each_list_is_asked)
{
    start(bounded, bounded);
    cr_assert(kvi_copied_audit_ask(audit));
    cr_assert(answer_from(1));
    cr_assert_not(kvi_copied_audit_ask(audit));
    expect_each_third_stale();
}

AUDIT_TEST(silent_nodes_are_replaced_in_later_rounds)
{
    unsigned rounds = 0;

    start(bounded, bounded);
    while (kvi_copied_audit_ask(audit) && !answer_from(7))
        cr_assert_lt(++rounds, KVI_PREFERENCE_MAX);
    expect_each_third_stale();
}

AUDIT_TEST(a_partition_without_an_answer_of_its_list_is_stale)
{
    uint64_t node = 1;

    start(bounded, bounded);
    cr_assert_not(answer(1) || kvi_copied_audit_has_answers(audit), "it was not asked");
    cr_assert(kvi_copied_audit_ask(audit));
    while (!asked[node])
        node++;
    cr_assert_not(answer(node));
    for (uint32_t p = 0; p < PARTITIONS; p++)
        cr_assert_eq(kvi_copied_audit_is_stale(audit, p),
                     p % 3 == 0 || !kvi_preference_names(bounded, p, node),
                     "a partition is kept without the word of its list");
}

/* Node 1 alone has had data in the ring of the copy. */
AUDIT_TEST(a_copy_from_before_the_split_needs_a_senior_member)
{
    kvt_effects_ring(&fx, 1, 9, 3);
    start(bounded, fx.cluster.ring);
    for (unsigned i = 0; i < KVI_PREFERENCE_MAX; i++)
        cr_assert(kvi_copied_audit_ask(audit) && !answer_from(2));
    cr_assert(kvi_copied_audit_is_stale(audit, 1));
    cr_assert(answer(1));
    expect_each_third_stale();
}

/* Node 1 has joined after the collections, although the copy's document lists it. */
AUDIT_TEST(all_senior_members_but_the_original_are_awaited)
{
    start(bounded, fx.cluster.ring);
    cr_assert(kvi_copied_audit_ask(audit));
    cr_assert_not(kvi_copied_audit_take(audit, 1, kvi_slice_of(NULL, 0)));
    for (uint64_t node = 2; node < NODES; node++)
        cr_assert_eq(answer(node), node == NODES - 1);
    expect_each_third_stale();
}

AUDIT_TEST(one_senior_member_is_enough_if_the_others_stay_silent)
{
    start(fx.cluster.ring, fx.cluster.ring);
    cr_assert(kvi_copied_audit_ask(audit) && kvi_copied_audit_is_stale(audit, 1));
    cr_assert_not(kvi_copied_audit_take(audit, 1, kvi_slice_of(NULL, 0)));
    for (unsigned i = 0; i <= KVI_COPIED_AUDIT_ROUNDS; i++)
        cr_assert_eq(kvi_copied_audit_ask(audit), i < KVI_COPIED_AUDIT_ROUNDS);
    cr_assert_not(kvi_copied_audit_is_stale(audit, 1));
}
