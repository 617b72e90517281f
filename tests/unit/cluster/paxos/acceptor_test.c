/* A voter of a register: which requests it grants, its state, and the encoding of that. */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/paxos/acceptor.h"
#include "cluster/paxos/paxos_format.h"
#include "support/text.h"

static bool same(kvi_paxos_ballot a, kvi_paxos_ballot b)
{
    return kvi_paxos_compare(a, b) == 0;
}

static kvi_paxos_answer ask(kvi_paxos_state *s, enum kvi_paxos_kind kind, kvi_paxos_ballot ballot,
                            const char *value, bool changes)
{
    kvi_paxos_request r = {kind, ballot, text(value)};
    kvi_paxos_answer a;

    cr_assert_eq(kvi_paxos_vote(s, &r, &a), changes);
    cr_assert_eq(a.kind, kind);
    cr_assert(same(a.ballot, ballot));
    return a;
}

Test(paxos_acceptor, ballots_are_ordered_by_counter_then_node)
{
    kvi_paxos_ballot a = {1, 9}, b = {2, 1}, c = {2, 3};

    cr_assert(kvi_paxos_compare(a, b) < 0 && kvi_paxos_compare(b, c) < 0);
    cr_assert(kvi_paxos_compare(c, a) > 0 && kvi_paxos_compare(c, c) == 0);
}

Test(paxos_acceptor, promises_once_and_returns_the_accepted_value)
{
    kvi_paxos_state s = {{0, 0}, {0, 0}, {NULL, 0}};
    kvi_paxos_ballot two = {2, 1}, three = {3, 1};
    kvi_paxos_answer a = ask(&s, KVI_PAXOS_PREPARE, two, "", true);

    cr_assert(a.granted && a.seen.counter == 0 && a.value.len == 0);
    a = ask(&s, KVI_PAXOS_PREPARE, two, "", false);
    cr_assert_not(a.granted, "whoever asks twice may have forgotten what it proposed");
    cr_assert(same(a.seen, two));
    a = ask(&s, KVI_PAXOS_ACCEPT, two, "x", true);
    cr_assert(a.granted);
    a = ask(&s, KVI_PAXOS_PREPARE, three, "", true);
    cr_assert(a.granted && same(a.seen, two) && kvi_slice_eq(a.value, text("x")));
}

Test(paxos_acceptor, accepts_nothing_below_its_promise)
{
    kvi_paxos_state s = {{5, 2}, {0, 0}, {NULL, 0}};
    kvi_paxos_answer a = ask(&s, KVI_PAXOS_ACCEPT, (kvi_paxos_ballot){5, 1}, "x", false);

    cr_assert(!a.granted && same(a.seen, (kvi_paxos_ballot){5, 2}));
    cr_assert_eq(s.accepted.counter, 0);
    a = ask(&s, KVI_PAXOS_ACCEPT, (kvi_paxos_ballot){6, 1}, "y", true);
    cr_assert(a.granted, "what it did not promise to, but nothing higher");
    cr_assert(same(s.promised, s.accepted) && s.accepted.counter == 6);
    a = ask(&s, KVI_PAXOS_ACCEPT, (kvi_paxos_ballot){6, 1}, "y", true);
    cr_assert(a.granted, "the answer was lost");
}

Test(paxos_acceptor, reading_changes_nothing)
{
    kvi_paxos_state s = {{5, 2}, {4, 1}, text("x")};
    kvi_paxos_answer a = ask(&s, KVI_PAXOS_READ, (kvi_paxos_ballot){1, 1}, "", false);

    cr_assert(a.granted && a.seen.counter == 4 && kvi_slice_eq(a.value, text("x")));
    cr_assert_eq(s.promised.counter, 5);
}

/* --- encoding ----------------------------------------------------------------------------- */

static void check_bytes(const kvi_paxos_state *s, size_t len)
{
    kvi_paxos_state back;
    kvi_mem mem;
    kvi_buf b;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&b, &mem);
    cr_assert_eq(kvi_paxos_encode(s, &b), KV_OK);
    cr_assert_eq(b.len, len);
    cr_assert_eq(kvi_paxos_decode(kvi_buf_slice(&b), &back), KV_OK);
    cr_assert(same(back.promised, s->promised) && same(back.accepted, s->accepted));
    cr_assert(kvi_slice_eq(back.value, s->value));
    for (size_t cut = 0; cut < b.len - s->value.len; cut++)
        cr_assert_eq(kvi_paxos_decode(kvi_slice_of(b.data, cut), &back), KV_ECORRUPT, "%zu", cut);
    kvi_buf_deinit(&b);
}

Test(paxos_acceptor, states_are_kept_as_few_bytes)
{
    kvi_paxos_ballot high = {UINT64_MAX / 2, UINT64_MAX}, low = {1, 7};

    check_bytes(&(kvi_paxos_state){low, {0, 0}, {NULL, 0}}, 10);
    check_bytes(&(kvi_paxos_state){low, low, text("value")}, 15);
    check_bytes(&(kvi_paxos_state){high, low, text("value")}, 32);
    check_bytes(&(kvi_paxos_state){high, low, text("")}, 27);
}

Test(paxos_acceptor, other_bytes_are_refused)
{
    const uint8_t node[8] = {1};
    uint8_t bytes[20] = {0};
    kvi_paxos_state s;

    bytes[1] = 3;
    memcpy(bytes + 2, node, 8);
    bytes[0] = 2 << 4;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 10), &s), KV_EFORMAT);
    bytes[0] = 0;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 10), &s), KV_ECORRUPT);
    bytes[0] = KVI_PAXOS_VERSION << 4;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 10), &s), KV_OK);
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 11), &s), KV_ECORRUPT,
                 "no value was accepted");
    bytes[0] |= KVI_PAXOS_AS_PROMISED;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 10), &s), KV_ECORRUPT);
    bytes[0] = KVI_PAXOS_VERSION << 4 | KVI_PAXOS_ACCEPTED;
    bytes[10] = 3;
    memcpy(bytes + 11, node, 8);
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 19), &s), KV_ECORRUPT, "two ways to say it");
    bytes[10] = 2;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 19), &s), KV_OK);
    bytes[10] = 0;
    cr_assert_eq(kvi_paxos_decode(kvi_slice_of(bytes, 19), &s), KV_ECORRUPT);
}
