/*
 * XXH3 in its streaming form; see the header for the contract.
 */
#include "system/base/hash_parts.h"

#include <xxhash.h>

#include "system/base/check.h"
#include "system/base/hash.h"

/* Selects vector instructions at run time, as hash.c does. This is skipped in the amalgamation.
 * There hash.c has switched to xxHash's inline functions, and that defines
 * XXH_STATIC_LINKING_ONLY. */
#if defined(__x86_64__) && defined(__has_include) && !defined(XXH_STATIC_LINKING_ONLY)
#if __has_include(<xxh_x86dispatch.h>)
#define XXH_DISPATCH_DISABLE_REPLACE
#include <xxh_x86dispatch.h>
#pragma weak XXH3_64bits_update_dispatch
#define UPDATE (XXH3_64bits_update_dispatch ? XXH3_64bits_update_dispatch : XXH3_64bits_update)
#endif
#endif
#ifndef UPDATE
#define UPDATE XXH3_64bits_update
#endif

/* XXH3_createState() would call malloc(), so the state is made here. It has 576 bytes in xxHash
 * 0.8. The shared library may be newer than its header, so far more bytes are reserved for the
 * state. */
#define STATE_BYTES 4096u

union kvi_hasher {
    alignas(64) unsigned char bytes[STATE_BYTES];
#ifdef XXH_STATIC_LINKING_ONLY
    XXH3_state_t known;
#endif
};

kvi_hasher *kvi_hasher_new(const kvi_mem *mem, uint64_t seed)
{
    void *state = kvi_mem_zalloc_aligned(mem, sizeof(kvi_hasher));
    bool failed = state && XXH3_64bits_reset_withSeed(state, seed) != XXH_OK;

    KVI_ASSERT(!failed);
    return state;
}

void kvi_hasher_add(kvi_hasher *h, const void *data, size_t len)
{
    bool failed = len > 0 && UPDATE((void *)h, data, len) != XXH_OK;

    kvi_hash_clear_vectors();
    KVI_ASSERT(!failed);
}

uint64_t kvi_hasher_sum(const kvi_hasher *h)
{
    return XXH3_64bits_digest((const void *)h);
}

uint64_t kvi_hash64_parts(const kvi_slice *parts, size_t count)
{
    kvi_hasher h;
    bool failed = XXH3_64bits_reset((void *)&h) != XXH_OK;

    KVI_ASSERT(!failed);
    for (size_t i = 0; i < count; i++)
        kvi_hasher_add(&h, parts[i].data, parts[i].len);
    return kvi_hasher_sum(&h);
}
