/*
 * Estimates that age (base/recent.h), against a list of all samples.
 */
#include "system/base/recent.h"

#include <criterion/criterion.h>

#include "support/rng.h"

#define SAMPLES 2000u
#define DEFAULT 5000u

Test(recent, without_samples_is_the_default)
{
    const kvi_recent none = {0};

    cr_assert_eq(kvi_recent_greatest(&none, 0, DEFAULT), DEFAULT);
    cr_assert_eq(kvi_recent_least(&none, KVI_MINUTE_NS, DEFAULT), DEFAULT);
}

Test(recent, is_the_extreme_of_this_period_and_the_last_one)
{
    static uint64_t times[SAMPLES], samples[SAMPLES];
    kvi_recent low = {0}, high = {0};
    uint64_t now_ns = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned i = 0; i < SAMPLES; i++) {
        uint64_t least = DEFAULT, greatest = 0;

        times[i] = now_ns;
        samples[i] = 1 + kvt_rng_below(&rng, 1000);
        kvi_recent_note_least(&low, samples[i], now_ns);
        kvi_recent_note_greatest(&high, samples[i], now_ns);
        now_ns += kvt_rng_below(&rng, i % 8 ? KVI_RECENT_NS / 2 : 3 * KVI_RECENT_NS);
        for (unsigned k = 0; k <= i; k++)
            if (times[k] / KVI_RECENT_NS + 1 >= now_ns / KVI_RECENT_NS) {
                least = kvi_min_u64(least, samples[k]);
                greatest = kvi_max_u64(greatest, samples[k]);
            }
        cr_assert_eq(kvi_recent_least(&low, now_ns, DEFAULT), least);
        cr_assert_eq(kvi_recent_greatest(&high, now_ns, 0), greatest);
    }
}
