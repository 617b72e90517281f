/*
 * The loan of a node; see the header for the contract.
 */
#include "cluster/node/loan.h"

#include "system/base/check.h"
#include "system/base/thread_id.h"

void kvi_loan_init(kvi_loan *l)
{
    *l = (kvi_loan){.state = KVI_LOAN_OWN};
    kvi_os_notifier_open(&l->granted);
    kvi_os_notifier_open(&l->returned);
}

void kvi_loan_deinit(kvi_loan *l)
{
    KVI_ASSERT(l->state == KVI_LOAN_OWN);
    kvi_os_notifier_close(&l->granted);
    kvi_os_notifier_close(&l->returned);
}

static bool change(kvi_loan *l, enum kvi_loan_state from, enum kvi_loan_state to)
{
    return atomic_compare_exchange_strong(&l->state, &from, to);
}

static void set_borrower(kvi_loan *l, uintptr_t thread)
{
    atomic_store_explicit(&l->borrower, thread, memory_order_relaxed);
}

/* A relaxed load is enough, because only this thread ever stores its own id in `borrower`. */
bool kvi_loan_is_borrower(const kvi_loan *l)
{
    return atomic_load_explicit(&l->borrower, memory_order_relaxed) == kvi_thread_id();
}

/* --- callers ---------------------------------------------------------------------------------- */

void kvi_loan_begin_call(kvi_loan *l)
{
    if (l->callers++ > 0)
        atomic_store_explicit(&l->streak, 0, memory_order_relaxed);
}

void kvi_loan_end_call(kvi_loan *l)
{
    l->callers--;
}

bool kvi_loan_is_alone(const kvi_loan *l)
{
    return l->callers == 1;
}

bool kvi_loan_take(kvi_loan *l)
{
    if (!change(l, KVI_LOAN_FREE, KVI_LOAN_BORROWED))
        return false;
    set_borrower(l, kvi_thread_id());
    return true;
}

/* The counters are not updated atomically. Overlapping calls may therefore miscount, which costs
 * only performance. */
bool kvi_loan_pays(kvi_loan *l, uint64_t now_ns)
{
    unsigned streak = atomic_load_explicit(&l->streak, memory_order_relaxed);
    uint64_t before_ns = atomic_load_explicit(&l->begun_ns, memory_order_relaxed);

    streak = now_ns - before_ns < KVI_LOAN_NS && kvi_loan_is_alone(l) ? streak + 1 : 0;
    atomic_store_explicit(&l->begun_ns, now_ns, memory_order_relaxed);
    atomic_store_explicit(&l->streak, streak % KVI_LOAN_STREAK, memory_order_relaxed);
    return streak == KVI_LOAN_STREAK;
}

bool kvi_loan_ask(kvi_loan *l)
{
    return change(l, KVI_LOAN_OWN, KVI_LOAN_ASKED);
}

void kvi_loan_await(kvi_loan *l)
{
    (void)kvi_os_notifier_wait(&l->granted, KVI_OS_NOTIFIER_FOREVER);
    kvi_os_notifier_clear(&l->granted);
    set_borrower(l, kvi_thread_id());
}

void kvi_loan_give_back(kvi_loan *l, bool has_work)
{
    set_borrower(l, 0);
    atomic_fetch_add_explicit(&l->ended_calls, 1, memory_order_relaxed);
    if (!has_work && change(l, KVI_LOAN_BORROWED, KVI_LOAN_FREE))
        return;
    l->state = KVI_LOAN_OWN;
    kvi_os_notifier_set(&l->returned);
}

/* --- the end of a loan ------------------------------------------------------------------------ */

void kvi_loan_recall(kvi_loan *l)
{
    enum kvi_loan_state seen = l->state;

    /* The loop repeats only if a blocking call has taken or returned the node meanwhile. */
    while (seen == KVI_LOAN_FREE || seen == KVI_LOAN_BORROWED) {
        bool is_free = seen == KVI_LOAN_FREE;

        if (!atomic_compare_exchange_strong(&l->state, &seen,
                                            is_free ? KVI_LOAN_OWN : KVI_LOAN_RECALLED))
            continue;
        if (is_free)
            kvi_os_notifier_set(&l->returned);
        return;
    }
}

/* Waits for `returned`, which is set exactly once whenever a borrowing thread gives the node back
 * (ends its loan). `state` cannot show the end of the loan, because the next call may already have
 * asked for the node again. */
void kvi_loan_grant(kvi_loan *l, uint64_t idle_ns)
{
    unsigned ended = atomic_load_explicit(&l->ended_calls, memory_order_relaxed);

    KVI_ASSERT(l->state == KVI_LOAN_ASKED);
    l->state = KVI_LOAN_BORROWED;
    kvi_os_notifier_set(&l->granted);
    while (!kvi_os_notifier_wait(&l->returned, idle_ns)) {
        unsigned before = ended;

        ended = atomic_load_explicit(&l->ended_calls, memory_order_relaxed);
        if (ended == before) {
            kvi_loan_recall(l);
            idle_ns = KVI_OS_NOTIFIER_FOREVER;
        }
    }
    kvi_os_notifier_clear(&l->returned);
}
