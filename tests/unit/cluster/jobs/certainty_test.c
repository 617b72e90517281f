/*
 * When the answers of replicas show every acknowledged write (jobs/certainty.h).
 */
#include "cluster/jobs/certainty.h"

#include <criterion/criterion.h>

/* Three primaries and two fallback replicas. */
enum { P1 = 1, P2 = 2, P3 = 4, F1 = 8, F2 = 16, PRIMARIES = 7, ALL = 31 };

#define ANSWERS(...) (&(kvi_answers){.all = ALL, .primaries = PRIMARIES, __VA_ARGS__})
#define JUDGE(...)   kvi_answers_judge(ANSWERS(__VA_ARGS__), 2, 2)

Test(jobs_certainty, r_primaries_suffice_if_one_is_current)
{
    cr_assert_eq(JUDGE(.answered = P1 | P2, .behind = P1, .open = P3), KVI_ANSWERS_SUFFICE);
    cr_assert_eq(JUDGE(.answered = P1 | P2, .behind = P1 | P2, .open = P3), KVI_ANSWERS_OPEN);
    cr_assert_eq(JUDGE(.answered = P1 | F1, .copies = F1, .open = P3), KVI_ANSWERS_OPEN);
}

Test(jobs_certainty, answers_suffice_if_fewer_than_w_are_missing)
{
    const kvi_answers *a = ANSWERS(.answered = ALL & ~P3, .behind = PRIMARIES, .open = P3);

    cr_assert_eq(kvi_answers_judge(a, 2, 2), KVI_ANSWERS_SUFFICE);
    cr_assert_eq(kvi_answers_judge(a, 2, 1), KVI_ANSWERS_OPEN);
}

Test(jobs_certainty, a_node_is_awaited_until_it_is_silent)
{
    cr_assert_eq(JUDGE(.answered = P1, .open = F2), KVI_ANSWERS_OPEN);
    cr_assert_eq(JUDGE(.answered = P1), KVI_ANSWERS_SUFFICE);
}

Test(jobs_certainty, primaries_are_asked_again_if_none_is_current)
{
    cr_assert_eq(kvi_answers_to_repeat(ANSWERS(.answered = P1 | P2 | F1, .behind = P1 | P2)),
                 P1 | P2);
    cr_assert_eq(kvi_answers_to_repeat(ANSWERS(.answered = P1 | P2 | F1, .behind = P1)), 0);
    cr_assert_eq(kvi_answers_to_repeat(ANSWERS(.answered = P1 | P2, .behind = P1 | P2)), 0,
                 "no fallback replica has answered in between");
}

Test(jobs_certainty, only_primaries_that_are_behind_are_doubtful_if_another_is_missing)
{
    kvi_answers a = *ANSWERS(.answered = P1 | P2 | F1, .behind = P1 | P2);

    cr_assert_eq(kvi_answers_judge(&a, 2, 2), KVI_ANSWERS_DOUBTFUL);
    cr_assert_eq(kvi_answers_judge(&a, 1, 2), KVI_ANSWERS_SUFFICE, "the quorums do not overlap");
    a.copies = F1;
    cr_assert_eq(kvi_answers_judge(&a, 2, 2), KVI_ANSWERS_SUFFICE);
    cr_assert_eq(JUDGE(.answered = PRIMARIES, .behind = PRIMARIES), KVI_ANSWERS_SUFFICE);
}

Test(jobs_certainty, fallback_replicas_that_must_not_be_used_are_not_awaited)
{
    const kvi_answers a = {
        .all = PRIMARIES, .primaries = PRIMARIES, .answered = P1, .behind = P1, .open = F1};

    cr_assert_eq(kvi_answers_judge(&a, 2, 2), KVI_ANSWERS_SUFFICE);
}
