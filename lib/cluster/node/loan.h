/*
 * Lends a node to the application's threads. A blocking call that borrows the node runs its event
 * loop itself, and so saves two thread switches: to the node's thread, and back.
 *
 *   OWN -> ASKED -> BORROWED <-> FREE -> OWN
 *                   BORROWED -> RECALLED -> OWN
 *
 * 1. The node's thread owns the node in OWN and ASKED, and the borrower in BORROWED and RECALLED.
 *    In FREE, between two calls, no thread steps it. Each change of the owner synchronizes memory.
 * 2. Asking for the node costs as many thread switches as one call saves. So a call asks only after
 *    KVI_LOAN_STREAK calls that have not overlapped, each of which began within KVI_LOAN_NS of the
 *    one before.
 * 3. Another thread with work for the node recalls it. The borrower then returns the node after the
 *    current step.
 * 4. The node's thread also recalls the node when no call has ended for KVI_LOAN_NS. So messages
 *    and timers wait for at most twice that time.
 *
 * Any thread may call the functions, unless a comment names one.
 */
#ifndef KVI_NODE_LOAN_H
#define KVI_NODE_LOAN_H

#include <stdatomic.h>

#include "system/os/notifier.h"

#define KVI_LOAN_STREAK 8u
/* A thread in a blocking call may borrow the node and run it. The node stays lent during a pause
 * between two such calls for at most this long. No thread answers messages during such a pause. So
 * this limit must be far below KVI_LINK_QUEUE_NS, or a peer would mistake the delay for a queue on
 * the link. */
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
    _Atomic uintptr_t borrower; /* kvi_thread_id() of the borrowing thread; 0: none */
    atomic_uint callers;        /* blocking calls in progress */
    atomic_uint ended_calls;    /* number of calls that have borrowed and returned the node */
    atomic_uint streak;
    /* Start time of the last blocking call that kvi_loan_pays() has seen. */
    _Atomic uint64_t begun_ns;
    kvi_os_notifier granted, returned;
} kvi_loan;

void kvi_loan_init(kvi_loan *l);
void kvi_loan_deinit(kvi_loan *l);

/** These two functions enclose each blocking call, whether it borrows the node or not. */
void kvi_loan_begin_call(kvi_loan *l);
void kvi_loan_end_call(kvi_loan *l);
/** Returns true if the caller's blocking call is the only one in progress. */
bool kvi_loan_is_alone(const kvi_loan *l);

/** Lets this thread run the node, if the owner thread has lent it out and no thread is using it
 *  (FREE). Returns true on success. */
bool kvi_loan_take(kvi_loan *l) KVI_NODISCARD;
/** Counts a call that could not borrow the node. Returns true if KVI_LOAN_STREAK calls have
 *  followed each other closely, so that it is worth asking for the node. */
bool kvi_loan_pays(kvi_loan *l, uint64_t now_ns) KVI_NODISCARD;
/** If the node's own thread is running the node (state OWN), asks the node's thread to lend the
 *  node, and returns true. The caller then wakes that thread, and calls kvi_loan_await(), which
 *  returns once the caller has the node. */
bool kvi_loan_ask(kvi_loan *l) KVI_NODISCARD;
void kvi_loan_await(kvi_loan *l);
/** Ends the borrower's use of the node, which stays FREE for the next call. If the node's own
 *  thread has asked for it back, or has_work is set, the node returns to that thread instead. */
void kvi_loan_give_back(kvi_loan *l, bool has_work);
bool kvi_loan_is_borrower(const kvi_loan *l);

/** Returns a lent node to its own thread, or asks the borrower to do so. The caller then wakes the
 *  owner, which may still be the borrower. */
void kvi_loan_recall(kvi_loan *l);

/** Called by the node's thread when a blocking call has asked to run the node (state ASKED). Lends
 *  the node to that call's thread, and sleeps until the node is returned. Recalls the node if no
 *  blocking call ends for idle_ns, which is KVI_LOAN_NS except in tests. */
void kvi_loan_grant(kvi_loan *l, uint64_t idle_ns);

/** Returns whether another thread waits for the thread that runs the node to hand it over. */
static inline bool kvi_loan_is_wanted(const kvi_loan *l)
{
    enum kvi_loan_state state = l->state;

    return state == KVI_LOAN_ASKED || state == KVI_LOAN_RECALLED;
}

#endif
