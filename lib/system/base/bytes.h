/*
 * Integers as bytes, the same on every platform: fixed-width little-endian for file and wire
 * formats, big-endian where byte order must match numeric order, and LEB128 varints. The varint
 * readers never read past `end`. They return NULL if the varint is truncated or too long.
 */
#ifndef KVI_BASE_BYTES_H
#define KVI_BASE_BYTES_H

#include <string.h>

#include "system/base/base.h"

#define KVI_VARINT32_MAX 5
#define KVI_VARINT64_MAX 10

#if defined(__BYTE_ORDER__) && __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
#define KVI_LE16(x) __builtin_bswap16(x)
#define KVI_LE32(x) __builtin_bswap32(x)
#define KVI_LE64(x) __builtin_bswap64(x)
#define KVI_BE32(x) (x)
#define KVI_BE64(x) (x)
#else
#define KVI_LE16(x) (x)
#define KVI_LE32(x) (x)
#define KVI_LE64(x) (x)
#define KVI_BE32(x) __builtin_bswap32(x)
#define KVI_BE64(x) __builtin_bswap64(x)
#endif

static inline void kvi_put_u16(uint8_t *p, uint16_t v)
{
    v = KVI_LE16(v);
    memcpy(p, &v, sizeof v);
}

static inline void kvi_put_u32(uint8_t *p, uint32_t v)
{
    v = KVI_LE32(v);
    memcpy(p, &v, sizeof v);
}

static inline void kvi_put_u64(uint8_t *p, uint64_t v)
{
    v = KVI_LE64(v);
    memcpy(p, &v, sizeof v);
}

static inline uint16_t kvi_get_u16(const uint8_t *p)
{
    uint16_t v;

    memcpy(&v, p, sizeof v);
    return KVI_LE16(v);
}

static inline uint32_t kvi_get_u32(const uint8_t *p)
{
    uint32_t v;

    memcpy(&v, p, sizeof v);
    return KVI_LE32(v);
}

static inline uint64_t kvi_get_u64(const uint8_t *p)
{
    uint64_t v;

    memcpy(&v, p, sizeof v);
    return KVI_LE64(v);
}

/** Big-endian, so that memcmp() sorts encoded numbers in numeric order. */
static inline void kvi_put_be64(uint8_t *p, uint64_t v)
{
    v = KVI_BE64(v);
    memcpy(p, &v, sizeof v);
}

static inline uint32_t kvi_get_be32(const uint8_t *p)
{
    uint32_t v;

    memcpy(&v, p, sizeof v);
    return KVI_BE32(v);
}

static inline uint64_t kvi_get_be64(const uint8_t *p)
{
    uint64_t v;

    memcpy(&v, p, sizeof v);
    return KVI_BE64(v);
}

/* A varint has seven bits in each byte, the least significant first. The top bit is set in every
 * byte except the last. Messages and objects consist of varints, so the usual cases are inline. */

/** Does the work of kvi_put_varint() for a number of 57 bits or more, such as an id. */
uint8_t *kvi_put_long_varint(uint8_t *p, uint64_t v);

/** Writes v at p, which must have space for kvi_varint_len(v) bytes. Returns the end. */
static inline uint8_t *kvi_put_varint(uint8_t *p, uint64_t v)
{
    if (v >= 0x80) {
        if (v >> 56)
            return kvi_put_long_varint(p, v);
        do
            *p++ = (uint8_t)(v | 0x80);
        while ((v >>= 7) >= 0x80);
    }
    *p++ = (uint8_t)v;
    return p;
}

/** A varint that was read. It is returned by value, so a caller's state can stay in registers. */
typedef struct kvi_varint {
    const uint8_t *end; /* NULL: it is truncated, or its value does not fit */
    uint64_t value;
} kvi_varint;

/** Reads a varint of any length from [p, end). */
kvi_varint kvi_get_long_varint(const uint8_t *p, const uint8_t *end);

/** Reads a varint from [p, end) and returns its end. Returns NULL if it is truncated or the value
 *  does not fit. Accepts non-canonical encodings. */
static inline const uint8_t *kvi_get_varint64(const uint8_t *p, const uint8_t *end, uint64_t *v)
{
    if (KVI_UNLIKELY(p >= end || *p >= 0x80)) {
        kvi_varint read = kvi_get_long_varint(p, end);

        if (read.end)
            *v = read.value;
        return read.end;
    }
    *v = *p;
    return p + 1;
}

const uint8_t *kvi_get_varint32(const uint8_t *p, const uint8_t *end, uint32_t *v);

/** Returns the number of bytes that kvi_put_varint() writes. */
static inline size_t kvi_varint_len(uint64_t v)
{
    return v < 0x80 ? 1 : (size_t)(70 - kvi_leading_zeros(v)) / 7;
}

#endif
