/* lib/cluster/vclock/clock_select.c: decides which of several clocks is right. */
#include "cluster/vclock/clock_select.h"

#include <criterion/criterion.h>

#define HOUR KVI_HOUR_MS

static kvi_clock_select wall;

static enum kvi_clock_select_state judge_at(unsigned count, const int64_t *ms, int64_t error_ms)
{
    kvi_clock_vote votes[KVI_CLOCK_SELECT_VOTES_MAX];

    for (unsigned i = 0; i < count; i++)
        votes[i] = (kvi_clock_vote){ms[i], i == 0 ? 0 : error_ms};
    kvi_clock_select_judge(&wall, votes, count);
    return wall.state;
}

#define JUDGE(...) \
    judge_at(sizeof((int64_t[]){__VA_ARGS__}) / sizeof(int64_t), (int64_t[]){__VA_ARGS__}, 1)

static void begin(void)
{
    wall = (kvi_clock_select){0};
}

Test(vclock_clock_select, a_clock_alone_is_right, .init = begin)
{
    cr_assert_eq(JUDGE(5), KVI_CLOCK_SELECT_RIGHT);
    cr_assert_eq(JUDGE(HOUR), KVI_CLOCK_SELECT_RIGHT);
    cr_assert(wall.earliest_ms == HOUR && wall.latest_ms == HOUR);
}

Test(vclock_clock_select, a_majority_outvotes_the_own_clock, .init = begin)
{
    cr_assert_eq(JUDGE(HOUR, 10, 20), KVI_CLOCK_SELECT_WRONG);
    cr_assert_eq(wall.earliest_ms, 10);
    cr_assert_eq(wall.latest_ms, 10);
    cr_assert_eq(JUDGE(-HOUR, 10, 20, 30, 2 * HOUR), KVI_CLOCK_SELECT_WRONG);
    cr_assert_eq(wall.earliest_ms, 20, "the middle one of those that agree");
    cr_assert_eq(JUDGE(0, 10, HOUR), KVI_CLOCK_SELECT_RIGHT, "the other one is wrong");
    cr_assert_eq(wall.latest_ms, 0);
}

Test(vclock_clock_select, without_a_majority_the_time_is_unknown, .init = begin)
{
    cr_assert_eq(JUDGE(0, HOUR), KVI_CLOCK_SELECT_DISPUTED);
    cr_assert(wall.earliest_ms == 0 && wall.latest_ms == HOUR);
    cr_assert_eq(JUDGE(3 * HOUR, 0, HOUR), KVI_CLOCK_SELECT_DISPUTED);
    cr_assert(wall.earliest_ms == 0 && wall.latest_ms == 3 * HOUR);
    cr_assert_eq(JUDGE(0, 10, HOUR, HOUR + 10, 9 * HOUR), KVI_CLOCK_SELECT_DISPUTED);
    cr_assert(wall.earliest_ms == 0 && wall.latest_ms == HOUR + 10, "one by itself is wrong");
}

Test(vclock_clock_select, if_two_groups_are_equal_the_clock_that_was_not_set_is_right,
     .init = begin)
{
    cr_assert_eq(JUDGE(0, 10), KVI_CLOCK_SELECT_RIGHT);
    cr_assert_eq(JUDGE(HOUR, 10), KVI_CLOCK_SELECT_WRONG, "it was set");
    cr_assert_eq(wall.earliest_ms, 10);
    cr_assert_eq(JUDGE(HOUR, 10), KVI_CLOCK_SELECT_WRONG);
    cr_assert_eq(JUDGE(HOUR, HOUR), KVI_CLOCK_SELECT_RIGHT, "so was the other");
    cr_assert_eq(JUDGE(HOUR, 0), KVI_CLOCK_SELECT_RIGHT, "the other alone");
    cr_assert_eq(JUDGE(HOUR, HOUR, 0, 0), KVI_CLOCK_SELECT_RIGHT);
    cr_assert_eq(JUDGE(0, HOUR, HOUR, 0), KVI_CLOCK_SELECT_WRONG);
    cr_assert_eq(wall.earliest_ms, HOUR);
}

Test(vclock_clock_select, small_differences_and_errors_of_measuring_are_none, .init = begin)
{
    const int64_t slow[] = {KVI_CLOCK_SELECT_TOLERANCE_MS + 500, 0, 0};

    cr_assert_eq(JUDGE(KVI_CLOCK_SELECT_TOLERANCE_MS, 0, 0), KVI_CLOCK_SELECT_RIGHT);
    cr_assert_eq(judge_at(3, slow, 500), KVI_CLOCK_SELECT_RIGHT);
    cr_assert_eq(judge_at(3, slow, 400), KVI_CLOCK_SELECT_WRONG);
    cr_assert_eq(JUDGE(KVI_CLOCK_SELECT_TOLERANCE_MS, 0, 0), KVI_CLOCK_SELECT_WRONG,
                 "not back and forth");
    cr_assert_eq(JUDGE(KVI_CLOCK_SELECT_TOLERANCE_MS / 2, 0, 0), KVI_CLOCK_SELECT_RIGHT);
}
