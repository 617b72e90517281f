/*
 * Codecs of the messages between a cluster's nodes and clients that are not members; see codec.h.
 */
#include "wire/codec.h"

static void session_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_session *session = &m->u.session;

    kvi_field_put_bytes(w, session->address, KVI_WIRE_CONTACT_MAX);
    kvi_field_put_u8(w, session->ask);
    kvi_field_put_u64(w, session->known);
    kvi_field_put_varint(w, session->next);
}

static void session_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_session *session = &m->u.session;

    session->address = kvi_field_get_bytes(c, KVI_WIRE_CONTACT_MAX);
    session->ask = kvi_field_get_bool(c);
    session->known = kvi_field_get_u64(c);
    session->next = kvi_field_get_varint64(c);
}

static void answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_session_answer *answer = &m->u.session_answer;

    kvi_field_put_u64(w, answer->known);
    kvi_wire_put_items(w, answer->items);
}

static void answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_session_answer *answer = &m->u.session_answer;

    answer->known = kvi_field_get_u64(c);
    answer->items = kvi_wire_get_items(c);
}

static const char *answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_session_answer *answer = &m->u.session_answer;

    if (answer->known == 0)
        return "its list has no id";
    return kvi_wire_contacts_valid(answer->items) ? NULL : "its contacts are malformed";
}

const kvi_wire_codec kvi_wire_codec_session = {"SESSION", session_encode, session_decode, NULL};
const kvi_wire_codec kvi_wire_codec_session_answer = {"SESSION_ANSWER", answer_encode,
                                                      answer_decode, answer_wrong};
