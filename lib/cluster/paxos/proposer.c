/*
 * The proposer of a register; see the header for the contract.
 */
#include "cluster/paxos/proposer.h"

#include "system/base/check.h"

static const kvi_paxos_ballot NONE = {0, 0};

static uint32_t all_voters(const kvi_paxos_proposer *p)
{
    return (UINT32_C(1) << p->voter_count) - 1;
}

void kvi_paxos_init(kvi_paxos_proposer *p, const kvi_mem *mem, uint64_t node, uint64_t after,
                    const uint64_t *voters, unsigned voter_count)
{
    KVI_ASSERT(voter_count > 0 && voter_count <= KVI_PAXOS_VOTERS_MAX);
    *p = (kvi_paxos_proposer){.ballot = {after, node},
                              .top = NONE,
                              .base = NONE,
                              .voters = voters,
                              .voter_count = voter_count,
                              .highest = after};
    p->groups[0] = (kvi_paxos_group){all_voters(p), voter_count / 2 + 1};
    kvi_buf_init(&p->value, mem);
}

void kvi_paxos_deinit(kvi_paxos_proposer *p)
{
    kvi_buf_deinit(&p->value);
}

void kvi_paxos_set_groups(kvi_paxos_proposer *p, const kvi_paxos_group groups[KVI_PAXOS_GROUPS])
{
    memcpy(p->groups, groups, sizeof p->groups);
}

static bool is_quorum(const kvi_paxos_proposer *p, uint32_t voters)
{
    return kvi_paxos_is_quorum(p->groups, voters);
}

/* --- requests ----------------------------------------------------------------------------- */

static enum kvi_paxos_next ask(kvi_paxos_proposer *p, enum kvi_paxos_kind kind)
{
    p->asked = kind;
    p->granted = p->refused = 0;
    return KVI_PAXOS_SEND;
}

static enum kvi_paxos_next ask_again(kvi_paxos_proposer *p, enum kvi_paxos_kind kind)
{
    p->open = false;
    p->ballot.counter = kvi_max_u64(p->ballot.counter, p->highest) + 1;
    p->top = NONE;
    p->agreed = 0;
    kvi_buf_clear(&p->value);
    return ask(p, kind);
}

enum kvi_paxos_next kvi_paxos_begin(kvi_paxos_proposer *p, bool read)
{
    p->reading = read;
    p->sent_count = 0;
    return ask_again(p, read ? KVI_PAXOS_READ : KVI_PAXOS_PREPARE);
}

enum kvi_paxos_next kvi_paxos_begin_open(kvi_paxos_proposer *p)
{
    enum kvi_paxos_next next = kvi_paxos_begin(p, false);

    p->open = true;
    p->ballot.counter = 0;
    return next;
}

enum kvi_paxos_next kvi_paxos_begin_promised(kvi_paxos_proposer *p, kvi_paxos_ballot promised)
{
    KVI_ASSERT(promised.counter > p->ballot.counter || p->ballot.counter == 0);
    p->reading = p->open = false;
    p->sent_count = 0;
    p->ballot = promised;
    p->top = NONE;
    p->settled = true;
    p->asked = 0;
    kvi_buf_clear(&p->value);
    return KVI_PAXOS_CHANGE;
}

enum kvi_paxos_next kvi_paxos_retry(kvi_paxos_proposer *p)
{
    return ask_again(p, KVI_PAXOS_PREPARE);
}

kvi_paxos_request kvi_paxos_request_of(const kvi_paxos_proposer *p)
{
    kvi_paxos_request r = {.kind = p->asked, .ballot = p->ballot};

    KVI_ASSERT(p->asked != 0);
    if (p->asked == KVI_PAXOS_ACCEPT)
        r.value = kvi_buf_slice(&p->value);
    else if (p->open)
        r.ballot.counter = 0;
    return r;
}

static enum kvi_paxos_next end(kvi_paxos_proposer *p, enum kvi_paxos_next how)
{
    p->asked = 0;
    return how;
}

/** Sends p->value in an ACCEPT, and records the ballot among those that this change has used.
 *  Returns UNCERTAIN after KVI_PAXOS_SENT_MAX attempts. */
static enum kvi_paxos_next accept(kvi_paxos_proposer *p)
{
    if (p->sent_count == KVI_PAXOS_SENT_MAX)
        return end(p, KVI_PAXOS_UNCERTAIN);
    p->sent[p->sent_count++] = p->ballot.counter;
    return ask(p, KVI_PAXOS_ACCEPT);
}

enum kvi_paxos_next kvi_paxos_propose(kvi_paxos_proposer *p)
{
    KVI_ASSERT(p->asked == 0 && !p->reading);
    p->base = p->top;
    return accept(p);
}

/* --- answers ------------------------------------------------------------------------------ */

/** Returns the bit of a voter, or 0 if the node has already answered or is not a voter. */
static uint32_t bit_of(const kvi_paxos_proposer *p, uint64_t voter)
{
    for (unsigned i = 0; i < p->voter_count; i++)
        if (p->voters[i] == voter)
            return ~(p->granted | p->refused) & UINT32_C(1) << i;
    return 0;
}

static bool is_current(const kvi_paxos_proposer *p, const kvi_paxos_answer *answer)
{
    if (answer->kind != p->asked)
        return false;
    if (p->open && p->asked == KVI_PAXOS_PREPARE)
        return answer->ballot.node == p->ballot.node;
    return kvi_paxos_compare(answer->ballot, p->ballot) == 0;
}

/** Adopts the ballot counter that a voter has chosen, if it is the highest so far. Promises of
 *  lower ballots then count as refusals. Returns false if another voter has chosen a higher
 *  counter. */
static bool take_choice(kvi_paxos_proposer *p, uint64_t counter)
{
    if (counter > p->ballot.counter) {
        p->refused |= p->granted;
        p->granted = 0;
        p->ballot.counter = counter;
    }
    return counter == p->ballot.counter;
}

/** Keeps the answer's accepted ballot and its value, if that ballot is the highest so far. Returns
 *  false if there is no memory. */
static bool weigh(kvi_paxos_proposer *p, const kvi_paxos_answer *answer, uint32_t bit)
{
    int order = kvi_paxos_compare(answer->seen, p->top);

    if (order > 0) {
        if (kvi_buf_set(&p->value, answer->value.data, answer->value.len))
            return false;
        p->top = answer->seen;
        p->agreed = 0;
    }
    p->agreed |= order >= 0 ? bit : 0;
    return true;
}

/** Returns true if the value with the highest accepted ballot was proposed by this proposer, in an
 *  attempt of the current change. */
static bool top_is_own(const kvi_paxos_proposer *p)
{
    for (unsigned i = 0; i < p->sent_count; i++)
        if (p->top.node == p->ballot.node && p->top.counter == p->sent[i])
            return true;
    return false;
}

static enum kvi_paxos_next promised(kvi_paxos_proposer *p)
{
    p->settled = is_quorum(p, p->agreed);
    if (p->reading)
        return p->settled ? end(p, KVI_PAXOS_DONE) : ask(p, KVI_PAXOS_ACCEPT);
    if (p->sent_count == 0 || kvi_paxos_compare(p->top, p->base) == 0)
        return end(p, KVI_PAXOS_CHANGE);
    return top_is_own(p) ? accept(p) : end(p, KVI_PAXOS_UNCERTAIN);
}

enum kvi_paxos_next kvi_paxos_receive(kvi_paxos_proposer *p, uint64_t voter,
                                      const kvi_paxos_answer *answer)
{
    uint32_t bit = bit_of(p, voter);

    if (bit == 0 || !is_current(p, answer))
        return KVI_PAXOS_WAIT;
    if (answer->granted && p->asked != KVI_PAXOS_ACCEPT && !weigh(p, answer, bit))
        return KVI_PAXOS_WAIT;
    if (answer->granted &&
        (!p->open || p->asked != KVI_PAXOS_PREPARE || take_choice(p, answer->ballot.counter)))
        p->granted |= bit;
    else
        p->refused |= bit;
    if (!answer->granted)
        p->highest = kvi_max_u64(p->highest, answer->seen.counter);
    if (!is_quorum(p, all_voters(p) & ~p->refused))
        return end(p, KVI_PAXOS_RETRY);
    if (p->asked == KVI_PAXOS_READ) {
        if (is_quorum(p, p->agreed))
            return end(p, KVI_PAXOS_DONE);
        return p->granted == all_voters(p) ? kvi_paxos_retry(p) : KVI_PAXOS_WAIT;
    }
    if (!is_quorum(p, p->granted))
        return KVI_PAXOS_WAIT;
    return p->asked == KVI_PAXOS_PREPARE ? promised(p) : end(p, KVI_PAXOS_DONE);
}
