/*
 * Latency histograms; see the header for the contract.
 */
#include "system/base/histogram.h"

#include "system/base/check.h"

#define PARTS_LOG  3u /* each power of two is divided into 8 buckets */
#define PARTS      (1u << PARTS_LOG)
#define FIRST_LOG  7u /* values below 2^7 ns share PARTS buckets of equal width */
#define FIRST_BITS (FIRST_LOG - PARTS_LOG)
#define LAST_LOG   38u

static_assert((LAST_LOG - FIRST_LOG + 1) * PARTS == KV_LATENCY_BUCKETS, "as kv.h says");

/** Returns the binary logarithm, rounded down. ns is not 0. */
static unsigned log2_of(uint64_t ns)
{
    return 63 - kvi_leading_zeros(ns);
}

unsigned kvi_histogram_bucket(uint64_t ns)
{
    unsigned log;

    if (ns < UINT64_C(1) << FIRST_LOG)
        return (unsigned)(ns >> FIRST_BITS);
    log = log2_of(ns);
    if (log >= LAST_LOG)
        return KV_LATENCY_BUCKETS - 1;
    return (log - FIRST_LOG + 1) * PARTS + ((unsigned)(ns >> (log - PARTS_LOG)) & (PARTS - 1));
}

uint64_t kvi_histogram_bound(unsigned bucket)
{
    KVI_ASSERT(bucket <= KV_LATENCY_BUCKETS);
    if (bucket < PARTS)
        return (uint64_t)bucket << FIRST_BITS;
    return (uint64_t)(PARTS + bucket % PARTS) << (bucket / PARTS + FIRST_BITS - 1);
}

void kvi_histogram_add(kvi_histogram *h, uint64_t ns)
{
    uint64_t max = atomic_load_explicit(&h->max_ns, memory_order_relaxed);

    atomic_fetch_add_explicit(&h->buckets[kvi_histogram_bucket(ns)], 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&h->sum_ns, ns, memory_order_relaxed);
    while (ns > max && !atomic_compare_exchange_weak_explicit(
                           &h->max_ns, &max, ns, memory_order_relaxed, memory_order_relaxed))
        ;
}

void kvi_histogram_add_to(const kvi_histogram *h, kv_latency *out)
{
    uint64_t max = atomic_load_explicit(&h->max_ns, memory_order_relaxed), count = 0;

    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; i++) {
        uint64_t n = atomic_load_explicit(&h->buckets[i], memory_order_relaxed);

        if (n == 0)
            continue;
        out->buckets[i] += n;
        count += n;
    }
    out->count += count;
    out->sum_ns += atomic_load_explicit(&h->sum_ns, memory_order_relaxed);
    out->max_ns = kvi_max_u64(out->max_ns, max);
}

/** Interpolates the value with the given rank inside a bucket. `before` samples are in lower
 *  buckets. */
static uint64_t within(const kv_latency *l, unsigned bucket, double rank, uint64_t before)
{
    uint64_t low = kvi_histogram_bound(bucket), high = kvi_histogram_bound(bucket + 1);
    double part = (rank - (double)before) / (double)l->buckets[bucket];
    uint64_t ns;

    if (bucket == KV_LATENCY_BUCKETS - 1 || high > l->max_ns)
        high = kvi_max_u64(l->max_ns, low);
    ns = low + (uint64_t)((double)(high - low) * (part < 0 ? 0 : part));
    return kvi_min_u64(ns, high);
}

uint64_t kvi_histogram_percentile(const kv_latency *l, double percent)
{
    uint64_t total = 0, before = 0;
    double rank;

    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; i++)
        total += l->buckets[i];
    if (total == 0)
        return 0;
    if (percent >= 100)
        return l->max_ns;
    rank = percent > 0 ? percent / 100 * (double)total : 0; /* also 0 if percent is NaN */
    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; i++) {
        if (l->buckets[i] > 0 && (double)(before + l->buckets[i]) >= rank)
            return within(l, i, rank, before);
        before += l->buckets[i];
    }
    return l->max_ns; /* reached only because of rounding */
}
