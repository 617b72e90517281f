/*
 * Random numbers for tests: xoshiro256**, seeded through splitmix64.
 *
 * 1. The same seed gives the same numbers on every machine.
 * 2. The caller owns the state. Threads that share one need a lock of their own.
 *
 * It also reads the numbers that a run takes from the environment: SEED (which seed) and SEEDS (how
 * many).
 */
#ifndef KVT_SUPPORT_RNG_H
#define KVT_SUPPORT_RNG_H

#include <stdint.h>
#include <stdlib.h>

typedef struct kvt_rng {
    uint64_t s[4];
} kvt_rng;

static inline void kvt_rng_init(kvt_rng *r, uint64_t seed)
{
    for (int i = 0; i < 4; i++) {
        uint64_t z = (seed += UINT64_C(0x9e3779b97f4a7c15));
        z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
        z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
        r->s[i] = z ^ (z >> 31);
    }
}

/* Unit tests are not optimized, and a sanitizer checks each access to the state. So this function
 * calls no other, and reads and writes each word once. */
static inline uint64_t kvt_rng_next(kvt_rng *r)
{
    uint64_t a = r->s[0], b = r->s[1], c = r->s[2] ^ a, d = r->s[3] ^ b, five = b * 5;

    r->s[0] = a ^ d;
    r->s[1] = b ^ c;
    r->s[2] = c ^ (b << 17);
    r->s[3] = d << 45 | d >> 19;
    return (five << 7 | five >> 57) * 9;
}

/* Returns a uniform number in [0, n); n > 0. Draws again in the uneven tail, so that there is no
 * bias. */
static inline uint64_t kvt_rng_below(kvt_rng *r, uint64_t n)
{
    uint64_t uneven = (UINT64_MAX - n + 1) % n;
    uint64_t x;
    do
        x = kvt_rng_next(r);
    while (x < uneven);
    return x % n;
}

/* Returns the number in the environment variable (decimal, or 0x…), or fallback if it is unset or
 * malformed. */
static inline uint64_t kvt_env_u64(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    char *end = NULL;
    if (!text || !*text)
        return fallback;
    unsigned long long value = strtoull(text, &end, 0);
    return *end == '\0' ? (uint64_t)value : fallback;
}

#endif
