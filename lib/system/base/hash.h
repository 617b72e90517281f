/*
 * Hash functions: XXH3 (xxHash) with a seed. Pure.
 *
 * kvi_hash64() is used for checksums, keys, Bloom filters and derived seeds. kvi_mix64() mixes the
 * bits of an integer (the finalizer of SplitMix64: Steele, Lea, Flood, "Fast splittable
 * pseudorandom number generators", 2014).
 */
#ifndef KVI_BASE_HASH_H
#define KVI_BASE_HASH_H

#include "system/base/slice.h"

uint64_t kvi_hash64(const void *data, size_t len, uint64_t seed);

/** Computes the 128-bit XXH3 of data. out[0] is the low half. */
void kvi_hash128(const void *data, size_t len, uint64_t seed, uint64_t out[2]);

/** Must follow each call of a dispatching function of xxHash. Such a function selects vector
 *  instructions at run time. In Debian's build, these functions return without VZEROUPPER. Intel's
 *  processors then charge the thread an SSE/AVX transition penalty again and again, also in the
 *  code of the host application. */
void kvi_hash_clear_vectors(void);

static inline uint64_t kvi_mix64(uint64_t x)
{
    x ^= x >> 30;
    x *= UINT64_C(0xbf58476d1ce4e5b9);
    x ^= x >> 27;
    x *= UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

#endif
