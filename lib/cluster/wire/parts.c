/*
 * Envelopes in parts; see the header for the contract.
 */
#include "cluster/wire/parts.h"

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash_parts.h"

static kvi_slice *tail_of(kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_APPLY)
        return &m->u.apply.items.bytes;
    if (m->kind == KVI_WIRE_READ_ANSWER)
        return &m->u.read_answer.object;
    KVI_ASSERT(m->kind == KVI_WIRE_FRAGMENT);
    return &m->u.fragment.bytes;
}

void kvi_wire_lend_tail(kvi_wire_message *m, kvi_shared *envelope)
{
    kvi_shared **shared = m->kind == KVI_WIRE_APPLY         ? &m->u.apply.shared
                          : m->kind == KVI_WIRE_READ_ANSWER ? &m->u.read_answer.shared
                                                            : NULL;

    if (!shared || tail_of(m)->len <= envelope->buf.len / 2)
        return;
    KVI_ASSERT(kvi_shared_has(envelope, *tail_of(m)));
    *shared = envelope;
}

/* Encodes the body of a valid message whose tail was emptied, and writes tail_len as the length of
 * that tail. Returns the end of the written bytes. */
static uint8_t *put_body(uint8_t *p, kvi_wire_message *m, size_t tail_len)
{
    kvi_field_writer w = {p, 0, KV_OK, NULL};

    if (m->kind == KVI_WIRE_APPLY)
        (void)kvi_wire_code_apply(KVI_WIRE_WRITING(&w), &m->u.apply);
    else if (m->kind == KVI_WIRE_READ_ANSWER)
        (void)kvi_wire_code_read_answer(KVI_WIRE_WRITING(&w), &m->u.read_answer);
    else
        (void)kvi_wire_code_fragment(KVI_WIRE_WRITING(&w), &m->u.fragment);
    /* The message was encoded with an empty tail, so its last byte is the tail's length, 0. */
    KVI_ASSERT(w.p && w.p[-1] == 0);
    return kvi_put_varint(w.p - 1, tail_len);
}

/* Returns the length of a message without its length prefix. len includes the prefix. */
static size_t body_len(size_t len)
{
    size_t body = len - 1;

    while (kvi_varint_len(body) + body > len)
        body--;
    return body;
}

int kvi_wire_add_head(kvi_buf *b, const kvi_wire_message *message)
{
    kvi_wire_message m = *message;
    kvi_slice *tail = tail_of(&m);
    size_t len = kvi_wire_message_len(message), tail_len = tail->len;
    uint32_t count = kvi_wire_count(b);
    uint8_t *p;
    int err;

    if (len == 0 || len > KVI_WIRE_ENVELOPE_MAX - b->len || count == KVI_WIRE_MESSAGES_MAX) {
        err = kvi_wire_add(b, message); /* fails, and sets the error detail */
        KVI_ASSERT(err);
        return err;
    }
    err = kvi_buf_reserve(b, len - tail_len);
    if (err)
        return err;
    tail->len = 0;
    p = kvi_put_varint(b->data + b->len, body_len(len));
    *p++ = (uint8_t)m.kind;
    p = put_body(p, &m, tail_len);
    b->len += len - tail_len;
    KVI_ASSERT(p == b->data + b->len);
    kvi_put_u32(b->data + KVI_WIRE_AT_COUNT, count + 1);
    return KV_OK;
}

void kvi_wire_finish_parts(kvi_buf *b, const kvi_slice *tail, size_t count)
{
    kvi_slice summed[1 + KVI_WIRE_TAIL_PARTS_MAX];
    size_t len = b->len;

    KVI_ASSERT(b->len >= KVI_WIRE_HEADER_LEN && count <= KVI_WIRE_TAIL_PARTS_MAX);
    summed[0] = kvi_slice_of(b->data + KVI_WIRE_AT_UUID, b->len - KVI_WIRE_AT_UUID);
    for (size_t i = 0; i < count; i++) {
        summed[1 + i] = tail[i];
        len += tail[i].len;
    }
    KVI_ASSERT(len <= KVI_WIRE_ENVELOPE_MAX);
    kvi_put_u32(b->data + KVI_WIRE_AT_BODY_LEN, (uint32_t)(len - KVI_WIRE_HEADER_LEN));
    kvi_put_u64(b->data + KVI_WIRE_AT_CHECKSUM, kvi_hash64_parts(summed, 1 + count));
}
