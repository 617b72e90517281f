/*
 * The messages that carry an envelope in parts (fragment.h).
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_FRAGMENT_FORMAT_H
#define KVI_WIRE_FRAGMENT_FORMAT_H

#include "cluster/wire/codec.h"

typedef struct kvi_wire_fragment {
    uint64_t id; /* the envelope's id, chosen by its sender */
    uint32_t index, count, total_len;
    kvi_slice bytes;
} kvi_wire_fragment;

/** Computes the offset and the length of a fragment's bytes in the envelope. An envelope is cut
 *  into `count` fragments of ceil(total_len / count) bytes each; the last one may be shorter.
 *  Returns false if index, count and total_len contradict each other or exceed a limit. */
static inline bool kvi_wire_fragment_range(uint32_t index, uint32_t count, uint32_t total_len,
                                           uint32_t *at, uint32_t *len)
{
    uint64_t piece, start;

    if (total_len > KVI_WIRE_ENVELOPE_MAX || count < 2 || count > total_len || index >= count)
        return false;
    piece = ((uint64_t)total_len + count - 1) / count;
    if ((count - 1) * piece >= total_len)
        return false;
    start = index * piece;
    *at = (uint32_t)start;
    *len = (uint32_t)kvi_min_u64(piece, total_len - start);
    return true;
}

KVI_WIRE_CODEC kvi_wire_code_fragment(kvi_wire_io io, kvi_wire_fragment *m)
{
    uint32_t at, len;

    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->index);
    kvi_wire_varint32(io, &m->count);
    kvi_wire_varint32(io, &m->total_len);
    kvi_wire_bytes(io, &m->bytes, KVI_WIRE_ENVELOPE_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (!kvi_wire_fragment_range(m->index, m->count, m->total_len, &at, &len))
        return "its index, count and total length do not match";
    return m->bytes.len == len ? NULL : "its length does not match its index";
}

/** A special value of kvi_wire_fragment_ack.index: the envelope is longer than the receiver
 *  accepts. */
#define KVI_WIRE_FRAGMENT_TOO_LONG UINT32_MAX

typedef struct kvi_wire_fragment_ack {
    uint64_t id;
    uint32_t index;
} kvi_wire_fragment_ack;

KVI_WIRE_CODEC kvi_wire_code_fragment_ack(kvi_wire_io io, kvi_wire_fragment_ack *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->index);
    return NULL;
}

#endif
