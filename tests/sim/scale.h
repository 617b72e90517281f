/*
 * Scales the amount of work of long tests. A build with a sanitizer does a fifth of it, because the
 * sanitizer makes every step several times slower.
 */
#ifndef KVT_SIM_SCALE_H
#define KVT_SIM_SCALE_H

#include <time.h>

#include "support/rng.h"

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define KVT_SANITIZED 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define KVT_SANITIZED 1
#endif
#endif

#ifdef KVT_SANITIZED
#define KVT_SCALED(n) ((n) / 5)
#define KVT_STRIDE    5u
#else
#define KVT_SCALED(n) (n)
#define KVT_STRIDE    1u /* a test that damages one byte after another takes one in KVT_STRIDE */
#endif

/** Returns the number of seeds that a check runs. The environment variable SEEDS is the number for
 *  the cluster swarm (swarm/swarm_test.c). Other checks run SEEDS / worth seeds, but at least one.
 *  worth: the number of swarm seeds that take as long as one seed of this check. If SEEDS is not
 *  set or 0, returns fallback. */
static inline uint64_t kvt_seeds(uint64_t worth, uint64_t fallback)
{
    uint64_t all = kvt_env_u64("SEEDS", 0), seeds = all / worth;

    if (all == 0)
        return fallback;
    return seeds == 0 ? 1 : seeds;
}

/** Calls run with kvt_seeds(worth, fallback) consecutive seeds. The first is the environment
 *  variable SEED, or 1. */
static inline void kvt_each_seed(uint64_t worth, uint64_t fallback, void (*run)(uint64_t seed))
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(worth, fallback);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(seed);
}

/** Returns the time of the machine's monotonic clock, not the simulated one, in seconds. */
static inline double kvt_seconds(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

#endif
