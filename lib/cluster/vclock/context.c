/*
 * Causal contexts; see the header for the contract.
 */
#include "cluster/vclock/context.h"

#include "cluster/vclock/version_vector_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

static inline void seal_of(kvi_slice body, const uint64_t secret[2], kvi_slice key,
                           uint8_t out[KVI_CONTEXT_MAC_LEN])
{
    kvi_put_u64(out, kvi_hash64(body.data, body.len, kvi_hash64(key.data, key.len, secret[0])));
    kvi_put_u64(out + 8, kvi_hash64(body.data, body.len, kvi_hash64(key.data, key.len, secret[1])));
}

KVI_FLATTEN int kvi_context_seal(const kvi_vv *seen, const uint64_t secret[2], kvi_slice key,
                                 kvi_buf *out)
{
    size_t most = KVI_CONTEXT_LEN_OF(seen->count), body_len;
    int err = kvi_buf_reserve(out, most);
    uint8_t *body, *end;

    if (err)
        return err;
    body = out->data + out->len;
    *body = KVI_CONTEXT_VERSION;
    end = kvi_vv_put(body + 1, seen);
    body_len = (size_t)(end - body);
    KVI_ASSERT(body_len + KVI_CONTEXT_MAC_LEN <= most && most <= KVI_CONTEXT_LEN_MAX);
    seal_of(kvi_slice_of(body, body_len), secret, key, end);
    out->len += body_len + KVI_CONTEXT_MAC_LEN;
    return KV_OK;
}

/* Compares two MACs in constant time. */
static bool same_seal(const uint8_t *a, const uint8_t *b)
{
    unsigned diff = 0;

    for (size_t i = 0; i < KVI_CONTEXT_MAC_LEN; i++)
        diff |= (unsigned)(a[i] ^ b[i]);
    return diff == 0;
}

static int decode_whole(kvi_slice body, kvi_vv *clock)
{
    int err = kvi_vv_decode(clock, &body);

    if (err == KV_ECORRUPT || (!err && body.len > 0))
        err = kvi_error_set(
            KV_EINVAL, "kv_op.context is malformed, although its authentication code is correct");
    return err;
}

int kvi_context_open(kvi_slice context, const uint64_t secret[2], kvi_slice key, kvi_vv *seen)
{
    const uint8_t *bytes = kvi_slice_bytes(context);
    uint8_t wanted[KVI_CONTEXT_MAC_LEN];
    kvi_vv clock;
    size_t body_len;
    int err;

    if (context.len < 2 + KVI_CONTEXT_MAC_LEN || context.len > KVI_CONTEXT_LEN_MAX)
        return kvi_error_set(KV_EINVAL, "kv_op.context has %zu bytes, so libkv has not made it",
                             context.len);
    if (bytes[0] != KVI_CONTEXT_VERSION)
        return kvi_error_set(KV_EINVAL, "kv_op.context has version %u, but this libkv supports %u",
                             bytes[0], KVI_CONTEXT_VERSION);
    body_len = context.len - KVI_CONTEXT_MAC_LEN;
    seal_of(kvi_slice_of(bytes, body_len), secret, key, wanted);
    if (!same_seal(wanted, bytes + body_len))
        return kvi_error_set(KV_EINVAL,
                             "kv_op.context is damaged, or belongs to another key or cluster");
    kvi_vv_init(&clock, seen->mem);
    err = decode_whole(kvi_slice_of(bytes + 1, body_len - 1), &clock);
    if (err) {
        kvi_vv_deinit(&clock);
        return err;
    }
    kvi_vv_deinit(seen);
    *seen = clock;
    return KV_OK;
}
