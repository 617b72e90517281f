/*
 * Physical keys; see the header for the contract.
 */
#include "cluster/replica/stored/key.h"

#include "cluster/ring/ring.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

static_assert(KVI_RING_SPACE_DEFAULT == KVI_KEYSPACE_DEFAULT &&
                  KVI_RING_SPACE_NAMED == KVI_KEYSPACE_PLACED_NAMED,
              "a space of the ring is the keyspace of that number");

#define SPACE_LEN 4u
#define U64_LEN   8u

static uint8_t *put_be32(uint8_t *p, uint32_t v)
{
    for (unsigned i = 0; i < SPACE_LEN; i++)
        p[i] = (uint8_t)(v >> (8 * (SPACE_LEN - 1 - i)));
    return p + SPACE_LEN;
}

static uint32_t get_be32(const uint8_t *p)
{
    uint32_t v = 0;

    for (unsigned i = 0; i < SPACE_LEN; i++)
        v = v << 8 | p[i];
    return v;
}

static int append(kvi_buf *out, const uint8_t *head, size_t len, kvi_slice key)
{
    int err = KV_ENOMEM;

    if (key.len <= SIZE_MAX - len)
        err = kvi_buf_reserve(out, len + key.len);
    if (err)
        return err;
    memcpy(out->data + out->len, head, len);
    if (key.len > 0)
        memcpy(out->data + out->len + len, key.data, key.len);
    out->len += len + key.len;
    return KV_OK;
}

static inline uint8_t *put_head(uint8_t *p, uint32_t space, uint64_t token)
{
    KVI_ASSERT(kvi_key_holds_data(space));
    p += kvi_keyspace_put_prefix(p, space);
    kvi_put_be64(p, token);
    return p + U64_LEN;
}

static inline size_t head_len(uint32_t space)
{
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];

    return kvi_keyspace_put_prefix(prefix, space) + U64_LEN;
}

KVI_FLATTEN kvi_slice kvi_key_data_before(uint8_t *key, size_t key_len, uint32_t space,
                                          uint64_t token)
{
    uint8_t *begin = key - head_len(space);

    return kvi_slice_of(begin, (size_t)(put_head(begin, space, token) - begin) + key_len);
}

KVI_FLATTEN int kvi_key_data(kvi_buf *out, uint32_t space, uint64_t token, kvi_slice key)
{
    size_t len = head_len(space) + key.len;
    int err = len > key.len ? kvi_buf_reserve(out, len) : KV_ENOMEM;
    uint8_t *p;

    if (err)
        return err;
    p = put_head(out->data + out->len, space, token);
    out->len += len;
    if (key.len > 0)
        memcpy(p, key.data, key.len);
    return KV_OK;
}

int kvi_key_hint(kvi_buf *out, uint64_t owner, uint32_t space, uint64_t token, kvi_slice key)
{
    uint8_t head[KVI_KEYSPACE_PREFIX_MAX + U64_LEN + SPACE_LEN + U64_LEN];
    uint8_t *p = head + kvi_keyspace_put_prefix(head, KVI_KEYSPACE_HINTS);

    KVI_ASSERT(owner != 0 && kvi_key_holds_data(space));
    kvi_put_be64(p, owner);
    p = put_be32(p + U64_LEN, space);
    kvi_put_be64(p, token);
    return append(out, head, (size_t)(p + U64_LEN - head), key);
}

int kvi_key_hints_of(kvi_buf *out, uint64_t owner)
{
    uint8_t head[KVI_KEYSPACE_PREFIX_MAX + U64_LEN];
    size_t len = kvi_keyspace_put_prefix(head, KVI_KEYSPACE_HINTS);

    kvi_put_be64(head + len, owner);
    return append(out, head, len + U64_LEN, kvi_slice_of(NULL, 0));
}

int kvi_key_tree(kvi_buf *out, uint32_t space, uint32_t partition)
{
    uint8_t key[KVI_KEYSPACE_PREFIX_MAX + 2 * SPACE_LEN];
    uint8_t *p = key + kvi_keyspace_put_prefix(key, KVI_KEYSPACE_TREES);

    p = put_be32(put_be32(p, space), partition);
    return kvi_buf_set(out, key, (size_t)(p - key));
}

int kvi_key_generation(kvi_buf *out, uint32_t partition)
{
    uint8_t key[KVI_KEYSPACE_PREFIX_MAX + SPACE_LEN];
    uint8_t *p = put_be32(key + kvi_keyspace_put_prefix(key, KVI_KEYSPACE_GENERATIONS), partition);

    return kvi_buf_set(out, key, (size_t)(p - key));
}

int kvi_key_generation_copy(kvi_buf *out, uint32_t partition)
{
    uint8_t key[2 * KVI_KEYSPACE_PREFIX_MAX + SPACE_LEN];
    uint8_t *p = key + kvi_keyspace_put_prefix(key, KVI_KEYSPACE_COPIES);

    p = put_be32(p + kvi_keyspace_put_prefix(p, KVI_KEYSPACE_GENERATIONS), partition);
    return kvi_buf_set(out, key, (size_t)(p - key));
}

void kvi_key_end(kvi_buf *bytes)
{
    while (bytes->len > 0 && bytes->data[bytes->len - 1] == UINT8_MAX)
        bytes->len--;
    KVI_ASSERT(bytes->len > 0); /* no key begins with 0xff */
    bytes->data[bytes->len - 1]++;
}

int kvi_key_range(kvi_buf *from, kvi_buf *to, uint32_t space, uint64_t token_from,
                  kvi_slice key_after, uint64_t token_to)
{
    static const uint8_t least[1] = {0};
    int err;

    kvi_buf_clear(from);
    kvi_buf_clear(to);
    err = kvi_key_data(from, space, token_from, key_after);
    if (!err && key_after.len > 0)
        err = kvi_buf_append(from, least, sizeof least);
    if (!err)
        err = kvi_key_data(to, space, token_to, kvi_slice_of(NULL, 0));
    if (!err)
        kvi_key_end(to);
    return err;
}

/* Removes the prefix of a keyspace from the front of *in. Returns false if there is none, or if it
 * is not in its shortest form. */
static bool take_prefix(kvi_slice *in, uint32_t *id)
{
    const uint8_t *p = kvi_slice_bytes(*in);
    uint32_t v = 0;
    size_t n;

    if (in->len == 0)
        return false;
    if (p[0] <= KVI_KEYSPACE_BYTE_MAX) {
        *id = p[0];
        *in = kvi_slice_of(p + 1, in->len - 1);
        return true;
    }
    n = (size_t)(p[0] - KVI_KEYSPACE_LONG) + 1;
    if (n > sizeof v || in->len < 1 + n || p[1] == 0)
        return false;
    for (size_t i = 0; i < n; i++)
        v = v << 8 | p[1 + i];
    if (v <= KVI_KEYSPACE_BYTE_MAX)
        return false;
    *id = v;
    *in = kvi_slice_of(p + 1 + n, in->len - 1 - n);
    return true;
}

int kvi_key_parse_data(kvi_slice physical, uint32_t *space, uint64_t *token, kvi_slice *key)
{
    kvi_slice in = physical;
    uint32_t id = 0;

    if (!take_prefix(&in, &id) || !kvi_key_holds_data(id) || in.len <= U64_LEN)
        return kvi_error_set(KV_ECORRUPT,
                             "a key of %zu bytes in the store is not the key of an object",
                             physical.len);
    *space = id;
    *token = kvi_get_be64(in.data);
    *key = kvi_slice_of(kvi_slice_bytes(in) + U64_LEN, in.len - U64_LEN);
    return KV_OK;
}

int kvi_key_parse_hint(kvi_slice physical, uint64_t *owner, uint32_t *space, uint64_t *token,
                       kvi_slice *key)
{
    const size_t fixed = U64_LEN + SPACE_LEN + U64_LEN;
    kvi_slice in = physical;
    const uint8_t *p;
    uint32_t id = 0;

    if (!take_prefix(&in, &id) || id != KVI_KEYSPACE_HINTS || in.len <= fixed)
        goto refuse;
    p = in.data;
    if (kvi_get_be64(p) == 0 || !kvi_key_holds_data(get_be32(p + U64_LEN)))
        goto refuse;
    *owner = kvi_get_be64(p);
    *space = get_be32(p + U64_LEN);
    *token = kvi_get_be64(p + U64_LEN + SPACE_LEN);
    *key = kvi_slice_of(p + fixed, in.len - fixed);
    return KV_OK;

refuse:
    return kvi_error_set(KV_ECORRUPT, "a key of %zu bytes in the store is not the key of a hint",
                         physical.len);
}

int kvi_key_parse_tree(kvi_slice physical, uint32_t *space, uint32_t *partition)
{
    kvi_slice in = physical;
    uint32_t id = 0;

    if (!take_prefix(&in, &id) || id != KVI_KEYSPACE_TREES || in.len != SPACE_LEN + SPACE_LEN)
        return kvi_error_set(KV_ECORRUPT,
                             "a key of %zu bytes in the store is not the key of a Merkle tree",
                             physical.len);
    *space = get_be32(in.data);
    *partition = get_be32(kvi_slice_bytes(in) + SPACE_LEN);
    return KV_OK;
}

int kvi_key_parse_generation(kvi_slice physical, uint32_t *partition)
{
    kvi_slice in = physical;
    uint32_t id = 0;

    if (!take_prefix(&in, &id) || id != KVI_KEYSPACE_GENERATIONS || in.len != SPACE_LEN)
        return kvi_error_set(KV_ECORRUPT,
                             "a key of %zu bytes in the store is not the key of a generation",
                             physical.len);
    *partition = get_be32(in.data);
    return KV_OK;
}

void kvi_key_hint_value(uint8_t value[KVI_KEY_HINT_VALUE_LEN], int64_t made_ms, uint64_t bytes)
{
    kvi_put_u64(value, (uint64_t)made_ms);
    kvi_put_u64(value + U64_LEN, bytes);
}

int kvi_key_parse_hint_value(kvi_slice value, int64_t *made_ms, uint64_t *bytes)
{
    if (value.len != KVI_KEY_HINT_VALUE_LEN)
        return kvi_error_set(KV_ECORRUPT, "the record of a hint has %zu bytes, not %u", value.len,
                             KVI_KEY_HINT_VALUE_LEN);
    if (kvi_get_u64(kvi_slice_bytes(value) + U64_LEN) > KVI_KEY_HINT_BYTES_MAX)
        return kvi_error_set(KV_ECORRUPT, "the record of a hint counts too many bytes");
    *made_ms = (int64_t)kvi_get_u64(value.data);
    *bytes = kvi_get_u64(kvi_slice_bytes(value) + U64_LEN);
    return KV_OK;
}
