/*
 * lib/cluster/replica/witness.c: which writes a witness has taken, which it has promised never to
 * take, and which it forgets.
 */
#include "cluster/replica/witness.h"

#include <criterion/criterion.h>

#define ORIGIN   7u
#define STRANGER 8u
#define CLIENT   9u

static kvi_mem mem;
static kvi_witness w;
static uint64_t session_first = 1; /* number of the client's first write in its session */

static enum kvi_witness_origin_kind standing(void *user, uint64_t node, uint64_t *first)
{
    (void)user;
    *first = node == CLIENT ? session_first : 0;
    return node == STRANGER ? KVI_WITNESS_STRANGER
           : node == CLIENT ? KVI_WITNESS_CLIENT
                            : KVI_WITNESS_MEMBER;
}

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_witness_init(&w, &mem, standing, NULL);
}

static void end(void)
{
    kvi_witness_deinit(&w);
}

static kvi_wire_write_id write_of(uint64_t number, uint64_t least)
{
    return (kvi_wire_write_id){ORIGIN, 100, 1, number, least};
}

static kvi_wire_offered offered_of(kvi_wire_write_id write, uint64_t counter)
{
    return (kvi_wire_offered){write, 55, 1, counter, kvi_slice_of("context", 7)};
}

/* Handles an offer like offer.c: takes it if that is allowed. Returns the answer. */
static unsigned offer(const kvi_wire_offered *offered, uint32_t count, uint64_t *refused)
{
    kvi_witness_offer items = {offered, count};
    unsigned said = kvi_witness_check_offer(&w, items, refused);

    if (said == 0) {
        cr_assert_eq(kvi_witness_take(&w, items), KV_OK);
        said = KVI_WIRE_VERDICT_TAKEN;
    }
    return said;
}

static unsigned offer_one(kvi_wire_write_id write, uint64_t counter)
{
    kvi_wire_offered one = offered_of(write, counter);
    uint64_t refused;

    return offer(&one, 1, &refused);
}

static unsigned claim(kvi_wire_write_id write)
{
    return kvi_witness_claim(&w, &write);
}

Test(replica_witness, a_promise_holds, .init = begin, .fini = end)
{
    cr_assert_eq(claim(write_of(5, 1)), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(offer_one(write_of(5, 1), 1), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(claim(write_of(5, 1)), KVI_WIRE_VERDICT_NEVER);
}

Test(replica_witness, taken_write_stays_taken_as_one_version, .init = begin, .fini = end)
{
    kvi_wire_write_id write = write_of(5, 1);
    kvi_slice context;
    kvi_dot dot;

    cr_assert_not(kvi_witness_taken(&w, &write, &dot, &context));
    cr_assert_eq(offer_one(write, 1), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(claim(write), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(offer_one(write, 1), KVI_WIRE_VERDICT_TAKEN, "a copy of the offer");
    cr_assert_eq(offer_one(write, 2), KVI_WIRE_VERDICT_NOT_COVERED, "one write has two versions");
    cr_assert(kvi_witness_taken(&w, &write, &dot, &context));
    cr_assert(dot.counter == 1 && dot.actor.session_id == 55 && dot.actor.birth == 1);
    cr_assert(kvi_slice_eq(context, kvi_slice_of("context", 7)));
}

Test(replica_witness, writes_before_the_oldest_pending_one_are_unknown, .init = begin, .fini = end)
{
    cr_assert_eq(claim(write_of(5, 1)), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(offer_one(write_of(9, 7), 1), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(offer_one(write_of(5, 1), 1), KVI_WIRE_VERDICT_UNKNOWN, "it was promised");
    cr_assert_eq(offer_one(write_of(6, 1), 1), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(claim(write_of(6, 1)), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(offer_one(write_of(8, 1), 1), KVI_WIRE_VERDICT_TAKEN);
}

Test(replica_witness, later_session_ends_the_one_before, .init = begin, .fini = end)
{
    kvi_wire_write_id later = {ORIGIN, 200, 2, 1, 1};

    cr_assert_eq(claim(write_of(5, 1)), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(offer_one(later, 1), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(offer_one(write_of(5, 1), 1), KVI_WIRE_VERDICT_UNKNOWN, "it was promised");
    cr_assert_eq(offer_one(write_of(6, 1), 1), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(claim(later), KVI_WIRE_VERDICT_TAKEN);
}

Test(replica_witness, nothing_is_said_of_a_node_that_is_no_member, .init = begin, .fini = end)
{
    kvi_wire_write_id write = {STRANGER, 100, 1, 1, 1};

    cr_assert_eq(offer_one(write, 1), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(claim(write), KVI_WIRE_VERDICT_UNKNOWN);
}

/* Earlier promises may have been dropped with the client's session. */
Test(replica_witness, a_client_is_known_by_its_own_word_alone, .init = begin, .fini = end)
{
    kvi_wire_write_id first = {CLIENT, 100, 1, 7, 7}, before = {CLIENT, 100, 1, 6, 6},
                      next = {CLIENT, 100, 1, 8, 7};

    cr_assert_eq(offer_one(before, 1), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(claim(first), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(offer_one(before, 1), KVI_WIRE_VERDICT_UNKNOWN);
    cr_assert_eq(offer_one(next, 1), KVI_WIRE_VERDICT_TAKEN);
}

Test(replica_witness, writes_are_taken_together_or_not_at_all, .init = begin, .fini = end)
{
    kvi_wire_offered three[3];
    uint64_t refused;

    cr_assert_eq(claim(write_of(6, 1)), KVI_WIRE_VERDICT_NEVER);
    for (uint32_t i = 0; i < 3; i++)
        three[i] = offered_of(write_of(5 + i, 1), 1 + i);
    cr_assert_eq(offer(three, 3, &refused), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(refused, 1u << 1);
    cr_assert_eq(claim(write_of(5, 1)), KVI_WIRE_VERDICT_NEVER,
                 "it was taken with one that was not");
    three[1] = offered_of(write_of(8, 1), 4);
    three[0] = offered_of(write_of(9, 1), 5);
    cr_assert_eq(offer(three, 3, &refused), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(claim(write_of(7, 1)), KVI_WIRE_VERDICT_TAKEN);
}

/* The second write says that the origin does not wait for the first one any more. */
Test(replica_witness, origins_of_an_offer_are_noted_before_it_is_judged, .init = begin, .fini = end)
{
    kvi_wire_offered two[2] = {offered_of(write_of(5, 1), 1), offered_of(write_of(9, 9), 2)};
    uint64_t refused;

    cr_assert_eq(offer(two, 2, &refused), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(refused, 1u);
    cr_assert_eq(claim(write_of(9, 9)), KVI_WIRE_VERDICT_NEVER);
}

Test(replica_witness, write_that_failed_to_be_stored_is_never_taken, .init = begin, .fini = end)
{
    kvi_wire_offered one = offered_of(write_of(5, 1), 1), other = offered_of(write_of(6, 1), 2);
    uint64_t refused;

    cr_assert_eq(offer(&one, 1, &refused), KVI_WIRE_VERDICT_TAKEN);
    kvi_witness_reject(&w, (kvi_witness_offer){&one, 1});
    cr_assert_eq(claim(one.write), KVI_WIRE_VERDICT_NEVER);
    cr_assert_eq(offer(&one, 1, &refused), KVI_WIRE_VERDICT_NEVER);

    cr_assert_eq(offer(&other, 1, &refused), KVI_WIRE_VERDICT_TAKEN);
    kvi_witness_set_unknown(&w, (kvi_witness_offer){&other, 1});
    cr_assert_eq(claim(other.write), KVI_WIRE_VERDICT_UNKNOWN,
                 "nobody knows whether it was written");
    cr_assert_eq(offer(&other, 1, &refused), KVI_WIRE_VERDICT_UNKNOWN);
}

Test(replica_witness, forgets_old_writes_of_too_many_and_then_knows_nothing_of_them, .init = begin,
     .fini = end)
{
    for (uint64_t i = 1; i <= 3 * KVI_WITNESS_WRITES_MAX; i++)
        cr_assert_eq(claim(write_of(i, 1)), KVI_WIRE_VERDICT_NEVER);
    cr_assert_leq(w.bytes, (size_t)64 * KVI_WITNESS_WRITES_MAX);
    cr_assert_eq(offer_one(write_of(1, 1), 1), KVI_WIRE_VERDICT_UNKNOWN, "it was promised");
    cr_assert_eq(offer_one(write_of(3 * KVI_WITNESS_WRITES_MAX, 1), 1), KVI_WIRE_VERDICT_NEVER);
}

/* In an earlier session the witness may have made a promise about the write, or taken it. */
Test(replica_witness, knows_nothing_of_a_client_from_before_its_session, .init = begin, .fini = end)
{
    kvi_wire_write_id before = {CLIENT, 100, 1, 4, 1}, first = {CLIENT, 100, 1, 5, 1};

    session_first = 5;
    cr_assert_eq(kvi_witness_claim(&w, &before), KVI_WIRE_VERDICT_UNKNOWN,
                 "a promise about a write of an earlier session");
    cr_assert_eq(kvi_witness_claim(&w, &first), KVI_WIRE_VERDICT_NEVER);
    session_first = 1;
}
