/*
 * An envelope is one message of the transport. It has a header, which names the sender, the
 * receiver and the sender's ring epoch, and any number of messages. Bytes: wire_format.h.
 *
 *     kvi_wire_begin(&b, &header);                        kvi_wire_open(whole, &header, &r);
 *     kvi_wire_add(&b, &message);  any number of times    while (!(err = kvi_wire_next(&r, &m)))
 *     kvi_wire_finish(&b);         then b is sent             …
 *
 * 1. Everything that a reader returns was covered by the checksum, and is within the limits of
 *    wire_format.h. Reading allocates nothing.
 * 2. A failed kvi_wire_add() leaves the envelope unchanged: the caller can finish and send it, and
 *    add the message to the next envelope.
 * 3. The encoding is canonical: encoding a decoded message gives the same bytes.
 *
 * The checksum detects accidental damage, not forgery. The functions do no I/O and run on any
 * thread, but each buf and reader is used by one thread at a time.
 */
#ifndef KVI_WIRE_ENVELOPE_H
#define KVI_WIRE_ENVELOPE_H

#include "cluster/wire/message.h"
#include "system/base/buf.h"

typedef struct kvi_wire_header {
    /* The cluster's id; all zero if the sender has no cluster yet. */
    uint8_t uuid[KVI_WIRE_UUID_LEN];
    uint64_t from_node, from_session_id;
    uint64_t to_session_id; /* the receiver's session; 0: any session may receive it */
    uint64_t epoch;
} kvi_wire_header;

/** Identifies a message. A retransmission has the same label as the original, and no other message
 *  of that sender has it. id 0: the message cannot be identified. */
typedef struct kvi_wire_label {
    enum kvi_wire_kind kind;
    bool background; /* the message is background work; valid even if id is 0 */
    uint64_t id;
} kvi_wire_label;

kvi_wire_label kvi_wire_label_of(const kvi_wire_message *message);
/** If an envelope's first message is an answer, returns the label that identifies it. `beginning`
 *  may be only a prefix of the envelope. The checksum is not verified. */
kvi_wire_label kvi_wire_peek(kvi_slice beginning);

/** Empties b and writes the header there: KV_OK or KV_ENOMEM. */
int kvi_wire_begin(kvi_buf *b, const kvi_wire_header *header) KVI_NODISCARD;

/** Appends a copy of message to the envelope in b. KV_ETOOBIG: the envelope would exceed
 *  KVI_WIRE_ENVELOPE_MAX or KVI_WIRE_MESSAGES_MAX, or a field exceeds its own limit; KV_EINVAL: a
 *  field has a value that no reader accepts; KV_ENOMEM. */
int kvi_wire_add(kvi_buf *b, const kvi_wire_message *message) KVI_NODISCARD;
/** Like kvi_wire_add(), but returns KVI_AGAIN and adds nothing if the envelope is full, or would be
 *  longer than len_max, which is at most KVI_WIRE_ENVELOPE_MAX. Skips the validation of the
 *  message's lists, which must have been built by the put functions of items.h. */
int kvi_wire_add_within(kvi_buf *b, const kvi_wire_message *message, size_t len_max) KVI_NODISCARD;

/** Returns the number of bytes that kvi_wire_add() would append; 0 if the message is invalid. */
size_t kvi_wire_message_len(const kvi_wire_message *message);

uint32_t kvi_wire_count(const kvi_buf *b);

/** Writes the length and the checksum. b is then a complete envelope. More messages may be added,
 *  but then b must be finished again. */
void kvi_wire_finish(kvi_buf *b);

/** Reads the messages of an envelope in order. The members are private to envelope.c. */
typedef struct kvi_wire_reader {
    const uint8_t *p, *end;
    uint32_t left;
} kvi_wire_reader;

/** Checks an envelope as a whole. KV_EFORMAT: it has another format; KV_ECORRUPT: it is truncated
 *  or damaged, or is no envelope. reader borrows from envelope, which must outlive it. */
int kvi_wire_open(kvi_slice envelope, kvi_wire_header *header, kvi_wire_reader *reader)
    KVI_NODISCARD;

/** Returns the next message of a known kind, and skips the others. KV_ENOTFOUND: there are no more;
 *  KV_ECORRUPT: the message is malformed, *out is undefined, and each further call fails as well.
 *  Of out->u, only the member for the message's kind is set. */
int kvi_wire_next(kvi_wire_reader *reader, kvi_wire_message *out) KVI_NODISCARD;

/** Returns the kind of the next message, without decoding it; 0: there is none. */
static inline unsigned kvi_wire_next_kind(kvi_wire_reader reader)
{
    while (reader.p < reader.end && *reader.p++ & 0x80) /* skips the message's length */
        continue;
    return reader.p < reader.end ? *reader.p : 0;
}

/** Returns the kind of an envelope's first message, without checking anything; 0: there is none. */
static inline unsigned kvi_wire_first_kind(kvi_slice envelope)
{
    const uint8_t *p = envelope.data;

    if (envelope.len <= KVI_WIRE_HEADER_LEN)
        return 0;
    return kvi_wire_next_kind((kvi_wire_reader){p + KVI_WIRE_HEADER_LEN, p + envelope.len, 0});
}

#endif
