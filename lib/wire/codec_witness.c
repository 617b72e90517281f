/*
 * Codecs of the messages that let a write survive its coordinator (replica/witness.h); see codec.h.
 */
#include "wire/codec.h"

/* --- FORWARD_WITNESSED, FINISH -------------------------------------------------------------- */

static void forward_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_forward *forward = &m->u.forward;

    kvi_wire_put_write_id(w, &forward->write);
    kvi_field_put_u8(w, forward->witness_count);
    for (unsigned i = 0; i < forward->witness_count && i < KVI_WIRE_WITNESSES; i++) {
        kvi_field_put_u64(w, forward->witnesses[i].node);
        kvi_field_put_u64(w, forward->witnesses[i].session_id);
    }
    kvi_wire_forward_encode(w, m);
}

static void forward_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_forward *forward = &m->u.forward;

    forward->write = kvi_wire_get_write_id(c);
    forward->witness_count = kvi_field_get_u8(c);
    if (forward->witness_count > KVI_WIRE_WITNESSES) {
        kvi_field_reader_fail(c, "a write has too many witnesses");
        forward->witness_count = 0;
    }
    for (unsigned i = 0; i < forward->witness_count; i++) {
        forward->witnesses[i].node = kvi_field_get_u64(c);
        forward->witnesses[i].session_id = kvi_field_get_u64(c);
    }
    kvi_wire_forward_decode(c, m);
}

static const char *witnessed_wrong(const kvi_wire_message *m)
{
    const char *why = kvi_wire_write_id_error(&m->u.forward.write);

    if (m->u.forward.witness_count == 0 || m->u.forward.witness_count > KVI_WIRE_WITNESSES)
        return "a write has no witness or too many";
    return why ? why : kvi_wire_forward_error(m);
}

static const char *finish_wrong(const kvi_wire_message *m)
{
    const char *why = kvi_wire_write_id_error(&m->u.forward.write);

    if (m->u.forward.witness_count > 0)
        return "a write that was taken over has witnesses";
    return why ? why : kvi_wire_forward_error(m);
}

/* --- OFFER ---------------------------------------------------------------------------------- */

static void offer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_offer *offer = &m->u.offer;
    kvi_wire_message apply = {.kind = KVI_WIRE_APPLY, .u.apply = offer->apply};

    kvi_field_put_u64(w, offer->witness_session_id);
    kvi_field_put_u8(w, (uint8_t)(offer->strict + offer->direct));
    kvi_wire_put_items(w, offer->offered);
    kvi_wire_codec_apply.encode(w, &apply);
}

static void offer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_offer *offer = &m->u.offer;
    kvi_wire_message apply = {.kind = KVI_WIRE_APPLY};
    uint8_t rule;

    offer->witness_session_id = kvi_field_get_u64(c);
    rule = kvi_field_get_u8(c);
    if (rule > 2)
        kvi_field_reader_fail(c, "the rule of an offer is unknown");
    offer->strict = rule > 0;
    offer->direct = rule == 2;
    offer->offered = kvi_wire_get_items(c);
    kvi_wire_codec_apply.decode(c, &apply);
    offer->apply = apply.u.apply;
}

static const char *offer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_offer *offer = &m->u.offer;
    kvi_wire_message apply = {.kind = KVI_WIRE_APPLY, .u.apply = offer->apply};

    if (offer->apply.flags || offer->apply.hint_for)
        return "an offer has flags or a hint";
    if (offer->direct && (!offer->strict || offer->offered.count == 0))
        return "a direct offer is not strict, or names no write";
    if (offer->offered.count > KVI_WIRE_OFFERED_MAX || !kvi_wire_offered_valid(offer->offered))
        return "the writes of an offer are malformed or too many";
    return kvi_wire_codec_apply.wrong(&apply);
}

static void offer_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_offer_answer *answer = &m->u.offer_answer;

    kvi_field_put_varint(w, answer->id);
    kvi_field_put_u8(w, answer->said);
    kvi_field_put_u8(w, answer->durability);
    kvi_field_put_u64(w, answer->refused);
    kvi_field_put_varint(w, answer->generation);
    kvi_wire_put_items(w, answer->objects);
}

static void offer_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_offer_answer *answer = &m->u.offer_answer;

    answer->id = kvi_field_get_varint64(c);
    answer->said = kvi_field_get_u8(c);
    answer->durability = kvi_field_get_u8(c);
    answer->refused = kvi_field_get_u64(c);
    answer->generation = kvi_field_get_varint64(c);
    answer->objects = kvi_wire_get_items(c);
}

static const char *offer_answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_offer_answer *answer = &m->u.offer_answer;

    if (answer->said == 0 || answer->said > KVI_WIRE_VERDICT_OUTDATED)
        return "its answer to an offer is unknown";
    if (answer->said != KVI_WIRE_VERDICT_NOT_COVERED && answer->objects.count > 0)
        return "it has objects, although its answer needs none";
    return kvi_wire_objects_valid(answer->objects) ? NULL : "its objects are malformed";
}

/* --- CLAIM, KEEP ---------------------------------------------------------------------------- */

static void claim_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.claim.id);
    kvi_wire_put_write_id(w, &m->u.claim.write);
    kvi_field_put_u64(w, m->u.claim.witness_session_id);
}

static void claim_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.claim.id = kvi_field_get_varint64(c);
    m->u.claim.write = kvi_wire_get_write_id(c);
    m->u.claim.witness_session_id = kvi_field_get_u64(c);
}

static const char *claim_wrong(const kvi_wire_message *m)
{
    return kvi_wire_write_id_error(&m->u.claim.write);
}

static void claim_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.claim_answer.id);
    kvi_field_put_varint(w, m->u.claim_answer.number);
    kvi_field_put_u8(w, m->u.claim_answer.said);
}

static void claim_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.claim_answer.id = kvi_field_get_varint64(c);
    m->u.claim_answer.number = kvi_field_get_varint64(c);
    m->u.claim_answer.said = kvi_field_get_u8(c);
}

static const char *claim_answer_wrong(const kvi_wire_message *m)
{
    uint8_t said = m->u.claim_answer.said;

    return said == KVI_WIRE_VERDICT_TAKEN || said == KVI_WIRE_VERDICT_NEVER ||
                   said == KVI_WIRE_VERDICT_UNKNOWN
               ? NULL
               : "its answer about a write is unknown";
}

static void keep_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.keep.id);
    kvi_field_put_varint(w, m->u.keep.seq);
}

static void keep_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.keep.id = kvi_field_get_varint64(c);
    m->u.keep.seq = kvi_field_get_varint64(c);
}

static void keep_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.keep_answer.id);
    kvi_field_put_u8(w, m->u.keep_answer.kept);
}

static void keep_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.keep_answer.id = kvi_field_get_varint64(c);
    m->u.keep_answer.kept = kvi_field_get_bool(c);
}

const kvi_wire_codec kvi_wire_codec_forward_witnessed = {"FORWARD_WITNESSED", forward_encode,
                                                         forward_decode, witnessed_wrong};
const kvi_wire_codec kvi_wire_codec_finish = {"FINISH", forward_encode, forward_decode,
                                              finish_wrong};
const kvi_wire_codec kvi_wire_codec_offer = {"OFFER", offer_encode, offer_decode, offer_wrong};
const kvi_wire_codec kvi_wire_codec_offer_answer = {"OFFER_ANSWER", offer_answer_encode,
                                                    offer_answer_decode, offer_answer_wrong};
const kvi_wire_codec kvi_wire_codec_claim = {"CLAIM", claim_encode, claim_decode, claim_wrong};
const kvi_wire_codec kvi_wire_codec_claim_answer = {"CLAIM_ANSWER", claim_answer_encode,
                                                    claim_answer_decode, claim_answer_wrong};
const kvi_wire_codec kvi_wire_codec_keep = {"KEEP", keep_encode, keep_decode, NULL};
const kvi_wire_codec kvi_wire_codec_keep_answer = {"KEEP_ANSWER", keep_answer_encode,
                                                   keep_answer_decode, NULL};
