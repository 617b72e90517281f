/*
 * The digests of values, for the contexts of a standalone store (context.h). Hashing a large value
 * takes longer than the rest of a cached get, so the store remembers the digests of such values.
 *
 * 1. While a store is open, a key and a sequence number name one value. The cache is discarded when
 *    the store closes, because a later open may reuse the sequence numbers of lost writes.
 * 2. The cache is direct-mapped, and has no lock. A slot has the digest, and the digest XORed with
 *    a hash of the key and the sequence number. So a slot that two threads have written at once
 *    matches no lookup.
 * 3. The cache takes 1/2048 of the size of the memory budget, but at most 64 KiB.
 *
 * Any thread.
 */
#ifndef KVI_API_DIGESTS_H
#define KVI_API_DIGESTS_H

#include <stdatomic.h>

#include "system/base/hash.h"
#include "system/base/mem.h"

/** The hashes of values shorter than this are not cached, so that they do not evict those of long
 *  values. */
#define KVI_API_DIGESTS_LEN_MIN (8u << 10)

typedef struct kvi_api_digests {
    struct kvi_api_digest_slot {
        _Atomic uint64_t digest, check;
    } * slots;
    size_t count;
} kvi_api_digests;

/** Allocates the cache for a store whose budget is `memory` bytes. Fails with KV_ENOMEM. */
int kvi_api_digests_init(kvi_api_digests *d, const kvi_mem *mem, size_t memory) KVI_NODISCARD;
/** Frees the cache. d may also be a zeroed struct. */
void kvi_api_digests_deinit(kvi_api_digests *d, const kvi_mem *mem);

/** Returns the digest of the value that was written to a physical key at sequence seq. That write
 *  must be published. */
uint64_t kvi_api_digests_get(const kvi_api_digests *d, kvi_slice key, uint64_t seq, kvi_slice value,
                             int64_t expires_ms);

#endif
