/*
 * Reads or changes a register (acceptor.h): a state machine that tells its caller what to do next.
 *
 *     next = kvi_paxos_begin(&p, …);
 *     SEND       send kvi_paxos_request_of(&p) to every voter, and pass the answers to
 *                kvi_paxos_receive()
 *     WAIT       wait for more answers; if they do not arrive, call kvi_paxos_retry()
 *     CHANGE     p.value is the value of the register: either stop here, or replace it by the new
 *                one and call kvi_paxos_propose()
 *     RETRY      another proposer has a higher ballot: call kvi_paxos_retry() after a random pause
 *     DONE       p.value is decided
 *     UNCERTAIN  the proposed value may be decided, now or later, or never
 *
 * 1. A change is applied to the value with the highest accepted ballot among a majority's promises.
 *    That is the only value that may have been decided last.
 * 2. A change is applied at most once. After an ACCEPT was sent, a retry depends on the newest
 *    value among a majority's promises. If that is still the value that the change was applied to,
 *    the earlier attempt can no longer win, and the change is applied again. If the newest value is
 *    the change's own result, that value is proposed again. Otherwise another proposer may have
 *    built on the change: UNCERTAIN.
 * 3. If the caller gives up before an accept was sent (kvi_paxos_has_sent_accept()), nothing has
 *    changed.
 * 4. A read takes one round trip if a majority has accepted the same value and no proposal is in
 *    progress. Otherwise it completes the proposal.
 * 5. While the set of voters changes, the voters form two groups, which may overlap. Then "a
 *    majority" means a quorum of each group (kvi_paxos_set_groups()).
 * 6. A proposer that does not know the register's ballots lets the voters choose one
 *    (kvi_paxos_begin_open()). Only the promises of the highest chosen ballot count. A voter
 *    promises each ballot once, so no two changes get a majority for the same ballot.
 * 7. Answers may arrive late, twice, in any order, or from nodes that are no voters. The caller
 *    must filter out answers to an earlier session of this proposer.
 *
 * The module does no I/O. It allocates memory for one value.
 */
#ifndef KVI_PAXOS_PROPOSER_H
#define KVI_PAXOS_PROPOSER_H

#include "cluster/paxos/acceptor.h"

#define KVI_PAXOS_VOTERS_MAX 16u
/* The outcome of a change counts as unknown (UNCERTAIN) after this many ACCEPT rounds. */
#define KVI_PAXOS_SENT_MAX   16u
#define KVI_PAXOS_GROUPS     2u

typedef struct kvi_paxos_group {
    uint32_t members; /* a bit for each voter, in the order of the voters */
    unsigned quorum;  /* the number of members that form a quorum; 0: none is needed */
} kvi_paxos_group;

static inline bool kvi_paxos_group_is_quorum(const kvi_paxos_group *group, uint32_t voters)
{
    uint32_t left = voters & group->members;

    for (unsigned needed = group->quorum; needed > 1; needed--)
        left &= left - 1; /* clears the lowest bit */
    return left != 0 || group->quorum == 0;
}

static inline bool kvi_paxos_is_quorum(const kvi_paxos_group groups[KVI_PAXOS_GROUPS],
                                       uint32_t voters)
{
    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++)
        if (!kvi_paxos_group_is_quorum(&groups[i], voters))
            return false;
    return true;
}

enum kvi_paxos_next {
    KVI_PAXOS_WAIT,
    KVI_PAXOS_SEND,
    KVI_PAXOS_CHANGE,
    KVI_PAXOS_RETRY,
    KVI_PAXOS_DONE,
    KVI_PAXOS_UNCERTAIN
};

typedef struct kvi_paxos_proposer {
    kvi_paxos_ballot ballot; /* the ballot of the current attempt */
    kvi_buf value; /* the value of `top`; the caller replaces it before kvi_paxos_propose() */
    kvi_paxos_ballot top; /* the highest accepted ballot in the answers; zeros: there is no value */
    uint32_t agreed;      /* the voters that have accepted `top`, a bit for each */
    bool settled;         /* with KVI_PAXOS_CHANGE: `value` is already known to be decided */
    /* private */
    const uint64_t *voters;
    unsigned voter_count;
    enum kvi_paxos_kind asked; /* the request in flight; 0: answers are ignored */
    bool reading;
    bool open; /* the voters choose the ballot; `ballot` is the highest chosen so far */
    kvi_paxos_group groups[KVI_PAXOS_GROUPS];
    uint64_t highest;          /* highest counter in a refusal */
    uint32_t granted, refused; /* the voters that have granted or refused the request, as bits */
    kvi_paxos_ballot base;     /* ballot of the value that the change was applied to */
    uint64_t sent[KVI_PAXOS_SENT_MAX]; /* the ballot counters of the proposals */
    unsigned sent_count;
} kvi_paxos_proposer;

/** Initializes p. voters: up to KVI_PAXOS_VOTERS_MAX node ids, borrowed until kvi_paxos_deinit().
 *  after: the counter of this node's last ballot on this register, if answers to that ballot may
 *  still arrive; otherwise 0. */
void kvi_paxos_init(kvi_paxos_proposer *p, const kvi_mem *mem, uint64_t node, uint64_t after,
                    const uint64_t *voters, unsigned voter_count);
void kvi_paxos_deinit(kvi_paxos_proposer *p);

/** Sets the groups of voters and their quorums, in place of the default, which is a majority of all
 *  voters. Call it before kvi_paxos_begin(). */
void kvi_paxos_set_groups(kvi_paxos_proposer *p, const kvi_paxos_group groups[KVI_PAXOS_GROUPS]);

/** Starts an operation, and returns SEND. An unfinished earlier operation is abandoned. With
 *  `read`, the operation only reads the value, and never leads to CHANGE or UNCERTAIN. */
enum kvi_paxos_next kvi_paxos_begin(kvi_paxos_proposer *p, bool read) KVI_NODISCARD;

/** Starts a change of the value, like kvi_paxos_begin(), but the voters choose the ballot. If the
 *  voters choose different ballots, the next attempt uses a ballot above all of those. */
enum kvi_paxos_next kvi_paxos_begin_open(kvi_paxos_proposer *p) KVI_NODISCARD;

/** Starts a change without a PREPARE, and returns KVI_PAXOS_CHANGE. A majority must already have
 *  promised this ballot, and the caller must know the decided value that this majority had accepted
 *  then. */
enum kvi_paxos_next kvi_paxos_begin_promised(kvi_paxos_proposer *p, kvi_paxos_ballot promised)
    KVI_NODISCARD;

/** Returns the request to send, valid until the next call. Its value belongs to p. */
kvi_paxos_request kvi_paxos_request_of(const kvi_paxos_proposer *p);

/** Handles a voter's answer. If there is no memory for the answer's value, the answer is ignored
 *  like a lost message. */
enum kvi_paxos_next kvi_paxos_receive(kvi_paxos_proposer *p, uint64_t voter,
                                      const kvi_paxos_answer *answer) KVI_NODISCARD;

/** Proposes p->value. Called after a step has returned KVI_PAXOS_CHANGE. Returns KVI_PAXOS_SEND or
 *  KVI_PAXOS_UNCERTAIN. */
enum kvi_paxos_next kvi_paxos_propose(kvi_paxos_proposer *p) KVI_NODISCARD;

/** Tries again with a ballot above all those in the answers. Allowed at any time before DONE and
 *  UNCERTAIN. Returns SEND. */
enum kvi_paxos_next kvi_paxos_retry(kvi_paxos_proposer *p) KVI_NODISCARD;

/** Returns true if a voter has refused the current request. The others may still be a majority. */
static inline bool kvi_paxos_is_refused(const kvi_paxos_proposer *p)
{
    return p->refused != 0;
}

/** Returns the voters that have not answered the current ACCEPT, as a bit mask; 0 if no ACCEPT is
 *  running. */
static inline uint32_t kvi_paxos_missing_accepts(const kvi_paxos_proposer *p)
{
    uint32_t all = (UINT32_C(1) << p->voter_count) - 1;

    return p->asked == KVI_PAXOS_ACCEPT ? all & ~(p->granted | p->refused) : 0;
}

static inline bool kvi_paxos_has_sent_accept(const kvi_paxos_proposer *p)
{
    return p->sent_count > 0;
}

#endif
