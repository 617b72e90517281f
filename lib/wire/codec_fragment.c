/*
 * Codecs of fragments and their acknowledgements; see codec.h.
 */
#include "wire/codec.h"

bool kvi_wire_fragment_range(uint32_t index, uint32_t count, uint32_t total_len, uint32_t *at,
                             uint32_t *len)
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

static void fragment_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_fragment *fragment = &m->u.fragment;

    kvi_field_put_varint(w, fragment->id);
    kvi_field_put_varint(w, fragment->index);
    kvi_field_put_varint(w, fragment->count);
    kvi_field_put_varint(w, fragment->total_len);
    kvi_field_put_bytes(w, fragment->bytes, KVI_WIRE_ENVELOPE_MAX);
}

static void fragment_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_fragment *fragment = &m->u.fragment;

    fragment->id = kvi_field_get_varint64(c);
    fragment->index = kvi_field_get_varint32(c);
    fragment->count = kvi_field_get_varint32(c);
    fragment->total_len = kvi_field_get_varint32(c);
    fragment->bytes = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
}

static const char *fragment_wrong(const kvi_wire_message *m)
{
    const kvi_wire_fragment *f = &m->u.fragment;
    uint32_t at, len;

    if (!kvi_wire_fragment_range(f->index, f->count, f->total_len, &at, &len))
        return "its index, count and total length do not match";
    return f->bytes.len == len ? NULL : "its length does not match its index";
}

static void fragment_ack_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.fragment_ack.id);
    kvi_field_put_varint(w, m->u.fragment_ack.index);
}

static void fragment_ack_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.fragment_ack.id = kvi_field_get_varint64(c);
    m->u.fragment_ack.index = kvi_field_get_varint32(c);
}

const kvi_wire_codec kvi_wire_codec_fragment = {"FRAGMENT", fragment_encode, fragment_decode,
                                                fragment_wrong};
const kvi_wire_codec kvi_wire_codec_fragment_ack = {"FRAGMENT_ACK", fragment_ack_encode,
                                                    fragment_ack_decode, NULL};
