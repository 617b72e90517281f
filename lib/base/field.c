/*
 * Writes fields; see the header for the contract.
 */
#include "base/field.h"

#include "base/check.h"
#include "base/error.h"

void kvi_field_writer_fail(kvi_field_writer *w, int err, const char *why)
{
    KVI_ASSERT(!w->p); /* counting finds every error before the first byte is written */
    if (w->err)
        return;
    w->err = err;
    w->why = why;
}

void kvi_field_put_u8(kvi_field_writer *w, uint8_t v)
{
    w->len++;
    if (w->p)
        *w->p++ = v;
}

void kvi_field_put_u64(kvi_field_writer *w, uint64_t v)
{
    w->len += sizeof v;
    if (w->p) {
        kvi_put_u64(w->p, v);
        w->p += sizeof v;
    }
}

void kvi_field_put_varint(kvi_field_writer *w, uint64_t v)
{
    w->len += kvi_varint_len(v);
    if (w->p)
        w->p = kvi_put_varint(w->p, v);
}

void kvi_field_put_err(kvi_field_writer *w, int32_t err)
{
    if (err > 0 || err == INT32_MIN) {
        kvi_field_writer_fail(w, KV_EINVAL, "its result is not an error code");
        return;
    }
    kvi_field_put_varint(w, (uint64_t)-err);
}

void kvi_field_put_bytes(kvi_field_writer *w, kvi_slice s, size_t max)
{
    if (s.len > max) {
        kvi_field_writer_fail(w, KV_ETOOBIG, "one of its fields is too long");
        return;
    }
    kvi_field_put_varint(w, s.len);
    w->len += s.len;
    if (w->p && s.len > 0) {
        memcpy(w->p, s.data, s.len);
        w->p += s.len;
    }
}
