/*
 * The digests of values; see the header for the contract.
 */
#include "api/digests.h"

#include "system/base/error.h"

#define BUDGET_PER_SLOT (32u << 10)
#define SLOTS_MAX       4095u

int kvi_api_digests_init(kvi_api_digests *d, const kvi_mem *mem, size_t memory)
{
    /* The number of slots is odd, so that all slots are used even if only every second or fourth
     * write has a large value. */
    size_t count = kvi_min_size(memory / BUDGET_PER_SLOT, SLOTS_MAX) | 1;
    struct kvi_api_digest_slot *slots = kvi_mem_zalloc(mem, count, sizeof *slots);

    if (!slots)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for the digests of values",
                             count * sizeof *slots);
    *d = (kvi_api_digests){slots, count};
    return KV_OK;
}

void kvi_api_digests_deinit(kvi_api_digests *d, const kvi_mem *mem)
{
    kvi_mem_free(mem, d->slots);
}

KVI_NOINLINE static uint64_t get_cached(struct kvi_api_digest_slot *slot, kvi_slice key,
                                        kvi_slice value, uint64_t seed)
{
    uint64_t name = kvi_hash64(key.data, key.len, seed + value.len);
    uint64_t digest = atomic_load_explicit(&slot->digest, memory_order_relaxed);

    if ((atomic_load_explicit(&slot->check, memory_order_relaxed) ^ digest) == name)
        return digest;
    digest = kvi_hash64(value.data, value.len, seed);
    atomic_store_explicit(&slot->digest, digest, memory_order_relaxed);
    atomic_store_explicit(&slot->check, digest ^ name, memory_order_relaxed);
    return digest;
}

uint64_t kvi_api_digests_get(const kvi_api_digests *d, kvi_slice key, uint64_t seq, kvi_slice value,
                             int64_t expires_ms)
{
    uint64_t seed = kvi_mix64((uint64_t)expires_ms ^ seq);

    if (KVI_LIKELY(value.len < KVI_API_DIGESTS_LEN_MIN))
        return kvi_hash64(value.data, value.len, seed);
    return get_cached(&d->slots[seq % d->count], key, value, seed);
}
