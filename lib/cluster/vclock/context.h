/*
 * Causal contexts in the form that clients hold. A context is an opaque byte string that contains
 * the version vector a get has seen. It is bound to the space, the key and the cluster. A damaged
 * or misplaced context is rejected, because a put with it could replace values that the client has
 * never seen.
 *
 *     context = version u8, version vector (object_format.h), two hashes u64 little-endian
 *
 * Each hash is the XXH3-64 of all bytes before it. The seed of each hash is the XXH3-64 of the
 * physical key, computed with one half of the cluster's secret as its seed. That protects against
 * accidents and against clients that do not know the secret, but it is not a cryptographic MAC. The
 * context of a last-write-wins object contains the object's only dot.
 *
 * The functions do no I/O, but may allocate memory. The coordinator uses them.
 */
#ifndef KVI_VCLOCK_CONTEXT_H
#define KVI_VCLOCK_CONTEXT_H

#include "cluster/vclock/version_vector.h"
#include "system/base/bytes.h"

#define KVI_CONTEXT_VERSION 1u
#define KVI_CONTEXT_MAC_LEN 16u

/* Maximum length of a causal context with this many actors, and of any causal context. */
#define KVI_CONTEXT_LEN_OF(actors) \
    (1u + KVI_VARINT32_MAX + (size_t)(actors) * (8u + 2 * KVI_VARINT64_MAX) + KVI_CONTEXT_MAC_LEN)
#define KVI_CONTEXT_LEN_MAX KVI_CONTEXT_LEN_OF(KVI_VV_ACTORS_MAX)

/** Appends to out a causal context that holds the version vector `seen`, and is valid only for this
 *  physical key. KV_ENOMEM: out is unchanged. */
int kvi_context_seal(const kvi_vv *seen, const uint64_t secret[2], kvi_slice key, kvi_buf *out)
    KVI_NODISCARD;

/** Verifies context and decodes it to seen. KV_EINVAL: it is damaged, or belongs to another key or
 *  cluster; the error detail says so. KV_ENOMEM. On failure seen is unchanged. */
int kvi_context_open(kvi_slice context, const uint64_t secret[2], kvi_slice key, kvi_vv *seen)
    KVI_NODISCARD;

#endif
