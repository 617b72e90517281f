/*
 * Encodes and decodes stored objects; see object.h for the contract and object_format.h for the
 * format.
 */
#include "cluster/vclock/object.h"
#include "cluster/vclock/object_impl.h"
#include "cluster/vclock/version_vector_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"
#include "system/base/hash.h"

/* Seed of the digests. Nodes compare digests, so the seed is the same everywhere and not secret. */
#define DIGEST_SEED UINT64_C(0x6a626f766b)

/* Zigzag encoding: maps 0, -1, 1, -2 and so on to 0, 1, 2, 3, which have short varints. */
static uint64_t zigzag(int64_t v)
{
    uint64_t twice = (uint64_t)v << 1;

    return v < 0 ? ~twice : twice;
}

static int64_t unzigzag(uint64_t u)
{
    int64_t half = (int64_t)(u >> 1);

    return u & 1 ? -half - 1 : half;
}

/* --- encoding --------------------------------------------------------------------------------- */

static size_t body_bytes(const kvi_sibling *s)
{
    return 1 + kvi_varint_len((uint64_t)s->expires_ms) + kvi_varint_len(zigzag(s->written_ms)) +
           kvi_varint_len(s->value.len) + s->value.len;
}

static uint8_t *put_body(uint8_t *p, const kvi_sibling *s)
{
    *p++ = s->flags;
    p = kvi_put_varint(p, (uint64_t)s->expires_ms);
    p = kvi_put_varint(p, zigzag(s->written_ms));
    p = kvi_put_varint(p, s->value.len);
    if (s->value.len > 0)
        memcpy(p, s->value.data, s->value.len);
    return p + s->value.len;
}

/* Returns the index in o->seen of the actor of s, which must be present at index `at` or later. */
static inline uint32_t actor_index(const kvi_object *o, const kvi_sibling *s, uint32_t at)
{
    while (at < o->seen.count && !kvi_actor_eq(&o->seen.entries[at].actor, &s->dot.actor))
        at++;
    KVI_ASSERT(at < o->seen.count && o->seen.entries[at].counter >= s->dot.counter);
    return at;
}

static size_t stamped_bytes(const kvi_sibling *s)
{
    return 8 + kvi_varint_len(s->dot.actor.birth) + kvi_varint_len(s->dot.counter) + body_bytes(s);
}

KVI_FLATTEN size_t kvi_object_bytes(const kvi_object *o)
{
    size_t bytes = 2;
    uint32_t actor = 0;

    if (o->lww && o->count > 0)
        return bytes + stamped_bytes(&o->siblings[0]);
    bytes += kvi_vv_bytes(&o->seen) + kvi_varint_len(o->count);
    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_sibling *s = &o->siblings[i];

        actor = actor_index(o, s, actor);
        bytes += kvi_varint_len(actor) + kvi_varint_len(s->dot.counter) + body_bytes(s);
    }
    return bytes;
}

static uint8_t *put_stamped(uint8_t *p, const kvi_sibling *s)
{
    kvi_put_u64(p, s->dot.actor.session_id);
    p = kvi_put_varint(p + 8, s->dot.actor.birth);
    p = kvi_put_varint(p, s->dot.counter);
    return put_body(p, s);
}

static uint8_t *put_siblings(uint8_t *p, const kvi_object *o)
{
    uint32_t actor = 0;

    p = kvi_put_varint(p, o->count);
    for (uint32_t i = 0; i < o->count; i++) {
        actor = actor_index(o, &o->siblings[i], actor);
        p = kvi_put_varint(p, actor);
        p = kvi_put_varint(p, o->siblings[i].dot.counter);
        p = put_body(p, &o->siblings[i]);
    }
    return p;
}

KVI_FLATTEN uint8_t *kvi_object_write(const kvi_object *o, uint8_t *p)
{
    bool lww = o->lww && o->count > 0; /* an empty object has only one encoding, without LWW */

    *p++ = KVI_OBJECT_FORMAT;
    *p++ = lww ? KVI_OBJECT_LWW : 0;
    return lww ? put_stamped(p, &o->siblings[0]) : put_siblings(kvi_vv_put(p, &o->seen), o);
}

int kvi_object_encode(const kvi_object *o, kvi_buf *out)
{
    size_t bytes = kvi_object_bytes(o);
    int err = kvi_buf_reserve(out, bytes);
    const uint8_t *end;

    if (err)
        return err;
    end = kvi_object_write(o, out->data + out->len);
    out->len += bytes;
    KVI_ASSERT(end == out->data + out->len && bytes <= kvi_object_bytes_max(o));
    return KV_OK;
}

uint64_t kvi_object_digest(kvi_slice encoded)
{
    return kvi_hash64(encoded.data, encoded.len, DIGEST_SEED);
}

/* --- decoding --------------------------------------------------------------------------------- */

static inline int corrupt(const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "a stored object is corrupt: %s", why);
}

static int decode_body(kvi_field_reader *in, kvi_sibling *s)
{
    uint64_t expires, written;

    s->flags = kvi_field_get_u8(in);
    expires = kvi_field_get_varint64(in);
    written = kvi_field_get_varint64(in);
    s->value = kvi_field_get_bytes(in, SIZE_MAX);
    if (in->why)
        return corrupt("a sibling is truncated or malformed");
    if (s->flags & ~(unsigned)KVI_SIBLING_TOMBSTONE)
        return corrupt("a sibling has unknown flags");
    if (expires > INT64_MAX)
        return corrupt("an expiry time is out of range");
    if (s->flags & KVI_SIBLING_TOMBSTONE && (s->value.len > 0 || expires > 0))
        return corrupt("a tombstone has a value or an expiry time");
    s->expires_ms = (int64_t)expires;
    s->written_ms = unzigzag(written);
    return KV_OK;
}

static int decode_stamped(kvi_object *o, kvi_field_reader *in)
{
    int err = kvi_object_reserve(o, 1);
    kvi_sibling *s = o->siblings;

    if (err)
        return err;
    s->dot.actor.session_id = kvi_field_get_u64(in);
    s->dot.actor.birth = kvi_field_get_varint64(in);
    s->dot.counter = kvi_field_get_varint64(in);
    if (in->why)
        return corrupt("a timestamp is truncated or malformed");
    if (s->dot.counter == 0)
        return corrupt("a timestamp is 0");
    o->count = 1;
    return decode_body(in, s);
}

static int decode_dot(const kvi_object *o, kvi_field_reader *in, kvi_sibling *s)
{
    uint64_t actor = kvi_field_get_varint64(in), counter = kvi_field_get_varint64(in);

    if (in->why)
        return corrupt("a dot is truncated or malformed");
    if (actor >= o->seen.count || counter == 0 || counter > o->seen.entries[actor].counter)
        return corrupt("a sibling's dot is not covered by the version vector");
    s->dot = (kvi_dot){o->seen.entries[actor].actor, counter};
    if (s != o->siblings && kvi_dot_cmp(&s[-1].dot, &s->dot) >= 0)
        return corrupt("the siblings are out of order");
    return KV_OK;
}

static int decode_siblings(kvi_object *o, kvi_field_reader *in)
{
    int err = kvi_vv_take(&o->seen, in);
    uint64_t count;

    if (err)
        return err;
    count = kvi_field_get_varint64(in);
    if (in->why)
        return corrupt("the number of siblings is truncated or malformed");
    if (count > KVI_OBJECT_SIBLINGS_MAX || count * KVI_OBJECT_SIBLING_MIN > kvi_field_left(in))
        return corrupt("it has more siblings than its length or the limit allows");
    err = kvi_object_reserve(o, (size_t)count);
    if (err)
        return err;
    o->count = (uint32_t)count;
    for (kvi_sibling *s = o->siblings; !err && count > 0; s++, count--) {
        KVI_ASSUME(s);
        err = decode_dot(o, in, s);
        if (!err)
            err = decode_body(in, s);
    }
    return err;
}

/* Decodes into o, which must be empty and stays empty on failure. */
KVI_NOINLINE KVI_FLATTEN static int decode_into_empty(kvi_object *o, kvi_slice encoded)
{
    kvi_field_reader in = kvi_field_reader_of(encoded);
    uint8_t format = kvi_field_get_u8(&in), flags = kvi_field_get_u8(&in);
    int err;

    if (in.why)
        return corrupt("it is truncated");
    if (format != KVI_OBJECT_FORMAT || flags & ~(unsigned)KVI_OBJECT_LWW)
        return corrupt("its format is unknown");
    o->lww = flags & KVI_OBJECT_LWW;
    err = o->lww ? decode_stamped(o, &in) : decode_siblings(o, &in);
    if (!err && kvi_field_left(&in) > 0)
        err = corrupt("it has extra bytes at its end");
    if (err) {
        kvi_object_deinit(o);
        o->lww = false;
    }
    return err;
}

KVI_NOINLINE static int decode_over(kvi_object *o, kvi_slice encoded)
{
    kvi_object fresh;
    int err;

    kvi_object_init(&fresh, o->mem);
    err = decode_into_empty(&fresh, encoded);
    if (err)
        return err;
    kvi_object_deinit(o);
    *o = fresh;
    return KV_OK;
}

int kvi_object_decode(kvi_object *o, kvi_slice encoded)
{
    return kvi_object_empty(o) ? decode_into_empty(o, encoded) : decode_over(o, encoded);
}
