/*
 * How a voter proposes the next ring document (membership/membership.h). Each epoch has its own
 * Paxos register (paxos/proposer.h). A register is empty until the document of its epoch is
 * decided, and never changes after that.
 *
 * If another voter has proposed a document before, this node completes that proposal, and adopts
 * the document like one of its own. The proposal has succeeded if the adopted document equals the
 * proposed one. The outcome is uncertain only if the deadline passes, or a later document arrives,
 * before this node has learnt the decision.
 *
 * The transport may lack the space to send a long document to all voters at once. So the document
 * is resent with the same ballot to the silent voters, unless some voter has refused that ballot.
 *
 * Over slow links, competing proposers can preempt each other without end. A voter that was
 * preempted often in one epoch therefore backs off for several rounds. The backoff carries over to
 * its next proposal, because a change may expire meanwhile and be requested again.
 *
 * Each attempt is a synced write on every voter. On slow disks, attempts that come faster than the
 * votes only lengthen the queues, and no round ever ends. So a voter proposes nothing while its own
 * votes wait for its disk. After voting for another voter's proposal, a voter gives that proposal
 * time to finish. The timeout of a round grows with the duration of this voter's syncs, and with
 * each attempt whose votes arrived too late.
 */
#include <string.h>

#include "cluster/decisions/impl.h"
#include "cluster/port/resend.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/retry.h"

static const kvi_backoff BACKOFF = {.first_ns = KVI_PROPOSE_PAUSE_NS,
                                    .max_ns = KVI_PROPOSE_PAUSE_MAX_NS};

bool kvi_propose_is_busy(const kvi_decisions *d)
{
    return d->proposal.epoch != 0;
}

static void end(kvi_decisions *d, int err)
{
    kvi_proposal *p = &d->proposal;

    p->epoch = 0;
    p->done(d, err);
}

/** Returns when the farthest voter could have answered a request that is sent now. */
static uint64_t answered_ns(const kvi_decisions *d)
{
    const kvi_proposal *p = &d->proposal;
    uint64_t answer_ns = d->cluster->now_ns;

    for (unsigned i = 0; i < p->voter_count; i++)
        if (p->voters[i] != d->cluster->self && kvi_local_reaches(d->local, p->voters[i]))
            answer_ns = kvi_max_u64(answer_ns, kvi_resend_answer_ns(d->cluster, p->voters[i]));
    return answer_ns;
}

/** Schedules the next attempt. The pause is random, so that two competing proposers do not collide
 *  again and again. The pause begins when the farthest voter could have answered. */
static void try_later(kvi_decisions *d)
{
    d->proposal.retry_at =
        answered_ns(d) + kvi_backoff_jittered_ns(BACKOFF, d->proposal.tries, &d->cluster->rng);
}

static kvi_contest *contest_of(kvi_decisions *d, uint64_t epoch)
{
    if (d->proposal.contest.epoch != epoch)
        d->proposal.contest = (kvi_contest){.epoch = epoch};
    return &d->proposal.contest;
}

static void allow_for_disks(kvi_contest *c, uint64_t ns)
{
    c->disks_ns = kvi_max_u64(c->disks_ns, kvi_min_u64(ns, KVI_PROPOSE_DISKS_MAX_NS));
}

void kvi_propose_voted(kvi_decisions *d, uint64_t epoch, bool for_rival, uint64_t took_ns)
{
    uint64_t ns = kvi_min_u64(2 * took_ns, KVI_PROPOSE_DISKS_MAX_NS);
    kvi_contest *c;

    if (!d->cluster->ring || epoch != kvi_ring_epoch(d->cluster->ring) + 1 ||
        ns < KVI_PROPOSE_PAUSE_NS)
        return;
    c = contest_of(d, epoch);
    allow_for_disks(c, ns);
    if (for_rival)
        c->resume_ns = kvi_max_u64(c->resume_ns, d->cluster->now_ns + ns);
    else
        d->proposal.retry_at = kvi_max_u64(d->proposal.retry_at, d->cluster->now_ns + ns / 2);
}

/** Accounts for the outcome of the last Paxos attempt. Returns true if the next attempt must wait,
 *  to leave time to other proposers. A refused attempt counts towards that back-off only if some
 *  voter granted the attempt. Only such an attempt can have preempted another proposer. */
static bool yields(kvi_decisions *d)
{
    kvi_contest *c = &d->proposal.contest;
    uint64_t now_ns = d->cluster->now_ns;

    if (c->late)
        allow_for_disks(c, 2 * c->disks_ns + KVI_PROPOSE_PAUSE_NS);
    if (c->granted && c->refused && ++c->defeats > KVI_PROPOSE_DEFEATS_FEW) {
        uint64_t round_ns = answered_ns(d) - now_ns + c->disks_ns + KVI_PROPOSE_PAUSE_NS;
        uint64_t rivals =
            kvi_min_u64(c->defeats - KVI_PROPOSE_DEFEATS_FEW, d->proposal.voter_count);
        uint64_t most_ns = rivals * KVI_PROPOSE_YIELD_ROUNDS * round_ns;
        uint64_t pause_ns =
            kvi_rng_below(&d->cluster->rng, kvi_min_u64(most_ns, KVI_PROPOSE_YIELD_MAX_NS));

        c->resume_ns = kvi_max_u64(c->resume_ns, now_ns + pause_ns);
    }
    c->granted = c->refused = c->late = false;
    return now_ns < c->resume_ns;
}

static int decided(kvi_decisions *d, kvi_slice document)
{
    int err = d->outlet.decided(d->outlet.user, document);

    if (!err)
        d->proposal.decided = true;
    return err;
}

bool kvi_propose_is_decided(const kvi_decisions *d)
{
    return d->proposal.epoch != 0 && d->proposal.decided;
}

void kvi_propose_adopted(kvi_decisions *d, int err, kvi_slice document)
{
    kvi_proposal *p = &d->proposal;
    uint64_t epoch = d->cluster->ring ? kvi_ring_epoch(d->cluster->ring) : 0;

    d->adopt_err = err;
    d->adopt_tried_at = d->cluster->now_ns;
    if (p->epoch != 0 && p->foreign) {
        end(d, KV_ECONFLICT);
        return;
    }
    if (p->epoch == 0 || (epoch < p->epoch && !p->decided))
        return;
    if (epoch < p->epoch) {
        p->decided = false;
        if (p->voter_count == 1)
            end(d, err); /* the only voter could not write the ring document to its disk */
        else
            try_later(d);
        return;
    }
    if (kvi_slice_eq(kvi_buf_slice(&p->wanted), document))
        end(d, KV_OK);
    else
        end(d, epoch > p->epoch && p->sent ? KV_EUNCERTAIN : KV_ECONFLICT);
}

static void own_vote(kvi_decisions *d, uint64_t epoch, const kvi_paxos_answer *answer);

/** Sends the current request to the voters in the bit set `voters`, starting at index `first`. The
 *  caller varies `first`, because the transport may have space for only one message. */
static void ask_voters(kvi_decisions *d, uint32_t voters, unsigned first)
{
    kvi_proposal *p = &d->proposal;
    kvi_paxos_request ask = kvi_paxos_request_of(&p->paxos);
    kvi_wire_message msg = {.kind = KVI_WIRE_PROPOSE,
                            .u.propose = {.epoch = p->epoch,
                                          .accept = ask.kind == KVI_PAXOS_ACCEPT,
                                          .counter = ask.ballot.counter,
                                          .document = ask.value}};
    bool own = false;

    try_later(d); /* schedule the retry, in case no majority answers */
    p->retry_at += p->contest.disks_ns;
    /* Give a round that begins before the deadline the time to finish on slow disks. */
    if (d->cluster->now_ns < p->deadline)
        p->deadline = kvi_max_u64(p->deadline, d->cluster->now_ns + p->contest.disks_ns);
    for (unsigned k = 0; k < p->voter_count; k++) {
        unsigned i = (first + k) % p->voter_count;

        if ((voters >> i & 1) && p->voters[i] == d->cluster->self)
            own = true;
        else if (voters >> i & 1)
            kvi_local_send(d->local, p->voters[i], &msg);
    }
    if (own)
        kvi_vote_cast_own(d, p->epoch, &ask, own_vote);
}

/** Starts the accept phase after a majority has promised. If a voter has accepted a document
 *  before, proposes that one, because it may be decided already. Otherwise proposes this node's
 *  own. */
static enum kvi_paxos_next choose(kvi_proposal *p)
{
    if (p->paxos.top.counter == 0) {
        if (kvi_buf_set(&p->paxos.value, p->wanted.data, p->wanted.len))
            return KVI_PAXOS_RETRY;
        p->sent = true;
    }
    return kvi_paxos_propose(&p->paxos);
}

static void advance(kvi_decisions *d, enum kvi_paxos_next next)
{
    kvi_proposal *p = &d->proposal;

    if (next == KVI_PAXOS_CHANGE)
        next = choose(p);
    switch (next) {
    case KVI_PAXOS_SEND:
        ask_voters(d, UINT32_MAX, 0);
        break;
    case KVI_PAXOS_DONE:
        if (decided(d, kvi_buf_slice(&p->paxos.value)))
            try_later(d);
        break;
    case KVI_PAXOS_RETRY:
    case KVI_PAXOS_UNCERTAIN: /* harmless: the adopted document will show the outcome */
        try_later(d);
        break;
    case KVI_PAXOS_WAIT:
    case KVI_PAXOS_CHANGE:
    default:
        break;
    }
}

/** Returns true if votes of this node are still being synced to disk. The proposal then continues
 *  later. */
static bool awaits_own_disk(kvi_decisions *d)
{
    if (d->votes_unsynced > 0)
        d->proposal.retry_at = d->cluster->now_ns + KVI_PROPOSE_PAUSE_NS;
    return d->votes_unsynced > 0;
}

static void begin_attempt(kvi_decisions *d)
{
    kvi_proposal *p = &d->proposal;

    if (awaits_own_disk(d))
        return;
    if (yields(d))
        p->retry_at = p->contest.resume_ns;
    else
        advance(d, kvi_paxos_begin(&p->paxos, false));
}

static void receive(kvi_decisions *d, uint64_t voter, uint64_t epoch,
                    const kvi_paxos_answer *answer)
{
    kvi_proposal *p = &d->proposal;
    bool current = p->epoch == epoch && answer->ballot.counter == p->paxos.ballot.counter;

    if (epoch == p->contest.epoch && answer->granted && !current)
        p->contest.late = true;
    if (p->epoch != epoch || p->decided || d->local->closing)
        return;
    if (current)
        *(answer->granted ? &p->contest.granted : &p->contest.refused) = true;
    if (current && !answer->granted)
        p->contest.highest = kvi_max_u64(p->contest.highest, answer->seen.counter);
    advance(d, kvi_paxos_receive(&p->paxos, voter, answer));
}

static void own_vote(kvi_decisions *d, uint64_t epoch, const kvi_paxos_answer *answer)
{
    receive(d, d->cluster->self, epoch, answer);
}

void kvi_propose_receive_vote(kvi_decisions *d, uint64_t from, const kvi_wire_vote *vote)
{
    const kvi_paxos_answer answer = {.kind = vote->accept ? KVI_PAXOS_ACCEPT : KVI_PAXOS_PREPARE,
                                     .ballot = {vote->counter, d->cluster->self},
                                     .granted = vote->granted,
                                     .seen = {vote->seen_counter, vote->seen_node},
                                     .value = vote->document};

    /* Drop a vote with an absurd ballot or a corrupt document. No correct voter sends one, and a
     * proposal that continued from it could never succeed. */
    if (vote->seen_counter > vote->counter + KVI_VOTE_JUMP_MAX ||
        (vote->document.len > 0 &&
         kvi_vote_check_document(d, vote->epoch, vote->document) == KV_ECORRUPT)) {
        d->local->counters.malformed++;
        return;
    }
    receive(d, from, vote->epoch, &answer);
}

static uint64_t due_ns(const void *module)
{
    const kvi_decisions *d = module;
    const kvi_proposal *p = &d->proposal;

    return p->epoch == 0 || p->decided ? UINT64_MAX : kvi_min_u64(p->retry_at, p->deadline);
}

static void tick(void *module)
{
    kvi_decisions *d = module;
    kvi_proposal *p = &d->proposal;
    uint32_t missing = kvi_paxos_missing_accepts(&p->paxos);

    if (d->cluster->now_ns >= p->deadline) {
        end(d, p->sent ? KV_EUNCERTAIN : KV_EUNAVAILABLE);
        return;
    }
    if (awaits_own_disk(d))
        return;
    p->tries++;
    if (missing && !kvi_paxos_is_refused(&p->paxos))
        ask_voters(d, missing, p->tries);
    else
        begin_attempt(d);
}

const kvi_timer kvi_propose_timer = {.due_ns = due_ns, .run = tick};

void kvi_propose_open(kvi_decisions *d)
{
    kvi_proposal *p = &d->proposal;
    const kvi_mem *mem = d->mem;

    kvi_buf_init(&p->wanted, mem);
    kvi_paxos_init(&p->paxos, mem, d->cluster->self, 0, p->voters, 1);
}

void kvi_propose_close(kvi_decisions *d)
{
    kvi_paxos_deinit(&d->proposal.paxos);
    kvi_buf_deinit(&d->proposal.wanted);
}

int kvi_propose(kvi_decisions *d, const kvi_ring *next, uint64_t deadline,
                void (*done)(kvi_decisions *d, int err))
{
    kvi_proposal *p = &d->proposal;
    uint64_t counter = p->paxos.ballot.counter;
    const uint64_t *voters = kvi_ring_voters(d->cluster->ring, &p->voter_count);
    int err;

    KVI_ASSERT(p->epoch == 0 && kvi_ring_is_voter(d->cluster->ring, d->cluster->self));
    KVI_ASSERT(kvi_ring_epoch(next) > kvi_ring_epoch(d->cluster->ring));
    kvi_buf_clear(&p->wanted);
    err = kvi_ring_encode(next, &p->wanted);
    if (err)
        return err;
    memcpy(p->voters, voters, p->voter_count * sizeof *voters);
    /* Use the Paxos instance of the next epoch, even if the document skips to a higher epoch after
     * a restore (skip.h). */
    p->epoch = kvi_ring_epoch(d->cluster->ring) + 1;
    p->deadline = deadline;
    p->done = done;
    p->tries = 0;
    p->sent = p->decided = p->foreign = false;
    if (p->voter_count == 1) { /* the only voter decides by writing the document */
        err = decided(d, kvi_buf_slice(&p->wanted));
        if (err)
            p->epoch = 0;
        return err;
    }
    kvi_paxos_deinit(&p->paxos);
    counter = kvi_max_u64(counter, contest_of(d, p->epoch)->highest);
    kvi_paxos_init(&p->paxos, d->mem, d->cluster->self, counter, p->voters, p->voter_count);
    begin_attempt(d);
    return KV_OK;
}
