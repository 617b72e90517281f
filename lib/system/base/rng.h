/*
 * Pseudorandom numbers for code that must be reproducible: SplitMix64 (Steele, Lea, Flood, "Fast
 * splittable pseudorandom number generators", 2014), with one word of state.
 *
 * 1. The same seed gives the same numbers on every machine.
 * 2. A probability of 0 or 1 draws no number, so that disabling one feature does not change the
 *    numbers that other features get.
 *
 * Not for secrets: one output reveals all later ones. One thread at a time.
 */
#ifndef KVI_BASE_RNG_H
#define KVI_BASE_RNG_H

#include "system/base/check.h"
#include "system/base/hash.h"

typedef struct kvi_rng {
    uint64_t state;
} kvi_rng;

static inline void kvi_rng_init(kvi_rng *r, uint64_t seed)
{
    r->state = seed;
}

static inline uint64_t kvi_rng_next(kvi_rng *r)
{
    r->state += UINT64_C(0x9e3779b97f4a7c15);
    return kvi_mix64(r->state);
}

/** Returns a uniform number in [0, n), without bias; n > 0. Rejects values below 2^64 mod n and
 *  draws again. The chance of a rejection is less than one half. */
static inline uint64_t kvi_rng_below(kvi_rng *r, uint64_t n)
{
    uint64_t uneven, x;

    KVI_ASSERT(n > 0);
    uneven = (UINT64_MAX - n + 1) % n;
    do
        x = kvi_rng_next(r);
    while (x < uneven);
    return x % n;
}

#endif
