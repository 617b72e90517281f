/*
 * How a voter proposes the next ring document (membership.h). Each epoch has its own Paxos register
 * (paxos/proposer.h). A register is empty until the document of its epoch is decided, and never
 * changes after that.
 *
 * If another voter has proposed a document before, this node completes that proposal, and adopts
 * the document like one of its own. Then it compares: the proposal has succeeded if the adopted
 * document is the proposed one. So the outcome is uncertain only if the deadline passes, or this
 * node gets a later document, before that.
 */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/impl.h"

bool kvi_propose_is_busy(const kvi_membership *m)
{
    return m->proposal.epoch != 0;
}

static void end(kvi_membership *m, int err)
{
    kvi_proposal *p = &m->proposal;

    p->epoch = 0;
    p->done(m, err);
}

/** Returns the pause before the next attempt. It is random, so that two competing proposers do not
 *  collide again and again. It grows with each attempt, because the round trip to the voters is
 *  unknown. */
static uint64_t pause_ns(kvi_membership *m)
{
    unsigned doubled =
        m->proposal.tries < KVI_PROPOSE_DOUBLED ? m->proposal.tries : KVI_PROPOSE_DOUBLED;
    uint64_t most = KVI_PROPOSE_PAUSE_NS << doubled;

    return most / 2 + kvi_rng_next(&m->cluster->rng) % most;
}

static void try_later(kvi_membership *m)
{
    m->proposal.retry_at = m->cluster->now_ns + pause_ns(m);
}

/* --- a decision --------------------------------------------------------------------------- */

/** Starts to adopt the document that was decided. KV_ENOMEM, KV_EBUSY: not possible now.
 *  KV_EUNAVAILABLE: this node is no member any more. */
static int decided(kvi_membership *m, kvi_slice document)
{
    kvi_ring *ring;
    int err;

    if (m->next)
        return kvi_error_set(KV_EBUSY, "another ring document is being written to the disk");
    err = kvi_ring_decode(m->env->mem, document, &ring);
    if (err)
        return err;
    if (kvi_leave_is_removal(m, ring)) { /* the voters that remain complete it (ring/elect.c) */
        kvi_leave_removed(m, kvi_ring_epoch(ring));
        kvi_ring_free(ring);
        return kvi_error_set(KV_EUNAVAILABLE, "%s", m->why);
    }
    if (!kvi_adopt_begin(m, ring)) {
        kvi_ring_free(ring);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a ring document");
    }
    m->proposal.decided = true;
    return KV_OK;
}

void kvi_propose_adopted(kvi_membership *m, int err)
{
    kvi_proposal *p = &m->proposal;
    uint64_t epoch = m->ring ? kvi_ring_epoch(m->ring) : 0;

    if (p->epoch != 0 && p->foreign) {
        end(m, KV_ECONFLICT);
        return;
    }
    if (p->epoch == 0 || (epoch < p->epoch && !p->decided))
        return;
    if (epoch < p->epoch) {
        p->decided = false;
        if (p->voter_count == 1)
            end(m, err); /* a single voter decides by writing, which has failed */
        else
            try_later(m);
        return;
    }
    if (kvi_slice_eq(kvi_buf_slice(&p->wanted), kvi_buf_slice(&m->record->bytes)))
        end(m, KV_OK);
    else
        end(m, epoch > p->epoch && p->sent ? KV_EUNCERTAIN : KV_ECONFLICT);
}

/* --- rounds of the proposer --------------------------------------------------------------- */

static void ask_voters(kvi_membership *m)
{
    kvi_proposal *p = &m->proposal;
    kvi_paxos_request ask = kvi_paxos_request_of(&p->paxos);
    kvi_wire_message msg = {.kind = KVI_WIRE_PROPOSE,
                            .u.propose = {.epoch = p->epoch,
                                          .accept = ask.kind == KVI_PAXOS_ACCEPT,
                                          .counter = ask.ballot.counter,
                                          .document = ask.value}};

    try_later(m); /* if no majority answers until then */
    for (unsigned i = 0; i < p->voter_count; i++)
        if (p->voters[i] != m->identity.node_id)
            kvi_membership_send(m, p->voters[i], &msg);
    kvi_vote_cast(m, 0, p->epoch, &ask);
}

/** Proposes a document, after a majority has promised its votes: that of an earlier proposal, which
 *  may be decided already, or else the one of this node. */
static enum kvi_paxos_next choose(kvi_proposal *p)
{
    if (p->paxos.top.counter == 0) {
        if (kvi_buf_set(&p->paxos.value, p->wanted.data, p->wanted.len))
            return KVI_PAXOS_RETRY;
        p->sent = true;
    }
    return kvi_paxos_propose(&p->paxos);
}

static void advance(kvi_membership *m, enum kvi_paxos_next next)
{
    kvi_proposal *p = &m->proposal;

    if (next == KVI_PAXOS_CHANGE)
        next = choose(p);
    switch (next) {
    case KVI_PAXOS_SEND:
        ask_voters(m);
        break;
    case KVI_PAXOS_DONE:
        if (decided(m, kvi_buf_slice(&p->paxos.value)))
            try_later(m);
        break;
    case KVI_PAXOS_RETRY:
    case KVI_PAXOS_UNCERTAIN: /* does no harm: the adopted document will show the outcome */
        try_later(m);
        break;
    case KVI_PAXOS_WAIT:
    case KVI_PAXOS_CHANGE:
    default:
        break;
    }
}

void kvi_propose_receive(kvi_membership *m, uint64_t voter, uint64_t epoch,
                         const kvi_paxos_answer *answer)
{
    kvi_proposal *p = &m->proposal;

    if (p->epoch == epoch && !p->decided && !m->closing)
        advance(m, kvi_paxos_receive(&p->paxos, voter, answer));
}

void kvi_propose_receive_vote(kvi_membership *m, uint64_t from, const kvi_wire_vote *vote)
{
    const kvi_paxos_answer answer = {.kind = vote->accept ? KVI_PAXOS_ACCEPT : KVI_PAXOS_PREPARE,
                                     .ballot = {vote->counter, m->identity.node_id},
                                     .granted = vote->granted,
                                     .seen = {vote->seen_counter, vote->seen_node},
                                     .value = vote->document};

    /* No correct voter sends these. The proposal could never succeed if it continued from them. */
    if (vote->seen_counter > vote->counter + KVI_VOTE_JUMP_MAX ||
        (vote->document.len > 0 &&
         kvi_vote_check_document(m, vote->epoch, vote->document) == KV_ECORRUPT)) {
        m->counters.malformed++;
        return;
    }
    kvi_propose_receive(m, from, vote->epoch, &answer);
}

void kvi_propose_tick(kvi_membership *m)
{
    kvi_proposal *p = &m->proposal;
    uint64_t now = m->cluster->now_ns;

    if (p->epoch == 0 || p->decided)
        return;
    if (now >= p->deadline) {
        end(m, p->sent ? KV_EUNCERTAIN : KV_EUNAVAILABLE);
    } else if (now >= p->retry_at) {
        p->tries++;
        advance(m, kvi_paxos_begin(&p->paxos, false));
    }
}

uint64_t kvi_propose_deadline(const kvi_membership *m)
{
    const kvi_proposal *p = &m->proposal;

    return p->epoch == 0 || p->decided ? UINT64_MAX : kvi_min_u64(p->retry_at, p->deadline);
}

void kvi_propose_open(kvi_membership *m)
{
    kvi_proposal *p = &m->proposal;
    const kvi_mem *mem = m->env->mem;

    kvi_buf_init(&p->wanted, mem);
    kvi_paxos_init(&p->paxos, mem, m->identity.node_id, 0, p->voters, 1);
}

void kvi_propose_close(kvi_membership *m)
{
    kvi_paxos_deinit(&m->proposal.paxos);
    kvi_buf_deinit(&m->proposal.wanted);
}

int kvi_propose(kvi_membership *m, const kvi_ring *next, uint64_t deadline,
                void (*done)(kvi_membership *m, int err))
{
    kvi_proposal *p = &m->proposal;
    uint64_t counter = p->paxos.ballot.counter;
    const uint64_t *voters = kvi_ring_voters(m->ring, &p->voter_count);
    int err;

    KVI_ASSERT(p->epoch == 0 && kvi_ring_is_voter(m->ring, m->identity.node_id));
    KVI_ASSERT(kvi_ring_epoch(next) > kvi_ring_epoch(m->ring));
    kvi_buf_clear(&p->wanted);
    err = kvi_ring_encode(next, &p->wanted);
    if (err)
        return err;
    memcpy(p->voters, voters, p->voter_count * sizeof *voters);
    p->epoch = kvi_ring_epoch(m->ring) + 1; /* that of next may be higher (skip.h) */
    p->deadline = deadline;
    p->done = done;
    p->tries = 0;
    p->sent = p->decided = p->foreign = false;
    if (p->voter_count == 1) { /* the document is decided when it is durable here */
        err = decided(m, kvi_buf_slice(&p->wanted));
        if (err)
            p->epoch = 0;
        return err;
    }
    kvi_paxos_deinit(&p->paxos);
    kvi_paxos_init(&p->paxos, m->env->mem, m->identity.node_id, counter, p->voters, p->voter_count);
    advance(m, kvi_paxos_begin(&p->paxos, false));
    return KV_OK;
}
