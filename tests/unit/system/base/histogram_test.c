/*
 * Histograms (base/histogram.h), and the description of kv_latency in kv.h.
 */
#include "system/base/histogram.h"

#include <criterion/criterion.h>
#include <math.h>

static kvi_histogram h;

static kv_latency folded(void)
{
    kv_latency l = KV_LATENCY_INIT;

    kvi_histogram_add_to(&h, &l);
    return l;
}

/* Returns the lower bound of a bucket, as kv.h describes it. */
static uint64_t bound(unsigned i)
{
    return i < 8 ? i * UINT64_C(16) : (uint64_t)(8 + i % 8) << (i / 8 + 3);
}

Test(base_histogram, buckets_are_as_the_header_says)
{
    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; i++) {
        cr_assert_eq(kvi_histogram_bound(i), bound(i));
        cr_assert_eq(kvi_histogram_bucket(bound(i)), i);
        cr_assert_eq(kvi_histogram_bucket(bound(i + 1) - 1), i);
        if (i >= 8)
            cr_assert_leq((bound(i + 1) - bound(i)) * 8, bound(i));
    }
    cr_assert_leq(bound(1), 1000, "from 1 us or below");
    cr_assert_eq(bound(KV_LATENCY_BUCKETS - 1) / KVI_SECOND_NS, 257, "to 4 min 17 s");
    cr_assert_eq(kvi_histogram_bucket(UINT64_MAX), KV_LATENCY_BUCKETS - 1);
    cr_assert_eq(kvi_histogram_bucket(bound(KV_LATENCY_BUCKETS)), KV_LATENCY_BUCKETS - 1);
}

Test(base_histogram, adds_up)
{
    kv_latency l;

    h = (kvi_histogram){0};
    l = folded();
    cr_assert(l.count == 0 && l.sum_ns == 0 && l.max_ns == 0);
    kvi_histogram_add(&h, 0);
    kvi_histogram_add(&h, 5000);
    kvi_histogram_add(&h, 1000);
    l = folded();
    cr_assert(l.count == 3 && l.sum_ns == 6000 && l.max_ns == 5000);
    cr_assert_eq(l.buckets[0], 1);
    cr_assert_eq(l.buckets[kvi_histogram_bucket(1000)], 1);
    kvi_histogram_add_to(&h, &l);
    cr_assert(l.count == 6 && l.sum_ns == 12000 && l.max_ns == 5000);
}

Test(base_histogram, percentiles_of_nothing_and_of_one)
{
    kv_latency l = KV_LATENCY_INIT;

    cr_assert_eq(kv_latency_percentile(NULL, 50), 0);
    cr_assert_eq(kv_latency_percentile(&l, 50), 0);
    h = (kvi_histogram){0};
    kvi_histogram_add(&h, 1000);
    l = folded();
    cr_assert_eq(kv_latency_percentile(&l, 100), 1000);
    cr_assert_eq(kv_latency_percentile(&l, 1e9), 1000);
    cr_assert_eq(kv_latency_percentile(&l, 0), kvi_histogram_bound(kvi_histogram_bucket(1000)));
    cr_assert_eq(kv_latency_percentile(&l, -5), kv_latency_percentile(&l, 0));
    cr_assert_eq(kv_latency_percentile(&l, (double)NAN), kv_latency_percentile(&l, 0));
    for (double p = 0.5; p < 100; p += 0.5)
        cr_assert(kv_latency_percentile(&l, p) >= kv_latency_percentile(&l, p - 0.5) &&
                  kv_latency_percentile(&l, p) <= 1000);
}

/* Adds each value from 1 us to 1 ms once, so the correct percentiles are known. */
Test(base_histogram, percentiles_are_off_by_less_than_an_eighth)
{
    kv_latency l;

    h = (kvi_histogram){0};
    for (uint64_t us = 1; us <= 1000; us++)
        kvi_histogram_add(&h, us * 1000);
    l = folded();
    for (double p = 1; p <= 100; p += 0.1) {
        double is = (double)kv_latency_percentile(&l, p), should = p * 10000;

        cr_assert(is >= should * 0.875 && is <= should * 1.125, "%g: %g, not %g", p, is, should);
    }
    cr_assert_eq(kv_latency_percentile(&l, 100), 1000000);
}

Test(base_histogram, the_longest_is_exact)
{
    kv_latency l;

    h = (kvi_histogram){0};
    kvi_histogram_add(&h, KVI_HOUR_NS); /* above the last bound */
    l = folded();
    cr_assert_eq(l.buckets[KV_LATENCY_BUCKETS - 1], 1);
    cr_assert_eq(kv_latency_percentile(&l, 100), KVI_HOUR_NS);
    cr_assert_leq(kv_latency_percentile(&l, 99.9), KVI_HOUR_NS);
}
