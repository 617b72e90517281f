/*
 * The hybrid logical clock (vclock/hlc.c): timestamps increase, and stay near the wall clock.
 */
#include "cluster/vclock/hlc.h"

#include "unit/cluster/vclock/objects.h"

#define NOW INT64_C(1700000000000)

static uint64_t at(int64_t ms, uint64_t logical)
{
    return (uint64_t)ms << KVI_HLC_LOGICAL_BITS | logical;
}

/* Returns the next timestamp, which must be above all earlier ones. */
static uint64_t next(kvi_hlc *h, int64_t wall_ms)
{
    uint64_t last = h->last, stamp = kvi_hlc_next(h, wall_ms);

    cr_assert_gt(stamp, last);
    return stamp;
}

Test(vclock_hlc, follows_the_wall_clock_and_counts_within_a_millisecond)
{
    kvi_hlc h = {0};

    cr_assert_eq(next(&h, NOW), at(NOW, 0));
    cr_assert_eq(next(&h, NOW), at(NOW, 1));
    cr_assert_eq(next(&h, NOW - 500), at(NOW, 2), "a clock that goes back a little");
    cr_assert_eq(next(&h, NOW + 7), at(NOW + 7, 0));
    cr_assert_eq(kvi_hlc_ms(h.last), NOW + 7);
}

Test(vclock_hlc, a_millisecond_that_is_full_becomes_the_next)
{
    kvi_hlc h = {0};

    next(&h, NOW);
    cr_assert(kvi_hlc_observe(&h, at(NOW, 0xffff), NOW));
    cr_assert_eq(next(&h, NOW), at(NOW + 1, 0));
}

Test(vclock_hlc, follows_no_stamp_too_far_ahead)
{
    kvi_hlc h = {0};

    next(&h, NOW);
    cr_assert(kvi_hlc_observe(&h, at(NOW - 100, 0), NOW));
    cr_assert_eq(h.last, at(NOW, 0), "an old one changes nothing");
    cr_assert(kvi_hlc_observe(&h, at(NOW + KVI_HLC_DRIFT_MAX_MS, 0xffff), NOW));
    cr_assert_not(kvi_hlc_observe(&h, at(NOW + KVI_HLC_DRIFT_MAX_MS + 1, 0), NOW));
    cr_assert_not(kvi_hlc_observe(&h, UINT64_MAX, NOW));
    cr_assert_eq(h.last, at(NOW + KVI_HLC_DRIFT_MAX_MS, 0xffff));
}

Test(vclock_hlc, goes_back_with_a_wall_clock_that_was_far_ahead)
{
    const int64_t ahead = NOW + INT64_C(365) * 86400 * 1000;
    kvi_hlc h = {0};

    next(&h, ahead);
    cr_assert_not(kvi_hlc_reset_if_ahead(&h, ahead - KVI_HLC_DRIFT_MAX_MS), "not far");
    cr_assert(kvi_hlc_reset_if_ahead(&h, NOW));
    cr_assert_not(kvi_hlc_reset_if_ahead(&h, NOW), "once");
    cr_assert_eq(next(&h, NOW), at(NOW, 0));
}

Test(vclock_hlc, counts_if_the_time_may_be_an_earlier_one)
{
    kvi_hlc h = {0};

    next(&h, NOW);
    cr_assert_not(kvi_hlc_reset_if_ahead(&h, NOW));
    cr_assert_eq(next(&h, NOW - 3600000), at(NOW, 1));
}

Test(vclock_hlc, any_stamp_of_a_clock_can_be_outdone)
{
    uint64_t stamp, above = 17;
    kvi_hlc h = {0};

    cr_assert_eq(next(&h, INT64_MIN), 1, "0 is no stamp");
    cr_assert_eq(next(&h, -1), 2);
    stamp = next(&h, INT64_MAX);
    cr_assert_eq(stamp, at(KVI_HLC_WALL_MAX_MS, 0));
    for (unsigned i = 0; i < 200000; i++)
        stamp = next(&h, INT64_MAX);
    cr_assert(kvi_hlc_is_stamp(stamp));
    OK(kvi_hlc_stamp_after(stamp, &above));
    cr_assert_eq(above, stamp + 1);
    cr_assert_not(kvi_hlc_is_stamp(0));
    cr_assert_not(kvi_hlc_is_stamp(at(KVI_HLC_MS_MAX, 0)));
    cr_assert_eq(kvi_hlc_stamp_after(at(KVI_HLC_MS_MAX, 0) - 1, &above), KV_ECONFLICT);
    cr_assert_eq(kvi_hlc_stamp_after(UINT64_MAX, &above), KV_ECONFLICT);
    cr_assert_eq(above, stamp + 1);
}
