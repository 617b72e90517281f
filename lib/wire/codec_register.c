/*
 * Codecs of the votes on registers (replica/vote.h); see codec.h.
 */
#include "wire/codec.h"

static void register_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_register *r = &m->u.reg;

    kvi_field_put_varint(w, r->id);
    kvi_field_put_varint(w, r->epoch);
    kvi_field_put_varint(w, r->space);
    kvi_field_put_u64(w, r->token);
    kvi_field_put_u8(w, r->what);
    kvi_field_put_u8(w, r->flags);
    kvi_field_put_varint(w, r->floor);
    kvi_field_put_varint(w, r->counter);
    kvi_field_put_u64(w, r->node);
    kvi_field_put_bytes(w, r->key, KVI_WIRE_KEY_MAX);
    kvi_field_put_bytes(w, r->version, KVI_WIRE_ENVELOPE_MAX);
}

static void register_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_register *r = &m->u.reg;

    r->id = kvi_field_get_varint64(c);
    r->epoch = kvi_field_get_varint64(c);
    r->space = kvi_field_get_varint32(c);
    r->token = kvi_field_get_u64(c);
    r->what = kvi_field_get_u8(c);
    r->flags = kvi_field_get_u8(c);
    r->floor = kvi_field_get_varint32(c);
    r->counter = kvi_field_get_varint64(c);
    r->node = kvi_field_get_u64(c);
    r->key = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    r->version = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
}

static const char *register_wrong(const kvi_wire_message *m)
{
    const kvi_wire_register *r = &m->u.reg;
    unsigned allowed = r->what == KVI_WIRE_REGISTER_READ      ? KVI_WIRE_REGISTER_BRIEF
                       : r->what == KVI_WIRE_REGISTER_PREPARE ? KVI_WIRE_REGISTER_PUTS
                                                              : 0;

    if (r->what < KVI_WIRE_REGISTER_READ || r->what > KVI_WIRE_REGISTER_ACCEPT)
        return "its kind of request is unknown";
    if (r->flags & ~allowed)
        return "it has unknown flags";
    if (r->key.len == 0)
        return "its key is empty";
    if ((r->what == KVI_WIRE_REGISTER_READ && r->counter != 0) ||
        (r->what == KVI_WIRE_REGISTER_ACCEPT && r->counter == 0) ||
        r->counter > KVI_WIRE_COUNTER_MAX || r->floor > KVI_WIRE_FLOOR_MAX)
        return "its ballot is out of range";
    if ((r->what == KVI_WIRE_REGISTER_ACCEPT) != (r->version.len > 0))
        return "it lacks the version to accept, or has one without need";
    return NULL;
}

static void answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_register_answer *a = &m->u.reg_answer;

    kvi_field_put_varint(w, a->id);
    kvi_field_put_err(w, a->err);
    kvi_field_put_varint(w, a->epoch);
    kvi_field_put_varint(w, a->floor);
    kvi_field_put_varint(w, a->counter);
    kvi_field_put_u8(w, a->granted);
    kvi_field_put_u8(w, a->restored);
    kvi_field_put_u8(w, a->durability);
    kvi_field_put_varint(w, a->seen_counter);
    kvi_field_put_u64(w, a->seen_node);
    kvi_field_put_bytes(w, a->version, KVI_WIRE_ENVELOPE_MAX);
}

static void answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_register_answer *a = &m->u.reg_answer;

    a->id = kvi_field_get_varint64(c);
    a->err = kvi_field_get_err(c);
    a->epoch = kvi_field_get_varint64(c);
    a->floor = kvi_field_get_varint32(c);
    a->counter = kvi_field_get_varint64(c);
    a->granted = kvi_field_get_bool(c);
    a->restored = kvi_field_get_bool(c);
    a->durability = kvi_field_get_u8(c);
    a->seen_counter = kvi_field_get_varint64(c);
    a->seen_node = kvi_field_get_u64(c);
    a->version = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
}

static const char *answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_register_answer *a = &m->u.reg_answer;

    if (a->err && (a->granted || a->restored || a->counter != 0 || a->seen_counter != 0 ||
                   a->version.len > 0))
        return "it has both an error and a vote";
    if (a->counter > KVI_WIRE_COUNTER_MAX || a->seen_counter > KVI_WIRE_COUNTER_MAX ||
        a->floor > KVI_WIRE_FLOOR_MAX)
        return "its ballot is out of range";
    if (a->version.len > 0 && (!a->granted || a->seen_counter == 0))
        return "it has a version that was not accepted";
    return NULL;
}

const kvi_wire_codec kvi_wire_codec_register = {"REGISTER", register_encode, register_decode,
                                                register_wrong};
const kvi_wire_codec kvi_wire_codec_register_answer = {"REGISTER_ANSWER", answer_encode,
                                                       answer_decode, answer_wrong};
