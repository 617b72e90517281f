/*
 * The node's own thread, and the blocking calls that wait for it or borrow the node from it
 * (loan.h); see node.h for the contract.
 */
#include <string.h>

#include "cluster/node/impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define THREAD_BUDGET_NS (2 * KVI_MS_NS)

static void lend(kvi_node *n)
{
    kvi_mem_leave(n->env->mem);
    kvi_loan_grant(&n->loan, KVI_LOAN_NS);
    kvi_mem_enter(n->env->mem);
}

static void thread_main(void *user)
{
    kvi_node *n = user;

    kvi_mem_enter(n->env->mem);
    while (!atomic_load(&n->stop)) {
        kvi_node_step(n, KVI_OS_NOTIFIER_FOREVER, THREAD_BUDGET_NS);
        if (n->after_step)
            n->after_step(n->user);
        if (n->loan.state == KVI_LOAN_ASKED)
            lend(n);
    }
    kvi_mem_leave(n->env->mem);
}

int kvi_node_start(kvi_node *n)
{
    int err;

    KVI_ASSERT(!n->threaded);
    atomic_store(&n->stop, false);
    n->threaded = true; /* set first, because the thread may call kvi_node_is_self() */
    err = kvi_os_thread_start(&n->thread, "kv-node", thread_main, n);
    if (err)
        n->threaded = false;
    return err;
}

void kvi_node_stop(kvi_node *n)
{
    if (!n->threaded)
        return;
    KVI_ASSERT(!kvi_node_is_self(n));
    atomic_store(&n->stop, true);
    kvi_node_wake(n);
    kvi_os_thread_join(&n->thread);
    n->threaded = false;
}

bool kvi_node_is_self(const kvi_node *n)
{
    return n->threaded && (kvi_os_thread_is_self(&n->thread) || kvi_loan_is_borrower(&n->loan));
}

/* --- blocking calls ----------------------------------------------------------------------- */

/** Tries to borrow the node from its thread, and returns true if the caller is now its owner. After
 *  a success, normally no other call or request is in progress. If one is, the work that it posts
 *  to the node makes the borrower give the node back. */
static bool borrow(kvi_node *n)
{
    kvi_loan *l = &n->loan;

    if (kvi_loan_take(l))
        return true;
    if (!kvi_loan_pays(l, kvi_os_mono_ns(n->env->clock)) || !n->lendable(n->user) ||
        !kvi_loan_ask(l))
        return false;
    kvi_node_interrupt(n);
    kvi_loan_await(l);
    /* Other threads may have posted work to the node meanwhile. */
    if (kvi_loan_is_alone(l) && n->lendable(n->user))
        return true;
    kvi_loan_give_back(l, true);
    return false;
}

/** Runs a node that this thread has borrowed, until `done` is set or the node must be given back.
 *  The modules set error details for their own purposes, so the caller's error detail is restored
 *  afterwards. */
static void step_borrowed(kvi_node *n, const kvi_os_event *done)
{
    char detail[KVI_ERROR_DETAIL_MAX];

    memcpy(detail, kvi_error_detail(), sizeof detail);
    kvi_mem_enter(n->env->mem);
    kvi_node_step_posts(n);
    /* Step the transport at least once, even if the call is done already. Otherwise a series of
     * calls that need no answer from other nodes would keep the node from receiving messages. */
    do
        kvi_node_step(n, kvi_os_event_is_set(done) ? 0 : KVI_OS_NOTIFIER_FOREVER, 0);
    while (!kvi_os_event_is_set(done) && !kvi_loan_is_wanted(&n->loan));
    kvi_mem_leave(n->env->mem);
    if (strcmp(detail, kvi_error_detail()) != 0)
        kvi_error_note("%s", detail);
}

void kvi_node_call(kvi_node *n, kvi_post *p, kvi_os_event *done)
{
    KVI_ASSERT(n->threaded && !kvi_node_is_self(n));
    kvi_loan_begin_call(&n->loan);
    if (n->lendable && borrow(n)) {
        kvi_os_mutex_lock(n->posts_lock);
        kvi_list_push_back(&n->posts, &p->link);
        n->any_posts = true;
        kvi_os_mutex_unlock(n->posts_lock);
        step_borrowed(n, done);
        kvi_loan_give_back(&n->loan, kvi_node_work_waits(n));
    } else {
        kvi_node_post(n, p);
    }
    (void)kvi_os_event_wait(done, NULL);
    kvi_loan_end_call(&n->loan);
}
