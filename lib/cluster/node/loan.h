/*
 * The loan of a node to the application's threads. A blocking call that steps the node itself saves
 * the thread switches to the node's thread and back.
 *
 *   OWN -> ASKED -> BORROWED <-> FREE -> OWN
 *                   BORROWED -> RECALLED -> OWN
 *
 * 1. The node's thread owns the node in OWN and ASKED, and the borrower in BORROWED and RECALLED.
 *    In FREE, between two calls, no thread steps it. Each change of the owner synchronizes memory.
 * 2. Asking costs as many switches as it saves. So a call asks only after KVI_LOAN_STREAK calls
 *    that have not overlapped, each of which began within KVI_LOAN_NS of the one before.
 * 3. Another thread with work for the node recalls it. The borrower returns it after its step.
 * 4. The node's thread also recalls it when no call has ended for KVI_LOAN_NS. So messages and
 *    timers wait for at most twice that time.
 *
 * Any thread, except where a function names one.
 */
#ifndef KVI_NODE_LOAN_H
#define KVI_NODE_LOAN_H

#include <stdatomic.h>

#include "system/os/notifier.h"

#define KVI_LOAN_STREAK 8u
/* Far below KVI_LINK_QUEUE_NS, so that a peer does not take the delay for a queue. */
#define KVI_LOAN_NS     (5 * KVI_MS_NS)

enum kvi_loan_state {
    KVI_LOAN_OWN,
    KVI_LOAN_ASKED,
    KVI_LOAN_BORROWED,
    KVI_LOAN_FREE,
    KVI_LOAN_RECALLED
};

/** All fields are private, except that `state` may be read. */
typedef struct kvi_loan {
    _Atomic(enum kvi_loan_state) state;
    _Atomic uintptr_t borrower; /* its kvi_thread_id(); 0: none */
    atomic_uint callers;        /* blocking calls in progress */
    atomic_uint ended_calls;    /* counts those that have borrowed the node */
    atomic_uint streak;
    _Atomic uint64_t begun_ns; /* of the last call that has counted for the streak */
    kvi_os_notifier granted, returned;
} kvi_loan;

void kvi_loan_init(kvi_loan *l);
void kvi_loan_deinit(kvi_loan *l);

/** These enclose each blocking call, whether it borrows the node or not. */
void kvi_loan_begin_call(kvi_loan *l);
void kvi_loan_end_call(kvi_loan *l);
/** Returns whether the caller's is the only call in progress. */
bool kvi_loan_is_alone(const kvi_loan *l);

/** Borrows the node if it is FREE. */
bool kvi_loan_take(kvi_loan *l) KVI_NODISCARD;
/** Counts a call that could not take the node. Returns true if it completes a streak. */
bool kvi_loan_pays(kvi_loan *l, uint64_t now_ns) KVI_NODISCARD;
/** Asks for the node if it is OWN. Then the caller wakes the node's thread, and calls
 *  kvi_loan_await(), which returns when the caller is the borrower. */
bool kvi_loan_ask(kvi_loan *l) KVI_NODISCARD;
void kvi_loan_await(kvi_loan *l);
/** For the borrower: leaves the node FREE, unless it was recalled or has_work is set. */
void kvi_loan_give_back(kvi_loan *l, bool has_work);
bool kvi_loan_is_borrower(const kvi_loan *l);

/** Ends a loan, if there is one. The caller then wakes the owner, which may be the borrower. */
void kvi_loan_recall(kvi_loan *l);

/** For the node's thread, in ASKED: lends the node, and sleeps until it is OWN again.
 *  idle_ns: KVI_LOAN_NS, except in tests. */
void kvi_loan_grant(kvi_loan *l, uint64_t idle_ns);

/** Returns whether another thread waits for the owner to give the node up. */
static inline bool kvi_loan_is_wanted(const kvi_loan *l)
{
    enum kvi_loan_state state = l->state;

    return state == KVI_LOAN_ASKED || state == KVI_LOAN_RECALLED;
}

#endif
