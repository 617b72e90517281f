/*
 * Latency histograms, the source of kv_latency.
 *
 * 1. Buckets are log-linear, with the bounds that kv.h documents for kv_latency. The bounds are
 *    always the same, so histograms of different threads, stores or nodes can be added.
 * 2. Adding a sample takes no lock, implies no memory ordering, and loses nothing. A concurrent
 *    reader may see a sample partially recorded.
 * 3. An all-zero histogram is empty.
 *
 * Any thread. The functions read no clock; the caller measures the time.
 */
#ifndef KVI_BASE_HISTOGRAM_H
#define KVI_BASE_HISTOGRAM_H

#include <stdatomic.h>

#include "system/base/base.h"

typedef struct kvi_histogram {
    _Atomic uint64_t sum_ns, max_ns;
    _Atomic uint64_t buckets[KV_LATENCY_BUCKETS];
} kvi_histogram;

/** Returns the index of the bucket that counts ns. */
unsigned kvi_histogram_bucket(uint64_t ns);

/** Returns the lower bound of a bucket. bucket may also be KV_LATENCY_BUCKETS, for the upper bound
 *  of the last one. */
uint64_t kvi_histogram_bound(unsigned bucket);

void kvi_histogram_add(kvi_histogram *h, uint64_t ns);

/** Adds all samples of h to out. */
void kvi_histogram_add_to(const kvi_histogram *h, kv_latency *out);

/** Implements kv_latency_percentile(). latency is not NULL. */
uint64_t kvi_histogram_percentile(const kv_latency *latency, double percent);

#endif
