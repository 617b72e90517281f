/*
 * Envelopes; see the header for the contract.
 */
#include "cluster/wire/envelope.h"

#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* The shortest message has one byte for its length, and one for its kind. */
#define MESSAGE_LEN_MIN 2u

/* Returns the checksum of all bytes after the checksum field. Magic and format, which precede it,
 * are compared directly. */
static uint64_t checksum(const uint8_t *envelope, size_t len)
{
    return kvi_hash64(envelope + KVI_WIRE_AT_UUID, len - KVI_WIRE_AT_UUID, 0);
}

kvi_wire_label kvi_wire_label_of(const kvi_wire_message *m)
{
    unsigned use = kvi_wire_row_of(m->kind)->id_use;
    bool labels = use == KVI_WIRE_ID_LONG_REQUEST || use == KVI_WIRE_ID_LONG_ANSWER;
    uint64_t id = kvi_wire_id_of(m);

    return (kvi_wire_label){m->kind, kvi_wire_is_background(id), labels ? id : 0};
}

kvi_wire_label kvi_wire_peek(kvi_slice beginning)
{
    const uint8_t *p = kvi_slice_bytes(beginning);
    kvi_field_reader c = {p + KVI_WIRE_HEADER_LEN, p + beginning.len, NULL};
    kvi_wire_label label = {0};
    unsigned kind;

    if (beginning.len <= KVI_WIRE_HEADER_LEN)
        return label;
    if (kvi_wire_next_kind((kvi_wire_reader){c.p, c.end, 1}) == KVI_WIRE_HISTORY)
        (void)kvi_field_get_bytes(&c, KVI_WIRE_ENVELOPE_MAX);
    (void)kvi_field_get_varint32(&c); /* skips the message's length */
    kind = kvi_field_get_u8(&c);
    if (kvi_wire_row_of(kind)->id_use != KVI_WIRE_ID_LONG_ANSWER)
        return label;
    label.kind = (enum kvi_wire_kind)kind;
    label.id = kvi_field_get_varint64(&c);
    label.background = kvi_wire_is_background(label.id);
    return label;
}

int kvi_wire_begin(kvi_buf *b, const kvi_wire_header *header)
{
    size_t old = b->len;
    int err;

    b->len = 0;
    err = kvi_buf_reserve(b, KVI_WIRE_HEADER_LEN);
    if (err) {
        b->len = old;
        return err;
    }
    b->len = KVI_WIRE_HEADER_LEN;
    memset(b->data, 0, KVI_WIRE_HEADER_LEN);
    kvi_put_u32(b->data + KVI_WIRE_AT_MAGIC, KVI_WIRE_MAGIC);
    kvi_put_u32(b->data + KVI_WIRE_AT_FORMAT, KVI_WIRE_FORMAT);
    memcpy(b->data + KVI_WIRE_AT_UUID, header->uuid, KVI_WIRE_UUID_LEN);
    kvi_put_u64(b->data + KVI_WIRE_AT_FROM_NODE, header->from_node);
    kvi_put_u64(b->data + KVI_WIRE_AT_FROM_SESSION, header->from_session_id);
    kvi_put_u64(b->data + KVI_WIRE_AT_TO_SESSION, header->to_session_id);
    kvi_put_u64(b->data + KVI_WIRE_AT_EPOCH, header->epoch);
    return KV_OK;
}

/* Test builds also validate the lists in the messages that a node has built itself. */
#ifdef KVI_CHECK_LOCKS
#define CHECKS_OWN_LISTS true
#else
#define CHECKS_OWN_LISTS false
#endif

/* Sets w->len to the encoded length of a message's kind and body, or w->err to the first error. */
static inline void measure(const kvi_wire_row *row, const kvi_wire_message *m, bool checks_lists,
                           kvi_field_writer *w)
{
    const char *why = "the operation has an unknown kind";

    if (row->measure)
        why = row->measure(w, m, checks_lists);
    else
        *w = (kvi_field_writer){NULL, 0, KV_OK, NULL};
    w->len++; /* counts the byte that holds the message's kind */
    if (KVI_UNLIKELY(why))
        kvi_field_writer_fail(w, KV_EINVAL, why);
    if (KVI_UNLIKELY(w->len > KVI_WIRE_ENVELOPE_MAX - KVI_WIRE_HEADER_LEN - KVI_VARINT32_MAX))
        kvi_field_writer_fail(w, KV_ETOOBIG, "it is longer than the limit");
}

size_t kvi_wire_message_len(const kvi_wire_message *message)
{
    kvi_field_writer w;

    measure(kvi_wire_row_of(message->kind), message, true, &w);
    return w.err ? 0 : kvi_varint_len(w.len) + w.len;
}

static inline int add(kvi_buf *b, const kvi_wire_message *message, size_t len_max,
                      bool checks_lists)
{
    const kvi_wire_row *row = kvi_wire_row_of(message->kind);
    uint32_t count = kvi_wire_count(b);
    kvi_field_writer w;
    size_t total;
    uint8_t *p;
    int err;

    measure(row, message, checks_lists, &w);
    if (w.err)
        return kvi_error_set(w.err, "cannot send a %s message: %s", row->name, w.why);
    total = kvi_varint_len(w.len) + w.len;
    if (count == KVI_WIRE_MESSAGES_MAX || b->len + total > len_max)
        return KVI_AGAIN;
    err = kvi_buf_reserve(b, total);
    if (err)
        return err;
    kvi_put_u32(b->data + KVI_WIRE_AT_COUNT, count + 1);
    p = kvi_put_varint(b->data + b->len, w.len);
    b->len += total;
    *p++ = (uint8_t)message->kind;
    p = row->encode(p, message);
    KVI_ASSERT(p == b->data + b->len);
    return KV_OK;
}

KVI_FLATTEN int kvi_wire_add_within(kvi_buf *b, const kvi_wire_message *message, size_t len_max)
{
    return add(b, message, len_max, CHECKS_OWN_LISTS);
}

int kvi_wire_add(kvi_buf *b, const kvi_wire_message *message)
{
    int err = add(b, message, KVI_WIRE_ENVELOPE_MAX, true);

    if (err != KVI_AGAIN)
        return err;
    return kvi_error_set(KV_ETOOBIG,
                         "an envelope of %u messages and %zu bytes has no space for %zu more; "
                         "its limit is fixed",
                         kvi_wire_count(b), b->len, kvi_wire_message_len(message));
}

uint32_t kvi_wire_count(const kvi_buf *b)
{
    KVI_ASSERT(b->len >= KVI_WIRE_HEADER_LEN);
    return kvi_get_u32(b->data + KVI_WIRE_AT_COUNT);
}

void kvi_wire_finish(kvi_buf *b)
{
    KVI_ASSERT(b->len >= KVI_WIRE_HEADER_LEN && b->len <= KVI_WIRE_ENVELOPE_MAX);
    kvi_put_u32(b->data + KVI_WIRE_AT_BODY_LEN, (uint32_t)(b->len - KVI_WIRE_HEADER_LEN));
    kvi_put_u64(b->data + KVI_WIRE_AT_CHECKSUM, checksum(b->data, b->len));
}

static int corrupt(const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "a message from another node is malformed: %s", why);
}

static int check_format(kvi_slice envelope)
{
    const uint8_t *p = kvi_slice_bytes(envelope);
    uint32_t format;

    if (envelope.len < KVI_WIRE_AT_CHECKSUM || kvi_get_u32(p + KVI_WIRE_AT_MAGIC) != KVI_WIRE_MAGIC)
        return corrupt("it is not a message of libkv");
    format = kvi_get_u32(p + KVI_WIRE_AT_FORMAT);
    if (format != KVI_WIRE_FORMAT)
        return kvi_error_set(KV_EFORMAT,
                             "a node sends messages of format %u, but this node supports %u",
                             format, KVI_WIRE_FORMAT);
    return KV_OK;
}

int kvi_wire_open(kvi_slice envelope, kvi_wire_header *header, kvi_wire_reader *reader)
{
    const uint8_t *p = kvi_slice_bytes(envelope);
    int err = check_format(envelope);
    uint32_t body_len, count;

    if (err)
        return err;
    if (envelope.len < KVI_WIRE_HEADER_LEN || envelope.len > KVI_WIRE_ENVELOPE_MAX)
        return corrupt("its length is out of range");
    body_len = kvi_get_u32(p + KVI_WIRE_AT_BODY_LEN);
    count = kvi_get_u32(p + KVI_WIRE_AT_COUNT);
    if (body_len != envelope.len - KVI_WIRE_HEADER_LEN)
        return corrupt("its length differs from the length in its header");
    if (kvi_get_u64(p + KVI_WIRE_AT_CHECKSUM) != checksum(p, envelope.len))
        return corrupt("its checksum does not match");
    if (count > KVI_WIRE_MESSAGES_MAX || count > body_len / MESSAGE_LEN_MIN)
        return corrupt("it has more messages than fit into its length");

    memcpy(header->uuid, p + KVI_WIRE_AT_UUID, KVI_WIRE_UUID_LEN);
    header->from_node = kvi_get_u64(p + KVI_WIRE_AT_FROM_NODE);
    header->from_session_id = kvi_get_u64(p + KVI_WIRE_AT_FROM_SESSION);
    header->to_session_id = kvi_get_u64(p + KVI_WIRE_AT_TO_SESSION);
    header->epoch = kvi_get_u64(p + KVI_WIRE_AT_EPOCH);
    reader->p = p + KVI_WIRE_HEADER_LEN;
    reader->end = p + envelope.len;
    reader->left = count;
    return KV_OK;
}

/* Reports a malformed message, and makes each further kvi_wire_next() fail: the reader is left with
 * one message to read, but no bytes. */
KVI_COLD static int spoil(kvi_wire_reader *r, const char *name, const char *why)
{
    r->p = r->end;
    r->left = 1;
    return kvi_error_set(KV_ECORRUPT, "a message %s from another node is malformed: %s", name, why);
}

static int decode(kvi_wire_reader *r, const kvi_wire_row *row, kvi_slice body, kvi_wire_message *m)
{
    kvi_field_reader c = {kvi_slice_bytes(body), kvi_slice_bytes(body) + body.len, NULL};
    const char *why = row->decode(&c, m);

    if (!kvi_field_reader_finish(&c))
        why = c.why;
    return why ? spoil(r, row->name, why) : KV_OK;
}

KVI_FLATTEN int kvi_wire_next(kvi_wire_reader *reader, kvi_wire_message *out)
{
    while (reader->left > 0) {
        kvi_field_reader c = {reader->p, reader->end, NULL};
        kvi_slice body = kvi_field_get_bytes(&c, KVI_WIRE_ENVELOPE_MAX);
        const kvi_wire_row *row;
        unsigned kind;

        if (c.why || body.len == 0)
            return spoil(reader, "without a length", c.why ? c.why : "it has no kind");
        reader->p = c.p;
        reader->left--;
        kind = *kvi_slice_bytes(body);
        row = kvi_wire_row_of(kind);
        if (!row->decode)
            continue;
        out->kind = (enum kvi_wire_kind)kind;
        return decode(reader, row, kvi_slice_of(kvi_slice_bytes(body) + 1, body.len - 1), out);
    }
    if (reader->p != reader->end)
        return spoil(reader, "after the last", "it has extra bytes");
    return KV_ENOTFOUND;
}
