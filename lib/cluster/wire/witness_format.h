/*
 * The messages with which libkv 0.5.0 lets a write survive its coordinator, the node that makes and
 * stores its version. That node first offers the version to one or two other replicas, the
 * *witnesses*. Later releases only answer these messages (coordinator/upgrade/upgrade.h). Each
 * struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h apply.
 */
#ifndef KVI_WIRE_WITNESS_FORMAT_H
#define KVI_WIRE_WITNESS_FORMAT_H

#include "cluster/wire/request_format.h"

/** Encodes or decodes a FORWARD_WITNESSED or FINISH message: the id of the write, the replicas to
 *  which it is offered (its witnesses), and then the fields of a FORWARD. */
KVI_WIRE_CODEC kvi_wire_code_with_witnesses(kvi_wire_io io, kvi_wire_forward *m)
{
    const char *why = kvi_wire_code_write_id(io, &m->write), *why_forward;

    kvi_wire_u8(io, &m->witness_count);
    if (io.reads && m->witness_count > KVI_WIRE_WITNESSES)
        kvi_field_reader_fail(io.reader, "a write has too many witnesses");
    for (unsigned i = 0; i < m->witness_count && i < KVI_WIRE_WITNESSES; i++) {
        kvi_wire_u64(io, &m->witnesses[i].node);
        kvi_wire_u64(io, &m->witnesses[i].session_id);
    }
    why_forward = kvi_wire_code_forward(io, m);
    return why ? why : why_forward;
}

KVI_WIRE_CODEC kvi_wire_code_forward_witnessed(kvi_wire_io io, kvi_wire_forward *m)
{
    const char *why = kvi_wire_code_with_witnesses(io, m);

    if (m->witness_count == 0 || m->witness_count > KVI_WIRE_WITNESSES)
        return "a write has no witness or too many";
    return why;
}

KVI_WIRE_CODEC kvi_wire_code_finish(kvi_wire_io io, kvi_wire_forward *m)
{
    const char *why = kvi_wire_code_with_witnesses(io, m);

    return m->witness_count > 0 ? "a write that was taken over has witnesses" : why;
}

/** The answer of a witness. A coordinator of release 0.5.0 offers a new version to a replica, the
 *  witness, before it stores that version itself. The answer is about one write, or about all
 *  writes of an offer. */
enum kvi_wire_verdict {
    /* The witness holds the version. */
    KVI_WIRE_VERDICT_TAKEN = 1,
    /* The witness does not hold the version, and will never accept it. */
    KVI_WIRE_VERDICT_NEVER = 2,
    /** Offers only: the witness refuses this version, because it stores versions that the offer's
     *  version vector does not cover. */
    KVI_WIRE_VERDICT_NOT_COVERED = 3,
    /** The witness does not know whether it took the version, and does not take it now. */
    KVI_WIRE_VERDICT_UNKNOWN = 4,
    /** Offers only: the witness has a newer tombstone generation than the offer. It can still take
     *  the version if that is offered again in the new generation. */
    KVI_WIRE_VERDICT_OUTDATED = 5
};

/** Offers a witness new versions, which the coordinator has not stored yet. If the witness accepts
 *  them, it merges them with its own objects. */
typedef struct kvi_wire_offer {
    kvi_wire_apply apply; /* hint_for and flags are 0 */
    /* The witness handles the offer only if this is its session id. */
    uint64_t witness_session_id;
    bool strict; /* accept only if the objects cover all versions that the witness stores */
    /* True if the sender is the write's origin, and the receiver the first primary. Implies
     * `strict`. */
    bool direct;
    /* The writes that the offer contains. Releases after 0.5.0 do not decode them. */
    kvi_wire_items offered;
} kvi_wire_offer;

KVI_WIRE_CODEC kvi_wire_code_offer(kvi_wire_io io, kvi_wire_offer *m)
{
    uint8_t rule = (uint8_t)(m->strict + m->direct);
    const char *why;

    kvi_wire_u64(io, &m->witness_session_id);
    kvi_wire_u8(io, &rule);
    if (io.reads) {
        kvi_field_reader_fail(io.reader, rule > 2 ? "the rule of an offer is unknown" : NULL);
        m->strict = rule > 0;
        m->direct = rule == 2;
    }
    kvi_wire_list(io, &m->offered);
    why = kvi_wire_code_apply(io, &m->apply);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->apply.flags || m->apply.hint_for)
        return "an offer has flags or a hint";
    if (m->direct && (!m->strict || m->offered.count == 0))
        return "a direct offer is not strict, or names no write";
    return why;
}

/** Answers an OFFER. A witness (a replica that was offered a write) sends it when the objects are
 *  readable, and again when they have the requested durability. */
typedef struct kvi_wire_offer_answer {
    uint64_t id;
    uint8_t said; /* enum kvi_wire_verdict */
    uint8_t durability;
    uint64_t refused;    /* a bit for each write that the witness will never accept */
    uint64_t generation; /* the tombstone generation of `objects` */
    /* Only with the verdict NOT_COVERED: the witness's own objects, as kvi_wire_object items. */
    kvi_wire_items objects;
} kvi_wire_offer_answer;

KVI_WIRE_CODEC kvi_wire_code_offer_answer(kvi_wire_io io, kvi_wire_offer_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u8(io, &m->said);
    kvi_wire_u8(io, &m->durability);
    kvi_wire_u64(io, &m->refused);
    kvi_wire_varint64(io, &m->generation);
    kvi_wire_list(io, &m->objects);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->said == 0 || m->said > KVI_WIRE_VERDICT_OUTDATED)
        return "its answer to an offer is unknown";
    if (m->said != KVI_WIRE_VERDICT_NOT_COVERED && m->objects.count > 0)
        return "it has objects, although its answer needs none";
    return io.trusts_lists || kvi_wire_objects_valid(m->objects) ? NULL
                                                                 : "its objects are malformed";
}

/** The node where a write began asks a witness whether it took the write. A witness that has not
 *  taken the write must refuse it from then on. */
typedef struct kvi_wire_claim {
    uint64_t id;
    kvi_wire_write_id write;
    uint64_t witness_session_id;
} kvi_wire_claim;

KVI_WIRE_CODEC kvi_wire_code_claim(kvi_wire_io io, kvi_wire_claim *m)
{
    const char *why;

    kvi_wire_varint64(io, &m->id);
    why = kvi_wire_code_write_id(io, &m->write);
    kvi_wire_u64(io, &m->witness_session_id);
    return why;
}

typedef struct kvi_wire_claim_answer {
    uint64_t id, number;
    uint8_t said; /* enum kvi_wire_verdict, except NOT_COVERED and OUTDATED */
} kvi_wire_claim_answer;

KVI_WIRE_CODEC kvi_wire_code_claim_answer(kvi_wire_io io, kvi_wire_claim_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_u8(io, &m->said);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->said != KVI_WIRE_VERDICT_TAKEN && m->said != KVI_WIRE_VERDICT_NEVER &&
        m->said != KVI_WIRE_VERDICT_UNKNOWN)
        return "its answer about a write is unknown";
    return NULL;
}

/** The write's coordinator asks the node that forwarded the write (its origin) to promise that no
 *  other node will be allowed to finish it. */
typedef struct kvi_wire_keep {
    uint64_t id, seq; /* seq is the number of the write's FORWARD_WITNESSED message */
} kvi_wire_keep;

KVI_WIRE_CODEC kvi_wire_code_keep(kvi_wire_io io, kvi_wire_keep *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->seq);
    return NULL;
}

typedef struct kvi_wire_keep_answer {
    uint64_t id;
    bool kept; /* false: another node has the write, or no client waits for it any more */
} kvi_wire_keep_answer;

KVI_WIRE_CODEC kvi_wire_code_keep_answer(kvi_wire_io io, kvi_wire_keep_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_bool(io, &m->kept);
    return NULL;
}

#endif
