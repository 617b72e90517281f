/*
 * Reads and writes the fields of an encoding in sequence. A reader takes any bytes, and never
 * passes their end. A writer first counts the bytes, then writes them. Both keep their first error,
 * so callers check once, at the end.
 *
 * 1. After an error a reader has no bytes left: each get function returns zero or an empty slice.
 * 2. A writer whose p is NULL counts, and finds every error. With p set it writes exactly the
 *    number of bytes that the same calls counted; the caller has allocated them.
 *
 * All functions are inline, because each request encodes and decodes messages with them. A reader
 * and a writer stay in registers if they are local variables of a KVI_FLATTEN function. Pure.
 */
#ifndef KVI_BASE_FIELD_H
#define KVI_BASE_FIELD_H

#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/slice.h"

/* ---- reading ----------------------------------------------------------------------------- */

typedef struct kvi_field_reader {
    const uint8_t *p, *end;
    const char *why; /* the first error; NULL: none */
} kvi_field_reader;

static inline kvi_field_reader kvi_field_reader_of(kvi_slice bytes)
{
    const uint8_t *p = kvi_slice_bytes(bytes);

    return (kvi_field_reader){p, bytes.len > 0 ? p + bytes.len : p, NULL};
}

/** Returns the number of bytes that are not read yet. */
static inline size_t kvi_field_left(const kvi_field_reader *r)
{
    /* Subtract as integers, because both pointers may be NULL. */
    return (size_t)((uintptr_t)r->end - (uintptr_t)r->p);
}

/** Returns the bytes that are not read yet, and does not consume them. */
static inline kvi_slice kvi_field_rest(const kvi_field_reader *r)
{
    return kvi_slice_of(r->p, kvi_field_left(r));
}

/** Sets the error, unless there is one already. why may be NULL: no error. */
static inline void kvi_field_reader_fail(kvi_field_reader *r, const char *why)
{
    if (!why || r->why)
        return;
    r->why = why;
    r->end = r->p;
}

/** Returns true if there was no error. Bytes left over are an error. */
static inline bool kvi_field_reader_finish(kvi_field_reader *r)
{
    if (r->p != r->end)
        kvi_field_reader_fail(r, "it has extra bytes at its end");
    return !r->why;
}

/** Returns true if len bytes are left. Otherwise the reader fails. */
static inline bool kvi_field_need(kvi_field_reader *r, uint64_t len)
{
    if (KVI_LIKELY(len <= kvi_field_left(r)))
        return true;
    kvi_field_reader_fail(r, "it is truncated");
    return false;
}

/** Reads len bytes. The result borrows from the input. */
static inline kvi_slice kvi_field_get_raw(kvi_field_reader *r, uint64_t len)
{
    const uint8_t *p = r->p;

    if (!kvi_field_need(r, len))
        return kvi_slice_of(NULL, 0);
    if (len > 0)
        r->p += len;
    return kvi_slice_of(p, (size_t)len);
}

static inline uint8_t kvi_field_get_u8(kvi_field_reader *r)
{
    return kvi_field_need(r, 1) ? *r->p++ : 0;
}

static inline uint16_t kvi_field_get_u16(kvi_field_reader *r)
{
    return kvi_field_need(r, 2) ? kvi_get_u16((r->p += 2) - 2) : 0;
}

static inline uint32_t kvi_field_get_u32(kvi_field_reader *r)
{
    return kvi_field_need(r, 4) ? kvi_get_u32((r->p += 4) - 4) : 0;
}

static inline uint64_t kvi_field_get_u64(kvi_field_reader *r)
{
    return kvi_field_need(r, 8) ? kvi_get_u64((r->p += 8) - 8) : 0;
}

static inline bool kvi_field_get_bool(kvi_field_reader *r)
{
    uint8_t v = kvi_field_get_u8(r);

    if (v > 1)
        kvi_field_reader_fail(r, "a boolean is neither 0 nor 1");
    return v == 1;
}

static inline uint64_t kvi_field_bad_number(kvi_field_reader *r)
{
    kvi_field_reader_fail(r, "a number is truncated, too large or padded");
    return 0;
}

/** Reads a varint of at most max. Refuses one that is not in its shortest form (its last byte is
 *  zero), so each value has one encoding. */
static inline uint64_t kvi_field_get_varint(kvi_field_reader *r, uint64_t max)
{
    const uint8_t *p = r->p;
    kvi_varint read;

    if (KVI_LIKELY(p != r->end && p[0] < 0x80)) {
        read = (kvi_varint){p + 1, p[0]};
    } else if (KVI_LIKELY(p != r->end && p + 1 != r->end && p[1] - 1u < 0x7f)) {
        read = (kvi_varint){p + 2, p[0] - 0x80u + ((uint64_t)p[1] << 7)}; /* the usual case */
    } else {
        read = kvi_get_long_varint(p, r->end);
        if (KVI_UNLIKELY(!read.end || read.end[-1] == 0))
            return kvi_field_bad_number(r);
    }
    if (KVI_UNLIKELY(read.value > max))
        return kvi_field_bad_number(r);
    r->p = read.end;
    return read.value;
}

static inline uint64_t kvi_field_get_varint64(kvi_field_reader *r)
{
    return kvi_field_get_varint(r, UINT64_MAX);
}

static inline uint32_t kvi_field_get_varint32(kvi_field_reader *r)
{
    return (uint32_t)kvi_field_get_varint(r, UINT32_MAX);
}

static inline uint16_t kvi_field_get_varint16(kvi_field_reader *r)
{
    return (uint16_t)kvi_field_get_varint(r, UINT16_MAX);
}

/** Reads a varint that may be padded: some formats allow more bytes than a value needs. */
static inline uint64_t kvi_field_get_padded64(kvi_field_reader *r)
{
    uint64_t v;
    const uint8_t *next = kvi_get_varint64(r->p, r->end, &v);

    if (!next) {
        kvi_field_reader_fail(r, "a number is truncated or too large");
        return 0;
    }
    r->p = next;
    return v;
}

/** Reads a varint of at most max that may be padded to KVI_VARINT32_MAX bytes. */
static inline uint32_t kvi_field_get_padded32(kvi_field_reader *r, uint64_t max)
{
    size_t left = kvi_field_left(r);
    uint64_t v = kvi_field_get_padded64(r);

    if (v <= max && v <= UINT32_MAX && left - kvi_field_left(r) <= KVI_VARINT32_MAX)
        return (uint32_t)v;
    kvi_field_reader_fail(r, "a number is truncated or too large");
    return 0;
}

/** Reads an error code, which is encoded without its sign. */
static inline int32_t kvi_field_get_err(kvi_field_reader *r)
{
    return -(int32_t)kvi_field_get_varint(r, INT32_MAX);
}

/** Reads a length of at most max, and that many bytes. The result borrows from the input. */
static inline kvi_slice kvi_field_get_bytes(kvi_field_reader *r, size_t max)
{
    uint64_t len = kvi_field_get_varint64(r);

    if (len > max)
        kvi_field_reader_fail(r, "one of its fields is too long");
    return kvi_field_get_raw(r, len);
}

/* ---- writing ----------------------------------------------------------------------------- */

typedef struct kvi_field_writer {
    uint8_t *p; /* position of the next byte; NULL: only count */
    size_t len; /* bytes so far */
    int err;    /* the first error: KV_ETOOBIG or KV_EINVAL */
    const char *why;
} kvi_field_writer;

/** Sets the error, unless there is one already. */
static inline void kvi_field_writer_fail(kvi_field_writer *w, int err, const char *why)
{
    /* The pass that measures the length finds every error, so none can occur while writing. */
    KVI_ASSERT(!w->p);
    if (w->err)
        return;
    w->err = err;
    w->why = why;
}

static inline void kvi_field_put_u8(kvi_field_writer *w, uint8_t v)
{
    w->len++;
    if (w->p)
        *w->p++ = v;
}

static inline void kvi_field_put_u64(kvi_field_writer *w, uint64_t v)
{
    w->len += sizeof v;
    if (w->p) {
        kvi_put_u64(w->p, v);
        w->p += sizeof v;
    }
}

static inline void kvi_field_put_varint(kvi_field_writer *w, uint64_t v)
{
    w->len += kvi_varint_len(v);
    if (w->p)
        w->p = kvi_put_varint(w->p, v);
}

static inline void kvi_field_put_err(kvi_field_writer *w, int32_t err)
{
    if (err > 0 || err == INT32_MIN) {
        kvi_field_writer_fail(w, KV_EINVAL, "its result is not an error code");
        return;
    }
    kvi_field_put_varint(w, (uint64_t)-err);
}

static inline void kvi_field_put_bytes(kvi_field_writer *w, kvi_slice s, size_t max)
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

#endif
