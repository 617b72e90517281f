/*
 * Back-off: the doubling, its limit, and the jitter.
 */
#include "system/base/retry.h"

#include <criterion/criterion.h>

static const kvi_backoff BACKOFF = {.first_ns = 10, .max_ns = 70};

Test(retry, pause_doubles_up_to_the_limit)
{
    static const uint64_t PAUSES[] = {10, 20, 40, 70, 70};
    kvi_retry r = {0};
    uint64_t now = 1000;

    for (unsigned i = 0; i < sizeof PAUSES / sizeof *PAUSES; i++) {
        cr_assert(kvi_retry_is_due(&r, now));
        kvi_retry_tried(&r, BACKOFF, now);
        cr_assert_eq(r.tries, i + 1);
        cr_assert_eq(kvi_backoff_ns(BACKOFF, i), PAUSES[i]);
        now += PAUSES[i];
        cr_assert_not(kvi_retry_is_due(&r, now - 1));
    }
}

Test(retry, pause_can_grow_by_half)
{
    const kvi_backoff slow = {.first_ns = 8, .max_ns = 20, .by_half = true};

    cr_assert_eq(kvi_backoff_next_ns(slow, 8), 12);
    cr_assert_eq(kvi_backoff_ns(slow, 2), 18);
    cr_assert_eq(kvi_backoff_ns(slow, 3), 20);
}

Test(retry, many_tries_do_not_overflow)
{
    const kvi_backoff unlimited = {.first_ns = 3, .max_ns = KVI_BACKOFF_UNLIMITED_NS};
    kvi_retry r = {0};

    for (unsigned i = 0; i < 200; i++) {
        kvi_retry_tried(&r, unlimited, UINT64_MAX / 2);
        cr_assert_eq(r.pause_ns, kvi_backoff_ns(unlimited, i));
        cr_assert_gt(r.due_ns, UINT64_MAX / 2);
    }
    cr_assert_eq(r.pause_ns, KVI_BACKOFF_UNLIMITED_NS);
    r.tries = UINT32_MAX;
    kvi_retry_tried(&r, unlimited, 0);
    cr_assert_eq(r.tries, UINT32_MAX);
}

Test(retry, reset_ends_the_pause_and_forgive_keeps_it)
{
    kvi_retry reset = {0}, forgiven;

    kvi_retry_tried(&reset, BACKOFF, 100);
    kvi_retry_tried(&reset, BACKOFF, 110);
    forgiven = reset;
    kvi_retry_reset(&reset);
    kvi_retry_forgive(&forgiven);
    cr_assert(kvi_retry_is_due(&reset, 110));
    cr_assert_eq(forgiven.due_ns, 130);
    kvi_retry_tried(&reset, BACKOFF, 200);
    kvi_retry_tried(&forgiven, BACKOFF, 200);
    cr_assert(reset.due_ns == 210 && reset.tries == 1);
    cr_assert(forgiven.due_ns == 210 && forgiven.tries == 1);
}

Test(retry, postponing_repeats_the_pause_and_counts_no_try)
{
    kvi_retry r = {0};

    kvi_retry_tried(&r, BACKOFF, 100);
    kvi_retry_postpone(&r, 110);
    cr_assert(r.due_ns == 120 && r.tries == 1);
    kvi_retry_tried(&r, BACKOFF, 120);
    cr_assert_eq(r.due_ns, 140);
}

Test(retry, jitter_spreads_around_the_pause)
{
    uint64_t least = UINT64_MAX, most = 0;
    kvi_rng rng;

    kvi_rng_init(&rng, 1);
    for (unsigned i = 0; i < 1000; i++) {
        uint64_t pause = kvi_backoff_jittered_ns(BACKOFF, 2, &rng);

        least = kvi_min_u64(least, pause);
        most = kvi_max_u64(most, pause);
    }
    cr_assert_eq(least, 20);
    cr_assert_eq(most, 59);
}
