/*
 * Reads and writes varints of several bytes; see the header for the contract.
 */
#include "system/base/bytes.h"

#define TOP_BITS UINT64_C(0x8080808080808080)

/* Packs the low seven bits of each of the eight bytes of w into one 56-bit number. */
static inline uint64_t join_septets(uint64_t w)
{
    w &= ~TOP_BITS;
    w -= (w & UINT64_C(0xff00ff00ff00ff00)) >> 1;
    w -= ((w & UINT64_C(0xffff0000ffff0000)) >> 2) * 3;
    return (uint32_t)w | w >> 32 << 28;
}

/* Spreads the low 56 bits of v over eight bytes, seven bits in each. */
static uint64_t split_septets(uint64_t v)
{
    v = (v & UINT64_C(0x000000000fffffff)) | (v & UINT64_C(0x00fffffff0000000)) << 4;
    v = (v & UINT64_C(0x00003fff00003fff)) | (v & UINT64_C(0x0fffc0000fffc000)) << 2;
    return v + (v & UINT64_C(0x3f803f803f803f80));
}

uint8_t *kvi_put_long_varint(uint8_t *p, uint64_t v)
{
    kvi_put_u64(p, split_septets(v) | TOP_BITS);
    p[8] = (uint8_t)(v >> 56); /* bit 63 doubles as the flag that a tenth byte follows */
    if (v >> 63 == 0)
        return p + 9;
    p[9] = 1;
    return p + 10;
}

/* The varints of ids and times take six to ten bytes. So if eight bytes are available, they are
 * read as one word. */
kvi_varint kvi_get_long_varint(const uint8_t *p, const uint8_t *end)
{
    uint64_t value = 0;
    unsigned shift = 0;

    if (KVI_LIKELY((intptr_t)((uintptr_t)end - (uintptr_t)p) > (intptr_t)sizeof value)) {
        uint64_t word = kvi_get_u64(p), last = ~word & TOP_BITS;

        if (last)
            return (kvi_varint){p + kvi_trailing_zeros(last) / 8 + 1,
                                join_septets(word & (last ^ (last - 1)))};
        value = join_septets(word);
        if (KVI_LIKELY(p[8] < 0x80))
            return (kvi_varint){p + 9, value | (uint64_t)p[8] << 56};
        shift = 56;
        p += sizeof word;
    }
    for (; shift < 64 && p < end; shift += 7) {
        uint64_t byte = *p++;

        if (shift == 63 && byte > 1)
            break;
        value |= (byte & 0x7f) << shift;
        if (byte < 0x80)
            return (kvi_varint){p, value};
    }
    return (kvi_varint){NULL, 0};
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
