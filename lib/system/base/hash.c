/*
 * Only this file and hash_parts.c include xxHash.
 */
#include "system/base/hash.h"

#include <xxhash.h>

/* Selects the widest vector instructions of the processor at run time. A checksum then takes a
 * third of the time and has the same value. The header exists only if xxHash was built with
 * dispatching. */
#ifdef __x86_64__
#if __has_include(<xxh_x86dispatch.h>)
#define XXH_DISPATCH_DISABLE_REPLACE
#include <xxh_x86dispatch.h>
/* Debian has these functions only in the shared xxHash library. In a static program they are
 * NULL. */
#pragma weak XXH3_64bits_withSeed_dispatch
#pragma weak XXH3_128bits_withSeed_dispatch
#define FASTEST(function) (function##_dispatch ? function##_dispatch : (function))
#endif
#endif
#ifndef FASTEST
#define FASTEST(function) (function)
#endif

KVI_NOINLINE void kvi_hash_clear_vectors(void)
{
#ifdef XXH_DISPATCH_DISABLE_REPLACE
    if (__builtin_cpu_supports("avx"))
        __asm__ volatile("vzeroupper");
#endif
}

KVI_NOINLINE static uint64_t long_hash64(const void *data, size_t len, uint64_t seed)
{
    uint64_t hash = FASTEST(XXH3_64bits_withSeed)(data, len, seed);

    kvi_hash_clear_vectors();
    return hash;
}

KVI_NOINLINE static void long_hash128(const void *data, size_t len, uint64_t seed, uint64_t out[2])
{
    XXH128_hash_t hash = FASTEST(XXH3_128bits_withSeed)(data, len, seed);

    kvi_hash_clear_vectors();
    out[0] = hash.low64;
    out[1] = hash.high64;
}

/* XXH3 uses no vector instructions up to this length, and a call into the shared library takes as
 * long as hashing a key. So the rest of this file uses xxHash's inline functions. */
#define SHORT_MAX 240u
#define KEY_MAX   32u
#define XXH_INLINE_ALL
#include <xxhash.h> /* NOLINT(readability-duplicate-include) */

KVI_NOINLINE KVI_FLATTEN static uint64_t longer_than_key(const void *data, size_t len,
                                                         uint64_t seed)
{
    return len > SHORT_MAX ? long_hash64(data, len, seed) : XXH3_64bits_withSeed(data, len, seed);
}

KVI_FLATTEN uint64_t kvi_hash64(const void *data, size_t len, uint64_t seed)
{
    return len > KEY_MAX ? longer_than_key(data, len, seed) : XXH3_64bits_withSeed(data, len, seed);
}

KVI_FLATTEN void kvi_hash128(const void *data, size_t len, uint64_t seed, uint64_t out[2])
{
    XXH128_hash_t hash;

    if (len > SHORT_MAX) {
        long_hash128(data, len, seed, out);
        return;
    }
    hash = XXH3_128bits_withSeed(data, len, seed);
    out[0] = hash.low64;
    out[1] = hash.high64;
}
