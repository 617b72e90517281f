/*
 * Counters that are cheap enough for every call.
 *
 * 1. Each counter is split over KVI_API_SHARDS shards in separate cache lines, so that threads
 *    rarely write to the same line. A thread finds its shard by hashing its id. Reading a
 *    counter sums the shards and stops no thread.
 * 2. Counting is relaxed: it orders no other memory access.
 *
 * Any thread.
 */
#ifndef KVI_API_COUNTERS_H
#define KVI_API_COUNTERS_H

#include <stdatomic.h>

#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/thread_id.h"

#define KVI_API_SHARDS 16u

/** The counters of successful requests come first, so that they share a cache line. */
enum kvi_api_counter {
    KVI_API_GETS_FOUND,
    KVI_API_GETS_MISSED, /* the key had no value */
    KVI_API_PUTS,
    KVI_API_DELETES,
    KVI_API_BATCHES,
    KVI_API_USER_BYTES,
    KVI_API_STALLS,
    KVI_API_STALL_NS,
    KVI_API_UNAVAILABLE, /* from here to SIBLINGS_REFUSED: failed requests, by error code */
    KVI_API_UNCERTAIN,
    KVI_API_BUSY,
    KVI_API_CANCELED,
    KVI_API_CONFLICT,
    KVI_API_STORAGE_FAILED,
    KVI_API_SIBLINGS_FOUND,
    KVI_API_SIBLINGS_REFUSED,
    KVI_API_COUNTERS
};

typedef struct kvi_api_shard {
    alignas(KVI_CACHE_LINE) _Atomic uint64_t value[KVI_API_COUNTERS];
} kvi_api_shard;

typedef struct kvi_api_counters {
    kvi_api_shard shards[KVI_API_SHARDS];
} kvi_api_counters;

/** Returns this thread's shard. */
static inline kvi_api_shard *kvi_api_own_shard(kvi_api_counters *c)
{
    return &c->shards[kvi_mix64(kvi_thread_id()) % KVI_API_SHARDS];
}

static inline void kvi_api_count(kvi_api_counters *c, enum kvi_api_counter what, uint64_t n)
{
    atomic_fetch_add_explicit(&kvi_api_own_shard(c)->value[what], n, memory_order_relaxed);
}

/** Counts a finished get in this thread's shard if it succeeded. */
static inline void kvi_api_count_get(kvi_api_shard *shard, int err)
{
    if (err == KV_OK)
        atomic_fetch_add_explicit(&shard->value[KVI_API_GETS_FOUND], 1, memory_order_relaxed);
    else if (err == KV_ENOTFOUND)
        atomic_fetch_add_explicit(&shard->value[KVI_API_GETS_MISSED], 1, memory_order_relaxed);
}

static inline uint64_t kvi_api_counted(kvi_api_counters *c, enum kvi_api_counter what)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < KVI_API_SHARDS; i++)
        sum += atomic_load_explicit(&c->shards[i].value[what], memory_order_relaxed);
    return sum;
}

#endif
