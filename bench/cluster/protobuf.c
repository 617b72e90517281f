/*
 * Encodes and decodes fields; see the header for the contract.
 */
#include "cluster/protobuf.h"

#include <string.h>

enum wire_type { VARINT = 0, LENGTH = 2 };

static void add_varint(protobuf *m, uint64_t v)
{
    for (; v >= 128; v >>= 7)
        m->bytes[m->len++] = (unsigned char)(v | 128);
    m->bytes[m->len++] = (unsigned char)v;
}

void protobuf_add_number(protobuf *m, unsigned field, uint64_t number)
{
    add_varint(m, field << 3 | VARINT);
    add_varint(m, number);
}

void protobuf_add_bytes(protobuf *m, unsigned field, const void *bytes, size_t len)
{
    add_varint(m, field << 3 | LENGTH);
    add_varint(m, len);
    memcpy(m->bytes + m->len, bytes, len);
    m->len += len;
}

/* The length is not known yet, so it always gets two bytes. A varint may be padded like that. */
size_t protobuf_open(protobuf *m, unsigned field)
{
    add_varint(m, field << 3 | LENGTH);
    m->len += 2;
    return m->len;
}

void protobuf_close(protobuf *m, size_t opened)
{
    m->bytes[opened - 2] = (unsigned char)((m->len - opened) | 128);
    m->bytes[opened - 1] = (unsigned char)((m->len - opened) >> 7);
}

static kv_slice take(kv_slice *rest, size_t len)
{
    const kv_slice taken = {rest->data, len};
    *rest = (kv_slice){(const unsigned char *)rest->data + len, rest->len - len};
    return taken;
}

static bool take_varint(kv_slice *rest, uint64_t *v)
{
    *v = 0;
    for (unsigned shift = 0; shift < 64 && rest->len > 0; shift += 7) {
        unsigned char byte = *(const unsigned char *)take(rest, 1).data;
        *v |= (uint64_t)(byte & 127) << shift;
        if (byte < 128)
            return true;
    }
    return false;
}

/** Skips to the field with this tag, and takes its number or its length. */
static bool find(kv_slice *rest, uint64_t wanted, uint64_t *v)
{
    uint64_t tag;
    while (take_varint(rest, &tag) && take_varint(rest, v)) {
        bool has_bytes = (tag & 7) == LENGTH;
        if (has_bytes ? *v > rest->len : (tag & 7) != VARINT)
            return false;
        if (tag == wanted)
            return true;
        take(rest, has_bytes ? (size_t)*v : 0);
    }
    return false;
}

kv_slice protobuf_next(kv_slice *rest, unsigned field)
{
    uint64_t len;
    return find(rest, field << 3 | LENGTH, &len) ? take(rest, (size_t)len) : (kv_slice){NULL, 0};
}

kv_slice protobuf_bytes(kv_slice message, unsigned field)
{
    return protobuf_next(&message, field);
}

uint64_t protobuf_number(kv_slice message, unsigned field)
{
    uint64_t v;
    return find(&message, field << 3 | VARINT, &v) ? v : 0;
}
