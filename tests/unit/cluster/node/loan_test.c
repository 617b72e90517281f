/*
 * The loan of a node (node/loan.h), with a thread in the place of the node's.
 */
#include "cluster/node/loan.h"

#include <criterion/criterion.h>

#include <pthread.h>

#include "support/tags.h"

static kvi_loan loan;
static pthread_t lender;
static uint64_t idle_ns;

static void begin(void)
{
    kvi_loan_init(&loan);
    kvi_loan_begin_call(&loan);
}

static void end(void)
{
    kvi_loan_end_call(&loan);
    kvi_loan_deinit(&loan);
}

#define FIXTURE .init = begin, .fini = end, .timeout = 60

/* Returns how many of `count` calls, which begin gap_ns apart, complete a streak. */
static unsigned streaks(unsigned count, uint64_t gap_ns)
{
    static uint64_t now_ns;
    unsigned found = 0;

    for (unsigned i = 0; i < count; i++)
        found += kvi_loan_pays(&loan, now_ns += gap_ns);
    return found;
}

Test(node_loan, only_calls_in_quick_succession_ask, FIXTURE)
{
    cr_assert_eq(streaks(3 * KVI_LOAN_STREAK, KVI_LOAN_NS), 0);
    cr_assert_eq(streaks(KVI_LOAN_STREAK - 1, KVI_LOAN_NS - 1), 0);
    cr_assert_eq(streaks(1, KVI_LOAN_NS - 1), 1);
    cr_assert_eq(streaks(KVI_LOAN_STREAK - 1, 1), 0, "the next streak begins anew");
}

Test(node_loan, calls_that_overlap_do_not_ask, FIXTURE)
{
    cr_assert_eq(streaks(KVI_LOAN_STREAK - 1, 1), 0);
    kvi_loan_begin_call(&loan);
    kvi_loan_end_call(&loan);
    cr_assert_eq(streaks(KVI_LOAN_STREAK - 1, 1), 0);
    kvi_loan_begin_call(&loan);
    cr_assert_eq(streaks(3 * KVI_LOAN_STREAK, 1), 0);
    kvi_loan_end_call(&loan);
}

static void *lend(void *unused)
{
    kvi_loan_grant(&loan, idle_ns);
    return unused;
}

static void borrow(uint64_t idle)
{
    idle_ns = idle;
    cr_assert(!kvi_loan_take(&loan) && kvi_loan_ask(&loan) && kvi_loan_is_wanted(&loan));
    cr_assert_eq(pthread_create(&lender, NULL, lend, NULL), 0);
    kvi_loan_await(&loan);
    cr_assert(kvi_loan_is_borrower(&loan) && !kvi_loan_ask(&loan) && !kvi_loan_take(&loan));
}

static void await_return(void)
{
    cr_assert_eq(pthread_join(lender, NULL), 0);
    cr_assert(loan.state == KVI_LOAN_OWN && !kvi_loan_is_borrower(&loan));
}

Test(node_loan, a_free_node_is_taken_until_it_is_recalled, TAGS(clock), FIXTURE)
{
    borrow(KVI_OS_NOTIFIER_FOREVER);
    kvi_loan_give_back(&loan, false);
    cr_assert(!kvi_loan_is_borrower(&loan) && kvi_loan_take(&loan) && kvi_loan_is_borrower(&loan));
    kvi_loan_give_back(&loan, false);
    kvi_loan_recall(&loan);
    cr_assert(!kvi_loan_take(&loan));
    await_return();
}

Test(node_loan, a_recalled_borrower_owns_the_node_until_it_gives_it_back, TAGS(clock), FIXTURE)
{
    borrow(KVI_OS_NOTIFIER_FOREVER);
    cr_assert(!kvi_loan_is_wanted(&loan));
    kvi_loan_recall(&loan);
    cr_assert(kvi_loan_is_wanted(&loan) && kvi_loan_is_borrower(&loan));
    kvi_loan_give_back(&loan, false);
    await_return();
}

Test(node_loan, a_node_with_work_is_not_left_free, TAGS(clock), FIXTURE)
{
    borrow(KVI_OS_NOTIFIER_FOREVER);
    kvi_loan_give_back(&loan, true);
    await_return();
}

Test(node_loan, an_unused_node_returns, TAGS(clock), FIXTURE)
{
    borrow(KVI_LOAN_NS);
    kvi_loan_give_back(&loan, false);
    await_return();
}

Test(node_loan, a_long_call_is_recalled, TAGS(clock), FIXTURE)
{
    borrow(1);
    while (!kvi_loan_is_wanted(&loan))
        kvi_os_yield();
    kvi_loan_give_back(&loan, false);
    await_return();
}
