/*
 * Seeded random numbers: the generator for the whole simulator, and an implementation of the
 * randomness interface (os/rand.h) on top of it.
 *
 * The generator is xoshiro256** (Blackman, Vigna, "Scrambled linear pseudorandom number
 * generators", 2021). Its state is initialized by SplitMix64.
 *
 * 1. The same seed gives the same numbers and the same bytes on every machine.
 * 2. A probability of 0 consumes no random number, so a disabled fault does not change the sequence
 *    for the enabled ones.
 *
 * One thread.
 */
#ifndef KVI_SIM_RAND_H
#define KVI_SIM_RAND_H

#include "system/os/rand.h"

/** Probabilities are in parts per million. */
#define KVI_SIM_ALWAYS_PPM 1000000u

typedef struct kvi_sim_rng {
    uint64_t s[4];
} kvi_sim_rng;

void kvi_sim_rng_init(kvi_sim_rng *r, uint64_t seed);
uint64_t kvi_sim_rng_next(kvi_sim_rng *r);

/** Returns a uniform number in [0, n), without bias. n > 0. */
uint64_t kvi_sim_rng_below(kvi_sim_rng *r, uint64_t n);

/** Returns true with this probability. KVI_SIM_ALWAYS_PPM and above: always. */
bool kvi_sim_rng_chance(kvi_sim_rng *r, uint32_t ppm);

/** The simulator's source of random bytes. If `fail` is not KV_OK, reading random bytes fails with
 *  that error. */
typedef struct kvi_sim_rand {
    kvi_os_rand base;
    kvi_sim_rng rng;
    int fail;
} kvi_sim_rand;

void kvi_sim_rand_init(kvi_sim_rand *r, uint64_t seed);

#endif
