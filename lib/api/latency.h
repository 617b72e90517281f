/*
 * Records the latencies and failures of requests, for kv_stats().
 *
 *     kvi_api_shard *shard = kvi_api_own_shard(&s->counters);
 *     uint64_t begin = kvi_api_latency_begin(s, shard, KVI_API_TIME_GET);
 *     … the request …
 *     kvi_api_latency_end(s, KVI_API_TIME_GET, begin, err);
 *
 * 1. Reading the clock twice costs a noticeable part of a fast request. So of the fast requests,
 *    only one in KV_LATENCY_SAMPLE is timed. These are the gets of a standalone store, and also its
 *    puts and deletes unless its durability is KV_DISK. The sample is chosen by the number of
 *    requests that the thread's shard has counted, and is spread so that it does not coincide with
 *    a periodic pattern of the caller. The first request is always timed.
 * 2. Only successful requests are timed, including gets that find no value, or that find siblings.
 *    Failed ones are counted by error code. Requests with invalid arguments are neither timed nor
 *    counted.
 * 3. Histograms are sharded like counters (counters.h), but over fewer shards, because a timed
 *    request takes far longer than the transfer of a cache line from another core.
 *
 * Any thread.
 */
#ifndef KVI_API_LATENCY_H
#define KVI_API_LATENCY_H

#include "api/store.h"

#define KVI_API_UNTIMED UINT64_MAX

/** Returns the number of requests of one kind that a shard has counted. */
static inline uint64_t kvi_api_shard_requests(const kvi_api_shard *shard,
                                              enum kvi_api_latency_kind what)
{
    const _Atomic uint64_t *v = shard->value;

    if (what == KVI_API_TIME_PUT)
        return atomic_load_explicit(&v[KVI_API_PUTS], memory_order_relaxed);
    if (what == KVI_API_TIME_DELETE)
        return atomic_load_explicit(&v[KVI_API_DELETES], memory_order_relaxed);
    return atomic_load_explicit(&v[KVI_API_GETS_FOUND], memory_order_relaxed) +
           atomic_load_explicit(&v[KVI_API_GETS_MISSED], memory_order_relaxed);
}

/** Returns whether the nth request is timed: one in KV_LATENCY_SAMPLE is. Multiples of the golden
 *  ratio are evenly distributed (Fibonacci hashing) and coincide with no periodic pattern. */
static inline bool kvi_api_latency_is_sample(uint64_t nth)
{
    return nth * UINT64_C(0x9e3779b97f4a7c15) < UINT64_MAX / KV_LATENCY_SAMPLE;
}

/** Returns the start time of the request, or KVI_API_UNTIMED. shard holds the calling thread's
 *  counters. */
static inline uint64_t kvi_api_latency_begin(const kvi_api_store *s, const kvi_api_shard *shard,
                                             enum kvi_api_latency_kind what)
{
    if ((s->sampled & 1u << what) &&
        KVI_LIKELY(!kvi_api_latency_is_sample(kvi_api_shard_requests(shard, what))))
        return KVI_API_UNTIMED;
    return kvi_os_mono_ns(s->env.clock);
}

/** Counts a failure, or records the latency of a timed success. */
void kvi_api_latency_record(kvi_api_store *s, enum kvi_api_latency_kind what, uint64_t begin,
                            int err);

/** Ends the timing of a request that is about to return err. */
static inline void kvi_api_latency_end(kvi_api_store *s, enum kvi_api_latency_kind what,
                                       uint64_t begin, int err)
{
    if (begin != KVI_API_UNTIMED || (err != KV_OK && err != KV_ENOTFOUND))
        kvi_api_latency_record(s, what, begin, err);
}

/** Adds the histograms of all shards for one kind of request to *out. */
void kvi_api_latency_sum(const kvi_api_store *s, enum kvi_api_latency_kind what, kv_latency *out);

/** Maps kv_request.call to the kind that is timed. Additions and touches are timed as puts. */
static inline enum kvi_api_latency_kind kvi_api_latency_kind_of(uint8_t call)
{
    return call == KV_REQUEST_GET      ? KVI_API_TIME_GET
           : call == KV_REQUEST_DELETE ? KVI_API_TIME_DELETE
                                       : KVI_API_TIME_PUT;
}

/** Returns a bit for each kind of call whose latency is measured only for a sample of the calls. */
static inline unsigned kvi_api_latency_sampled_kinds(const kvi_api_store *s)
{
    if (s->traits.in_cluster)
        return 0;
    if (s->durability == KV_DISK)
        return 1u << KVI_API_TIME_GET;
    return 1u << KVI_API_TIME_GET | 1u << KVI_API_TIME_PUT | 1u << KVI_API_TIME_DELETE;
}

#endif
