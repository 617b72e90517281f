/*
 * Functions that read a number from the front of a slice and advance the slice. They return false
 * and leave the slice unchanged if the number is truncated, or if a varint is longer than
 * necessary: each value has only one valid encoding.
 *
 * Pure. Private to this folder.
 */
#ifndef KVI_VCLOCK_SLICE_READER_H
#define KVI_VCLOCK_SLICE_READER_H

#include "base/bytes.h"
#include "base/slice.h"

static inline void kvi_vclock_skip(kvi_slice *in, size_t len)
{
    *in = kvi_slice_of(kvi_slice_bytes(*in) + len, in->len - len);
}

static inline bool kvi_vclock_take_u8(kvi_slice *in, uint8_t *v)
{
    if (in->len < 1)
        return false;
    *v = *kvi_slice_bytes(*in);
    kvi_vclock_skip(in, 1);
    return true;
}

static inline bool kvi_vclock_take_u64(kvi_slice *in, uint64_t *v)
{
    if (in->len < 8)
        return false;
    *v = kvi_get_u64(in->data);
    kvi_vclock_skip(in, 8);
    return true;
}

static inline bool kvi_vclock_take_varint(kvi_slice *in, uint64_t *v)
{
    const uint8_t *p = in->data, *next;
    uint64_t value;

    if (in->len == 0)
        return false;
    next = kvi_get_varint64(p, p + in->len, &value);
    if (!next || (next - p > 1 && next[-1] == 0))
        return false;
    *v = value;
    kvi_vclock_skip(in, (size_t)(next - p));
    return true;
}

#endif
