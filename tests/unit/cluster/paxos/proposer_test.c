/* A proposer of a register, with voters that answer at once, unless a test leaves them out. */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/paxos/proposer.h"
#include "support/failmem.h"
#include "support/rng.h"

#define VOTERS 5u

typedef struct group {
    kvi_mem mem;
    uint64_t ids[VOTERS];
    kvi_paxos_state states[VOTERS];
    char kept[VOTERS][32]; /* values of the states */
} group;

static void group_init(group *g)
{
    memset(g, 0, sizeof *g);
    kvi_mem_init(&g->mem, NULL);
    for (unsigned i = 0; i < VOTERS; i++)
        g->ids[i] = 10 + i;
}

static kvi_paxos_answer vote(group *g, unsigned i, const kvi_paxos_request *r)
{
    kvi_paxos_state *s = &g->states[i];
    kvi_paxos_answer a;

    if (kvi_paxos_vote(s, r, &a) && r->kind == KVI_PAXOS_ACCEPT) {
        cr_assert_leq(s->value.len, sizeof g->kept[i]);
        memcpy(g->kept[i], s->value.data, s->value.len);
        s->value.data = g->kept[i];
    }
    return a;
}

/* Sends the request of p to the voters of mask, and returns their answers to p until one of them
 * leads to a next step. */
static enum kvi_paxos_next say(group *g, kvi_paxos_proposer *p, unsigned mask)
{
    kvi_paxos_request r = kvi_paxos_request_of(p);
    enum kvi_paxos_next next = KVI_PAXOS_WAIT;

    for (unsigned i = 0; i < VOTERS && next == KVI_PAXOS_WAIT; i++)
        if (mask & 1u << i) {
            kvi_paxos_answer a = vote(g, i, &r);

            next = kvi_paxos_receive(p, g->ids[i], &a);
        }
    return next;
}

static void set(kvi_paxos_proposer *p, const char *value)
{
    cr_assert_eq(kvi_buf_set(&p->value, value, strlen(value)), KV_OK);
}

static void holds(const kvi_paxos_proposer *p, const char *value)
{
    cr_assert(kvi_slice_eq(kvi_buf_slice(&p->value), kvi_slice_of(value, strlen(value))), "%.*s",
              (int)p->value.len, p->value.len ? (const char *)p->value.data : "");
}

/* Makes a whole change, with the voters of mask. */
static void change(group *g, uint64_t node, const char *before, const char *value, unsigned mask)
{
    kvi_paxos_proposer p;

    kvi_paxos_init(&p, &g->mem, node, 0, g->ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    while (say(g, &p, mask) != KVI_PAXOS_CHANGE)
        cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    holds(&p, before);
    set(&p, value);
    cr_assert_eq(kvi_paxos_propose(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(g, &p, mask), KVI_PAXOS_DONE);
    holds(&p, value);
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, a_change_sees_the_one_before)
{
    group g;

    group_init(&g);
    change(&g, 1, "", "a", 0x07);
    change(&g, 2, "a", "ab", 0x1c);
    change(&g, 1, "ab", "abc", 0x13);
}

Test(paxos_proposer, a_minority_decides_nothing)
{
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x03), KVI_PAXOS_WAIT);
    cr_assert_eq(say(&g, &p, 0x03), KVI_PAXOS_WAIT, "an answer counts once");
    cr_assert_not(kvi_paxos_has_sent_accept(&p));
    cr_assert_eq(say(&g, &p, 0x04), KVI_PAXOS_CHANGE);
    set(&p, "a");
    cr_assert_eq(kvi_paxos_propose(&p), KVI_PAXOS_SEND);
    cr_assert(kvi_paxos_has_sent_accept(&p));
    cr_assert_eq(say(&g, &p, 0x18), KVI_PAXOS_WAIT);
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, answers_that_are_not_for_it_count_nothing)
{
    kvi_paxos_answer a = {KVI_PAXOS_PREPARE, {1, 1}, true, {0, 0}, {NULL, 0}};
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, 1);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    cr_assert_eq(kvi_paxos_receive(&p, 99, &a), KVI_PAXOS_WAIT, "no voter");
    a.kind = KVI_PAXOS_ACCEPT;
    cr_assert_eq(kvi_paxos_receive(&p, 10, &a), KVI_PAXOS_WAIT, "another question");
    a.kind = KVI_PAXOS_PREPARE;
    a.ballot.node = 2;
    cr_assert_eq(kvi_paxos_receive(&p, 10, &a), KVI_PAXOS_WAIT, "another's");
    a.ballot.node = 1;
    cr_assert_eq(kvi_paxos_receive(&p, 10, &a), KVI_PAXOS_CHANGE);
    cr_assert_eq(kvi_paxos_receive(&p, 10, &a), KVI_PAXOS_WAIT, "it waits for no answer");
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, overtaken_proposer_takes_a_higher_ballot)
{
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    for (unsigned i = 0; i < VOTERS; i++)
        g.states[i].promised = (kvi_paxos_ballot){7 + i, 2};
    kvi_paxos_init(&p, &g.mem, 1, 3, g.ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    cr_assert_eq(p.ballot.counter, 4);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_RETRY, "with three of five against it");
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(p.ballot.counter, 10, "above the three it heard");
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_CHANGE);
    kvi_paxos_deinit(&p);
}

/* --- after an accept was sent --------------------------------------------------------------- */

/* Sets the register to "a". Then p sends the accept of "mine" to the voters of mask, gets no
 * majority, and starts its next attempt. */
static void half_way(group *g, kvi_paxos_proposer *p, unsigned mask)
{
    group_init(g);
    change(g, 2, "", "a", 0x1f);
    kvi_paxos_init(p, &g->mem, 1, 0, g->ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin(p, false), KVI_PAXOS_SEND);
    while (say(g, p, 0x1f) == KVI_PAXOS_RETRY)
        cr_assert_eq(kvi_paxos_retry(p), KVI_PAXOS_SEND);
    holds(p, "a");
    set(p, "mine");
    cr_assert_eq(kvi_paxos_propose(p), KVI_PAXOS_SEND);
    cr_assert_eq(say(g, p, mask), KVI_PAXOS_WAIT);
    cr_assert_eq(kvi_paxos_retry(p), KVI_PAXOS_SEND);
}

Test(paxos_proposer, unaccepted_proposal_is_retried)
{
    kvi_paxos_proposer p;
    group g;

    half_way(&g, &p, 0x03);
    cr_assert_eq(say(&g, &p, 0x1c), KVI_PAXOS_CHANGE, "these three have not heard of it");
    holds(&p, "a");
    set(&p, "mine again");
    cr_assert_eq(kvi_paxos_propose(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1c), KVI_PAXOS_DONE);
    kvi_paxos_deinit(&p);
    change(&g, 2, "mine again", "b", 0x1f);
}

Test(paxos_proposer, own_accepted_proposal_is_finished)
{
    kvi_paxos_proposer p;
    group g;

    half_way(&g, &p, 0x03);
    cr_assert_eq(say(&g, &p, 0x0e), KVI_PAXOS_SEND, "one of these three has it");
    cr_assert_eq(kvi_paxos_request_of(&p).kind, KVI_PAXOS_ACCEPT);
    cr_assert_eq(say(&g, &p, 0x1c), KVI_PAXOS_DONE);
    holds(&p, "mine");
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, proposal_that_others_may_have_built_on_is_uncertain)
{
    enum kvi_paxos_next next;
    kvi_paxos_proposer p;
    group g;

    half_way(&g, &p, 0x03);
    change(&g, 2, "mine", "mine and theirs", 0x0e);
    while ((next = say(&g, &p, 0x1f)) == KVI_PAXOS_RETRY)
        cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(next, KVI_PAXOS_UNCERTAIN);
    cr_assert(kvi_paxos_has_sent_accept(&p));
    kvi_paxos_deinit(&p);

    half_way(&g, &p, 0x03);
    change(&g, 2, "a", "theirs", 0x1c);
    cr_assert_eq(say(&g, &p, 0x03), KVI_PAXOS_WAIT);
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_UNCERTAIN);
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, it_does_not_try_for_ever)
{
    enum kvi_paxos_next next;
    kvi_paxos_proposer p;
    unsigned tries = 1;
    group g;

    half_way(&g, &p, 0x01);
    while ((next = say(&g, &p, 0x07)) == KVI_PAXOS_SEND) { /* finds its own value */
        cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
        cr_assert_leq(++tries, KVI_PAXOS_SENT_MAX);
    }
    cr_assert_eq(next, KVI_PAXOS_UNCERTAIN);
    cr_assert_eq(tries, KVI_PAXOS_SENT_MAX);
    kvi_paxos_deinit(&p);
}

/* --- reading ------------------------------------------------------------------------------ */

static void read_begin(group *g, kvi_paxos_proposer *p)
{
    kvi_paxos_init(p, &g->mem, 3, 0, g->ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin(p, true), KVI_PAXOS_SEND);
    cr_assert_eq(kvi_paxos_request_of(p).kind, KVI_PAXOS_READ);
}

Test(paxos_proposer, reads_in_one_round_trip_if_a_majority_agrees)
{
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    read_begin(&g, &p);
    cr_assert_eq(say(&g, &p, 0x07), KVI_PAXOS_DONE);
    cr_assert_eq(p.top.counter, 0, "nothing is there");
    kvi_paxos_deinit(&p);
    change(&g, 1, "", "a", 0x07);
    read_begin(&g, &p);
    cr_assert_eq(say(&g, &p, 0x0f), KVI_PAXOS_DONE);
    holds(&p, "a");
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, read_finishes_a_pending_proposal)
{
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    change(&g, 1, "", "a", 0x1f);
    g.states[4] = (kvi_paxos_state){{5, 1}, {5, 1}, {"b", 1}}; /* from an interrupted proposer */
    read_begin(&g, &p);
    cr_assert_eq(say(&g, &p, 0x13), KVI_PAXOS_WAIT, "the fifth has accepted something else");
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x13), KVI_PAXOS_WAIT, "and promised more");
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x13), KVI_PAXOS_SEND);
    cr_assert_eq(kvi_paxos_request_of(&p).kind, KVI_PAXOS_ACCEPT);
    cr_assert_eq(say(&g, &p, 0x13), KVI_PAXOS_DONE);
    holds(&p, "b");
    kvi_paxos_deinit(&p);
    change(&g, 1, "b", "c", 0x0f);
}

Test(paxos_proposer, answer_without_memory_is_ignored)
{
    kvi_paxos_answer a = {KVI_PAXOS_PREPARE, {1, 1}, true, {1, 2}, {"a", 1}};
    uint64_t voter = 10;
    kvt_failmem fail;
    kvi_paxos_proposer p;
    kvi_mem mem;

    kvt_failmem_init(&fail, &mem);
    kvi_paxos_init(&p, &mem, 1, 0, &voter, 1);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    kvt_failmem_arm(&fail, 0, false);
    cr_assert_eq(kvi_paxos_receive(&p, voter, &a), KVI_PAXOS_WAIT);
    cr_assert(kvt_failmem_disarm(&fail));
    cr_assert_eq(kvi_paxos_receive(&p, voter, &a), KVI_PAXOS_CHANGE, "it came again");
    holds(&p, "a");
    kvi_paxos_deinit(&p);
    cr_assert_eq(kvt_failmem_live(&fail), 0);
}

/* --- ballots that the voters choose ----------------------------------------------------------- */

/* Begins an open ballot of node 1, with voters that have promised these counters to node 2. */
static void open_begin(group *g, kvi_paxos_proposer *p, const uint64_t promised[VOTERS])
{
    group_init(g);
    for (unsigned i = 0; i < VOTERS; i++)
        g->states[i].promised = (kvi_paxos_ballot){promised[i], 2};
    kvi_paxos_init(p, &g->mem, 1, 0, g->ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin_open(p), KVI_PAXOS_SEND);
    cr_assert_eq(kvi_paxos_request_of(p).ballot.counter, 0);
}

static void propose(group *g, kvi_paxos_proposer *p, const char *value, unsigned mask)
{
    set(p, value);
    cr_assert_eq(kvi_paxos_propose(p), KVI_PAXOS_SEND);
    cr_assert_eq(say(g, p, mask), KVI_PAXOS_DONE);
}

Test(paxos_proposer, voters_that_choose_the_same_ballot_need_one_round)
{
    kvi_paxos_proposer p;
    group g;

    open_begin(&g, &p, (const uint64_t[VOTERS]){7, 7, 7, 0, 0});
    cr_assert_eq(say(&g, &p, 0x07), KVI_PAXOS_CHANGE);
    cr_assert_eq(p.ballot.counter, 8);
    propose(&g, &p, "a", 0x1f);
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, only_promises_of_the_highest_chosen_ballot_count)
{
    kvi_paxos_proposer p;
    group g;

    open_begin(&g, &p, (const uint64_t[VOTERS]){3, 7, 7, 3, 7});
    cr_assert_eq(say(&g, &p, 0x0f), KVI_PAXOS_WAIT, "two of five have promised ballot 8");
    cr_assert_eq(say(&g, &p, 0x10), KVI_PAXOS_CHANGE);
    cr_assert_eq(p.ballot.counter, 8);
    propose(&g, &p, "a", 0x07);
    kvi_paxos_deinit(&p);

    open_begin(&g, &p, (const uint64_t[VOTERS]){3, 4, 5, 6, 0});
    cr_assert_eq(say(&g, &p, 0x0f), KVI_PAXOS_RETRY, "no majority can promise the same one");
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(kvi_paxos_request_of(&p).ballot.counter, 8, "above all of them");
    cr_assert_eq(say(&g, &p, 0x0f), KVI_PAXOS_CHANGE);
    kvi_paxos_deinit(&p);
}

/* Two changes of the same node at the same time: their requests reach the voters in any order. */
Test(paxos_proposer, two_open_changes_never_get_the_same_ballot)
{
    unsigned both = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned round = 0; round < 2000; round++) {
        enum kvi_paxos_next next[2] = {KVI_PAXOS_WAIT, KVI_PAXOS_WAIT};
        kvi_paxos_proposer p[2];
        group g;

        open_begin(&g, &p[0], (const uint64_t[VOTERS]){0});
        kvi_paxos_init(&p[1], &g.mem, 1, 0, g.ids, VOTERS);
        cr_assert_eq(kvi_paxos_begin_open(&p[1]), KVI_PAXOS_SEND);
        for (unsigned i = 0; i < 40; i++) {
            unsigned which = (unsigned)kvt_rng_below(&rng, 2);

            if (next[which] == KVI_PAXOS_WAIT)
                next[which] = say(&g, &p[which], 1u << kvt_rng_below(&rng, VOTERS));
        }
        if (next[0] == KVI_PAXOS_CHANGE && next[1] == KVI_PAXOS_CHANGE) {
            cr_assert_neq(p[0].ballot.counter, p[1].ballot.counter);
            both++;
        }
        kvi_paxos_deinit(&p[0]);
        kvi_paxos_deinit(&p[1]);
    }
    cr_assert_gt(both, 100);
}

/* --- promises that were given before ---------------------------------------------------------- */

Test(paxos_proposer, a_promised_ballot_needs_no_first_round)
{
    const kvi_paxos_ballot promised = {20, 1};
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    change(&g, 1, "", "a", 0x1f);
    for (unsigned i = 0; i < VOTERS; i++)
        g.states[i].promised = promised;
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin_promised(&p, promised), KVI_PAXOS_CHANGE);
    cr_assert(p.settled);
    propose(&g, &p, "b", 0x07);
    cr_assert_eq(kvi_paxos_compare(p.ballot, promised), 0);
    kvi_paxos_deinit(&p);
    change(&g, 2, "b", "c", 0x1c);
}

/* Another proposer has prepared since. Its value must not be replaced by one that ignores it. */
Test(paxos_proposer, a_promised_ballot_is_refused_after_a_higher_one)
{
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    change(&g, 2, "", "theirs", 0x1f);
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, VOTERS);
    cr_assert_eq(kvi_paxos_begin_promised(&p, (kvi_paxos_ballot){1, 1}), KVI_PAXOS_CHANGE);
    set(&p, "mine");
    cr_assert_eq(kvi_paxos_propose(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_RETRY);
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_UNCERTAIN);
    kvi_paxos_deinit(&p);
    change(&g, 2, "theirs", "theirs again", 0x1f);
}

/* --- two groups of voters --------------------------------------------------------------------- */

Test(paxos_proposer, each_group_has_to_agree)
{
    const kvi_paxos_group groups[KVI_PAXOS_GROUPS] = {{0x07, 2}, {0x1c, 2}};
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, VOTERS);
    kvi_paxos_set_groups(&p, groups);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x07), KVI_PAXOS_WAIT, "a majority of all, and the whole first group");
    cr_assert_eq(say(&g, &p, 0x08), KVI_PAXOS_CHANGE, "the third voter counts in both");
    set(&p, "a");
    cr_assert_eq(kvi_paxos_propose(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1c), KVI_PAXOS_WAIT);
    cr_assert_eq(say(&g, &p, 0x01), KVI_PAXOS_DONE);
    cr_assert_eq(kvi_paxos_begin(&p, true), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1c), KVI_PAXOS_WAIT, "reads need both groups, too");
    cr_assert_eq(say(&g, &p, 0x01), KVI_PAXOS_DONE);
    holds(&p, "a");
    kvi_paxos_deinit(&p);
}

Test(paxos_proposer, a_group_that_refuses_ends_the_attempt)
{
    const kvi_paxos_group groups[KVI_PAXOS_GROUPS] = {{0x07, 2}, {0x18, 2}};
    kvi_paxos_proposer p;
    group g;

    group_init(&g);
    g.states[4].promised = (kvi_paxos_ballot){9, 2};
    kvi_paxos_init(&p, &g.mem, 1, 0, g.ids, VOTERS);
    kvi_paxos_set_groups(&p, groups);
    cr_assert_eq(kvi_paxos_begin(&p, false), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_RETRY, "four of five are not enough");
    cr_assert_eq(kvi_paxos_retry(&p), KVI_PAXOS_SEND);
    cr_assert_eq(say(&g, &p, 0x1f), KVI_PAXOS_CHANGE);
    kvi_paxos_deinit(&p);
}
