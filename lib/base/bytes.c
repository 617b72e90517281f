/*
 * Reads varints of several bytes; see the header for the contract.
 */
#include "base/bytes.h"

#define TOP_BITS UINT64_C(0x8080808080808080)

/* Joins the low seven bits of the eight bytes of a word. */
static uint64_t join_septets(uint64_t w)
{
    w = (w & UINT64_C(0x007f007f007f007f)) | (w & UINT64_C(0x7f007f007f007f00)) >> 1;
    w = (w & UINT64_C(0x00003fff00003fff)) | (w & UINT64_C(0x3fff00003fff0000)) >> 2;
    return (w & UINT64_C(0x000000000fffffff)) | (w & UINT64_C(0x0fffffff00000000)) >> 4;
}

/* Ids and times have six to ten bytes, so the first eight are read as one word if they exist. */
const uint8_t *kvi_get_long_varint(const uint8_t *p, const uint8_t *end, uint64_t *v)
{
    uint64_t result = 0;
    unsigned shift = 0;

    if (p < end && end - p >= 2 && p[0] >= 0x80 && p[1] < 0x80) { /* most lengths and counters */
        *v = (uint64_t)(p[0] & 0x7f) | (uint64_t)p[1] << 7;
        return p + 2;
    }
    if (p < end && (size_t)(end - p) >= sizeof result) {
        uint64_t word = kvi_get_u64(p), last = ~word & TOP_BITS;

        if (last) {
            *v = join_septets(word & (last ^ (last - 1)));
            return p + __builtin_ctzll(last) / 8 + 1;
        }
        result = join_septets(word);
        shift = 7 * sizeof word;
        p += sizeof word;
    }
    for (; shift < 64 && p < end; shift += 7) {
        uint64_t byte = *p++;

        if (shift == 63 && byte > 1)
            return NULL;
        result |= (byte & 0x7f) << shift;
        if (byte < 0x80) {
            *v = result;
            return p;
        }
    }
    return NULL;
}

const uint8_t *kvi_get_varint32(const uint8_t *p, const uint8_t *end, uint32_t *v)
{
    uint64_t wide;
    const uint8_t *limit = end - p > KVI_VARINT32_MAX ? p + KVI_VARINT32_MAX : end;

    p = kvi_get_varint64(p, limit, &wide);
    if (!p || wide > UINT32_MAX)
        return NULL;
    *v = (uint32_t)wide;
    return p;
}
