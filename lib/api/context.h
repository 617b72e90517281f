/*
 * Causal contexts of standalone stores: the version of a key that a call saw, as opaque bytes that
 * the application may keep and pass to a later write (kv_op.context).
 *
 * 1. A version is the sequence number of the write that stored the value, and a digest of the
 *    value. The digest is needed because a power failure can lose a write, and a later write then
 *    reuses its sequence number. If the key has no value, both are 0, whether it was deleted,
 *    expired or never written, because the traces of deletes and expiries are eventually removed.
 * 2. A context is bound to the store, the keyspace and the key by a hash seeded with the store's
 *    secret. An invented or damaged context, or that of another key, is refused with KV_EINVAL.
 * 3. In every layout, a call that fails without a version leaves the *failed context* in its
 *    result, which every write refuses. An empty context would let the next write replace any
 *    version, such as a lock that another client holds.
 * 4. In a KV_SERIALIZABLE cluster, a version is the position of the write in the commit log. No
 *    power failure lets a position be reused, so there is no digest. All members have the same
 *    seed.
 *
 * Any thread.
 */
#ifndef KVI_API_CONTEXT_H
#define KVI_API_CONTEXT_H

#include "api/store.h"
#include "system/base/hash.h"

#define KVI_API_CONTEXT_LEN 29u

/** Returns the invalid context that a failed call leaves in its result. Every write refuses this
 *  context. It has static storage. It is shorter than any real context. */
static inline kvi_slice kvi_api_failed_context(void)
{
    return kvi_slice_of("failed", 6);
}

typedef struct kvi_api_version {
    uint64_t seq, digest;
} kvi_api_version;

/** Returns the version that a write with sequence number seq has given to a physical key. */
static inline kvi_api_version kvi_api_version_of(const kvi_api_store *s, kvi_slice key,
                                                 uint64_t seq, kvi_slice value, int64_t expires_ms)
{
    if (KVI_UNLIKELY(s->traits.stores_versions))
        return (kvi_api_version){seq, 0};
    return (kvi_api_version){seq, kvi_api_digests_get(&s->digests, key, seq, value, expires_ms)};
}

static inline bool kvi_api_version_eq(kvi_api_version a, kvi_api_version b)
{
    return a.seq == b.seq && a.digest == b.digest;
}

/** Encodes a version of the physical key as the opaque context that the application gets, into
 *  out. */
void kvi_api_context_seal(const kv *db, kvi_slice key, kvi_api_version version,
                          uint8_t out[KVI_API_CONTEXT_LEN]);

/** Reads the version from context. KV_EINVAL if it is not a context of this physical key. */
int kvi_api_context_open(const kv *db, kvi_slice key, kvi_slice context, kvi_api_version *version)
    KVI_NODISCARD;

#endif
