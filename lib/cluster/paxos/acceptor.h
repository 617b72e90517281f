/*
 * A voter of a register by CASPaxos (Rystsov, "CASPaxos: Replicated State Machines without logs",
 * arXiv 1802.07000). A register has one value. Proposers (proposer.h) replace it, each time by a
 * function of the previous value. A value is decided when a majority of the register's voters has
 * accepted it.
 *
 * 1. A voter stores three things: the highest ballot that it has promised, the highest ballot that
 *    it has accepted, and the value accepted with it. It accepts nothing below its promise.
 * 2. What kvi_paxos_vote() has changed must be durable before the answer is sent. Otherwise a crash
 *    could make the voter forget its answer, and two values could be decided.
 * 3. A voter that cannot read its state abstains: it does not answer. A voter without a state
 *    starts with zeros, or, if registers were removed, with a promise above the ballots of those
 *    registers.
 * 4. The voters of a register never change. A changing set of voters is a chain of registers: the
 *    value of each one names the voters of the next. A node proposes or votes on a register only
 *    once it knows the decided value of the previous one. So there is one change at a time, and any
 *    set may follow any other.
 *
 * The module has no state, clock or I/O. A register costs only its bytes in the caller's store.
 */
#ifndef KVI_PAXOS_ACCEPTOR_H
#define KVI_PAXOS_ACCEPTOR_H

#include "system/base/buf.h"

/** A Paxos ballot, which orders proposals. A counter of 0 means no ballot. Ballots are unique,
 *  because each proposer counts up, and concurrent proposers of a register have different `node`
 *  ids. */
typedef struct kvi_paxos_ballot {
    uint64_t counter, node;
} kvi_paxos_ballot;

static inline int kvi_paxos_compare(kvi_paxos_ballot a, kvi_paxos_ballot b)
{
    if (a.counter != b.counter)
        return a.counter < b.counter ? -1 : 1;
    return (a.node > b.node) - (a.node < b.node);
}

enum kvi_paxos_kind {
    KVI_PAXOS_READ = 1,    /* asks for the accepted value */
    KVI_PAXOS_PREPARE = 2, /* also asks for a promise to accept nothing below this ballot */
    KVI_PAXOS_ACCEPT = 3   /* asks to accept this value with this ballot */
};

/** A request to a voter. The slices in requests, answers and states are borrowed. */
typedef struct kvi_paxos_request {
    enum kvi_paxos_kind kind;
    /** In a READ, the ballot only identifies the answer. In a PREPARE, a counter of 0 lets the
     *  voter choose the next ballot above its promise. */
    kvi_paxos_ballot ballot;
    kvi_slice value; /* the value of an ACCEPT; otherwise empty */
} kvi_paxos_request;

typedef struct kvi_paxos_answer {
    enum kvi_paxos_kind kind; /* the request's kind */
    kvi_paxos_ballot ballot;  /* the request's ballot, or the one that the voter has chosen */
    bool granted;
    /* The voter's accepted ballot if it grants a READ or PREPARE, or its promised ballot if it
     * refuses. Otherwise zeros. */
    kvi_paxos_ballot seen;
    kvi_slice value; /* the accepted value */
} kvi_paxos_answer;

typedef struct kvi_paxos_state {
    kvi_paxos_ballot promised, accepted; /* accepted <= promised */
    kvi_slice value;                     /* the accepted value; empty if there is none */
} kvi_paxos_state;

/** Votes on a request. Sets *answer and updates *state. Afterwards answer->value borrows from the
 *  state, and state->value may borrow from the request. Returns true if state must be durable
 *  before the answer is sent. A READ must see only a durable state. A PREPARE or ACCEPT may be
 *  voted on before the previous state is durable, if the states become durable in order. */
bool kvi_paxos_vote(kvi_paxos_state *state, const kvi_paxos_request *request,
                    kvi_paxos_answer *answer) KVI_NODISCARD;

/** Appends the encoding (paxos_format.h) of a state to `out`. The state must have a promise.
 *  KV_ENOMEM. */
int kvi_paxos_encode(const kvi_paxos_state *state, kvi_buf *out) KVI_NODISCARD;

/** Decodes a state, whose value borrows from bytes. KV_EFORMAT: a newer release has written it.
 *  KV_ECORRUPT. */
int kvi_paxos_decode(kvi_slice bytes, kvi_paxos_state *state) KVI_NODISCARD;

#endif
