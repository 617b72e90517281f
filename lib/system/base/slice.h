/*
 * A slice is a pointer and a length that refer to borrowed bytes. It is passed by value. data may
 * be NULL if len is 0. The type is the public kv_slice, so API calls need no conversion.
 */
#ifndef KVI_BASE_SLICE_H
#define KVI_BASE_SLICE_H

#include <string.h>

#include "system/base/bytes.h"

typedef kv_slice kvi_slice;

static inline kvi_slice kvi_slice_of(const void *data, size_t len)
{
    kvi_slice s = {data, len};
    return s;
}

/** Returns the bytes of a string without its terminating zero. */
static inline kvi_slice kvi_slice_of_text(const char *text)
{
    return kvi_slice_of(text, strlen(text));
}

static inline const uint8_t *kvi_slice_bytes(kvi_slice s)
{
    return s.data;
}

/* Longest comparison, in bytes, that is done inline. Above it a call of memcmp() is faster. */
#define KVI_BYTES_SHORT 64u

/** Like memcmp(), but inline for inputs as short as most keys. */
static inline int kvi_bytes_cmp(const uint8_t *a, const uint8_t *b, size_t n)
{
    size_t i = 0;
    uint64_t x = 0, y = 0;

    if (n > KVI_BYTES_SHORT)
        return memcmp(a, b, n);
    for (; x == y && n - i >= sizeof x; i += sizeof x) {
        x = kvi_get_be64(a + i);
        y = kvi_get_be64(b + i);
    }
    /* Compare the last eight bytes; they overlap bytes that were already found equal. */
    if (x == y && i > 0 && i < n) {
        x = kvi_get_be64(a + n - sizeof x);
        y = kvi_get_be64(b + n - sizeof y);
    } else {
        for (; x == y && i < n; i++) {
            x = a[i];
            y = b[i];
        }
    }
    return (x > y) - (x < y);
}

/** Compares bytewise, as memcmp() does. If one slice is a prefix of the other, the shorter sorts
 *  first. */
static inline int kvi_slice_cmp(kvi_slice a, kvi_slice b)
{
    int c = kvi_bytes_cmp(a.data, b.data, a.len < b.len ? a.len : b.len);

    if (c)
        return c;
    return (a.len > b.len) - (a.len < b.len);
}

/** Returns the first eight bytes as a big-endian number, padded with zeros. If slice a sorts before
 *  slice b, the number of a is not greater than that of b. */
static inline uint64_t kvi_slice_head(kvi_slice s)
{
    uint8_t bytes[sizeof(uint64_t)] = {0};

    if (KVI_LIKELY(s.len >= sizeof bytes))
        return kvi_get_be64(s.data);
    if (s.len > 0)
        memcpy(bytes, s.data, s.len);
    return kvi_get_be64(bytes);
}

static inline bool kvi_slice_eq(kvi_slice a, kvi_slice b)
{
    uint64_t x = 0, y = 0;

    if (a.len != b.len)
        return false;
    if (a.len >= sizeof x) { /* keys that are neighbours in sort order mostly differ at the end */
        memcpy(&x, kvi_slice_bytes(a) + a.len - sizeof x, sizeof x);
        memcpy(&y, kvi_slice_bytes(b) + b.len - sizeof y, sizeof y);
    }
    return x == y && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static inline bool kvi_slice_has_prefix(kvi_slice s, kvi_slice prefix)
{
    return s.len >= prefix.len && (prefix.len == 0 || memcmp(s.data, prefix.data, prefix.len) == 0);
}

#endif
