/*
 * The encoding of dumps; see the header for the contract.
 */
#include "api/dump/dump_stream.h"

#include <inttypes.h>

#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

void kvi_dump_stream_init(kvi_dump_stream *s, const kvi_mem *mem, kvi_budget *budget, void *user)
{
    *s = (kvi_dump_stream){.budget = budget, .user = user, .sum = KVI_DUMP_SEED};
    kvi_buf_init(&s->chunk, mem);
}

void kvi_dump_stream_deinit(kvi_dump_stream *s)
{
    kvi_budget_release(s->budget, KVI_BUDGET_WORK, s->charged);
    kvi_buf_deinit(&s->chunk);
}

static int reserve(kvi_dump_stream *s, size_t extra)
{
    int err = kvi_buf_reserve(&s->chunk, extra);

    if (s->chunk.cap > s->charged)
        kvi_budget_charge(s->budget, KVI_BUDGET_WORK, s->chunk.cap - s->charged);
    s->charged = s->chunk.cap;
    return err;
}

int kvi_dump_callback_error(const kvi_dump_stream *s, const char *what, int err)
{
    if (err < 0 && kvi_error_detail()[0] != '\0')
        return err;
    return kvi_error_set(err < 0 ? err : KV_EIO,
                         "the application's %s function failed with %d after %" PRIu64 " bytes",
                         what, err, s->bytes);
}

/** Hashes a header. The hashed bytes, the header's first 16, include the hash of the payload. */
static uint64_t header_sum(const uint8_t *header, uint64_t before)
{
    return kvi_hash64(header, KVI_DUMP_AT_HEADER_SUM, before);
}

/* --- writing ------------------------------------------------------------------------------ */

static int put_out(kvi_dump_stream *s, const void *data, size_t len)
{
    int err;

    kvi_error_clear();
    err = s->write(s->user, data, len);
    if (err)
        return kvi_dump_callback_error(s, "write", err);
    s->bytes += len;
    return KV_OK;
}

/** Starts a chunk and leaves space for its header. */
static int begin_chunk(kvi_dump_stream *s)
{
    int err;

    kvi_buf_clear(&s->chunk);
    err = reserve(s, KVI_DUMP_CHUNK + KVI_DUMP_HEADER_LEN);
    if (!err)
        s->chunk.len = KVI_DUMP_HEADER_LEN;
    return err;
}

int kvi_dump_begin(kvi_dump_stream *s)
{
    uint8_t preamble[KVI_DUMP_PREAMBLE_LEN];
    int err = begin_chunk(s);

    /* The text's terminating NUL is copied too, and then overwritten by the format version. */
    memcpy(preamble, KVI_DUMP_TEXT, sizeof KVI_DUMP_TEXT);
    kvi_put_u32(preamble + KVI_DUMP_TEXT_LEN, KVI_DUMP_FORMAT);
    return err ? err : put_out(s, preamble, sizeof preamble);
}

int kvi_dump_add(kvi_dump_stream *s, const void *data, size_t len)
{
    int err;

    if (len > UINT32_MAX - s->chunk.len)
        return kvi_error_set(KV_ETOOBIG, "the siblings of a key exceed the fixed limit of 4 GiB");
    err = reserve(s, len);
    return err ? err : kvi_buf_append(&s->chunk, data, len);
}

int kvi_dump_add_entry(kvi_dump_stream *s, const kvi_dump_entry *e)
{
    uint8_t head[KVI_DUMP_ENTRY_LEN];
    int err;

    kvi_put_u32(head, (uint32_t)e->key.len);
    kvi_put_u32(head + 4, (uint32_t)e->value.len);
    kvi_put_u64(head + 8, (uint64_t)e->expires_ms);
    err = kvi_dump_add(s, head, sizeof head);
    if (!err)
        err = kvi_dump_add(s, e->key.data, e->key.len);
    return err ? err : kvi_dump_add(s, e->value.data, e->value.len);
}

size_t kvi_dump_pending(const kvi_dump_stream *s)
{
    return s->chunk.len - KVI_DUMP_HEADER_LEN;
}

int kvi_dump_end_chunk(kvi_dump_stream *s, enum kvi_dump_kind kind)
{
    uint8_t *header = s->chunk.data;
    size_t len = kvi_dump_pending(s);
    int err;

    kvi_put_u32(header + KVI_DUMP_AT_KIND, (uint32_t)kind);
    kvi_put_u32(header + KVI_DUMP_AT_LEN, (uint32_t)len);
    kvi_put_u64(header + KVI_DUMP_AT_SUM, kvi_hash64(header + KVI_DUMP_HEADER_LEN, len, s->sum));
    s->sum = header_sum(header, s->sum);
    kvi_put_u64(header + KVI_DUMP_AT_HEADER_SUM, s->sum);
    err = put_out(s, s->chunk.data, s->chunk.len);
    return err ? err : begin_chunk(s);
}

/* --- reading ------------------------------------------------------------------------------ */

int kvi_dump_corrupt_error(const kvi_dump_stream *s, const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "the dump is damaged before byte %" PRIu64 ": %s", s->bytes,
                         why);
}

/** Reads exactly len bytes and appends them to the chunk buffer. */
static int take_in(kvi_dump_stream *s, size_t len)
{
    int err = reserve(s, len);

    while (!err && len > 0) {
        size_t got = 0;

        kvi_error_clear();
        err = s->read(s->user, s->chunk.data + s->chunk.len, len, &got);
        if (err)
            return kvi_dump_callback_error(s, "read", err);
        if (got > len)
            return kvi_error_set(
                KV_EINVAL,
                "the application's read function returned %zu bytes, but %zu were requested", got,
                len);
        if (got == 0)
            return kvi_error_set(KV_ECORRUPT, "the dump is truncated: it ends at byte %" PRIu64,
                                 s->bytes);
        s->chunk.len += got;
        s->bytes += got;
        len -= got;
    }
    return err;
}

int kvi_dump_open(kvi_dump_stream *s)
{
    uint32_t format;
    int err = take_in(s, KVI_DUMP_PREAMBLE_LEN);

    if (err)
        return err;
    if (memcmp(s->chunk.data, KVI_DUMP_TEXT, KVI_DUMP_TEXT_LEN) != 0)
        return kvi_error_set(KV_ECORRUPT, "this is not a dump made by libkv");
    format = kvi_get_u32(s->chunk.data + KVI_DUMP_TEXT_LEN);
    if (format > KVI_DUMP_FORMAT)
        return kvi_error_set(KV_EFORMAT,
                             "the dump has format %" PRIu32
                             ", but this libkv supports formats up to %u: use a newer version",
                             format, KVI_DUMP_FORMAT);
    return format == KVI_DUMP_FORMAT ? KV_OK : kvi_dump_corrupt_error(s, "its format is 0");
}

int kvi_dump_next(kvi_dump_stream *s, uint32_t *kind, kvi_slice *payload)
{
    uint64_t before = s->sum;
    uint32_t len;
    int err;

    kvi_buf_clear(&s->chunk);
    err = take_in(s, KVI_DUMP_HEADER_LEN);
    if (err)
        return err;
    s->sum = header_sum(s->chunk.data, before);
    if (kvi_get_u64(s->chunk.data + KVI_DUMP_AT_HEADER_SUM) != s->sum)
        return kvi_dump_corrupt_error(s, "a checksum does not match");
    len = kvi_get_u32(s->chunk.data + KVI_DUMP_AT_LEN);
    if (len > s->budget->limit / 2)
        return kvi_error_set(KV_ETOOBIG,
                             "the dump has a key with %" PRIu32
                             " bytes, more than half of the memory budget (kv_options.memory)",
                             len);
    err = take_in(s, len);
    if (err)
        return err;
    *payload = kvi_slice_of(s->chunk.data + KVI_DUMP_HEADER_LEN, len);
    if (kvi_get_u64(s->chunk.data + KVI_DUMP_AT_SUM) != kvi_hash64(payload->data, len, before))
        return kvi_dump_corrupt_error(s, "a checksum does not match");
    *kind = kvi_get_u32(s->chunk.data + KVI_DUMP_AT_KIND);
    return KV_OK;
}

int kvi_dump_decode_space(const kvi_dump_stream *s, kvi_slice payload, kv_policy *policy,
                          char *name, size_t name_size)
{
    const uint8_t *p = kvi_slice_bytes(payload);
    size_t name_len = payload.len - KVI_DUMP_SPACE_LEN;

    if (payload.len < KVI_DUMP_SPACE_LEN || name_len >= name_size ||
        memchr(p + KVI_DUMP_SPACE_LEN, '\0', name_len))
        return kvi_dump_corrupt_error(s, "a keyspace is malformed");
    *policy = (kv_policy)KV_POLICY_INIT;
    policy->ttl_ms = kvi_get_u64(p);
    policy->n = p[8];
    policy->r = p[9];
    policy->w = p[10];
    policy->mode = p[11];
    policy->conflict = p[12];
    memcpy(name, p + KVI_DUMP_SPACE_LEN, name_len);
    name[name_len] = '\0';
    return KV_OK;
}

int kvi_dump_next_entry(const kvi_dump_stream *s, kvi_slice *payload, kvi_dump_entry *out)
{
    const uint8_t *p = kvi_slice_bytes(*payload);
    size_t left = payload->len, key_len, value_len;

    if (left == 0)
        return KV_ENOTFOUND;
    if (left < KVI_DUMP_ENTRY_LEN)
        return kvi_dump_corrupt_error(s, "an entry is truncated");
    left -= KVI_DUMP_ENTRY_LEN;
    key_len = kvi_get_u32(p);
    value_len = kvi_get_u32(p + 4);
    out->expires_ms = (int64_t)kvi_get_u64(p + 8);
    if (key_len > left || value_len > left - key_len || key_len == 0 || out->expires_ms < 0)
        return kvi_dump_corrupt_error(s, "an entry is malformed");
    out->key = kvi_slice_of(p + KVI_DUMP_ENTRY_LEN, key_len);
    out->value = kvi_slice_of(p + KVI_DUMP_ENTRY_LEN + key_len, value_len);
    *payload =
        kvi_slice_of(p + KVI_DUMP_ENTRY_LEN + key_len + value_len, left - key_len - value_len);
    return KV_OK;
}
