/*
 * The messages about the nodes themselves, and about clients that are not members.
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_NODE_FORMAT_H
#define KVI_WIRE_NODE_FORMAT_H

#include "cluster/wire/codec.h"

typedef struct kvi_wire_gossip {
    kvi_slice body;
} kvi_wire_gossip;

KVI_WIRE_CODEC kvi_wire_code_gossip(kvi_wire_io io, kvi_wire_gossip *m)
{
    kvi_wire_bytes(io, &m->body, KVI_WIRE_GOSSIP_MAX);
    return NULL;
}

typedef struct kvi_wire_features {
    uint64_t features; /* KVI_FEATURE_…; unknown bits belong to later versions */
    bool answer;       /* the sender has the receiver's features, and wants no reply */
} kvi_wire_features;

KVI_WIRE_CODEC kvi_wire_code_features(kvi_wire_io io, kvi_wire_features *m)
{
    kvi_wire_varint64(io, &m->features);
    kvi_wire_bool(io, &m->answer);
    return NULL;
}

/** Asks for the receiver's node id, which arrives in the envelope header of the answer
 *  (peers/address_check.h). */
typedef struct kvi_wire_identify {
    uint64_t token; /* random; the answer repeats it */
    bool answer;
} kvi_wire_identify;

KVI_WIRE_CODEC kvi_wire_code_identify(kvi_wire_io io, kvi_wire_identify *m)
{
    kvi_wire_u64(io, &m->token);
    kvi_wire_bool(io, &m->answer);
    return NULL;
}

/** Carries the sender's wall clock time. Unless `answer` is set, it asks for the receiver's
 *  time. */
typedef struct kvi_wire_clock {
    uint64_t asked_ns; /* monotonic clock of the requesting node; the answer repeats it */
    uint64_t wall_ms;  /* the sender's wall clock, in ms since 1970 UTC */
    /* The cluster time that the sender uses; 0 if the clocks have not agreed on one. */
    uint64_t time_ms;
    bool answer;
} kvi_wire_clock;

KVI_WIRE_CODEC kvi_wire_code_clock(kvi_wire_io io, kvi_wire_clock *m)
{
    kvi_wire_varint64(io, &m->asked_ns);
    kvi_wire_varint64(io, &m->wall_ms);
    kvi_wire_varint64(io, &m->time_ms);
    kvi_wire_bool(io, &m->answer);
    return NULL;
}

/** The point up to which the writes of a node's session are on disk (identity/watermarks.h). */
typedef struct kvi_wire_watermark {
    uint64_t session_id, era;
    uint64_t seq; /* a sequence number of the node's storage engine; 0: there is no watermark */
} kvi_wire_watermark;

/** Carries the sender's own watermark, which says how far it has synced (era and seq), and the
 *  receiver's last watermark as the sender remembers it (yours). */
typedef struct kvi_wire_watermarks {
    uint64_t era, seq;
    /* The node that the watermark in `yours` belongs to. That node is normally the receiver. It is
     * another node in two cases: the receiver is a new member that inherits the watermark, or the
     * receiver has taken over the other node's address. */
    uint64_t to;
    kvi_wire_watermark yours;
    bool ask; /* asks the receiver to answer with a WATERMARKS message of its own */
} kvi_wire_watermarks;

KVI_WIRE_CODEC kvi_wire_code_watermarks(kvi_wire_io io, kvi_wire_watermarks *m)
{
    kvi_wire_bool(io, &m->ask);
    kvi_wire_varint64(io, &m->era);
    kvi_wire_varint64(io, &m->seq);
    kvi_wire_u64(io, &m->to);
    kvi_wire_u64(io, &m->yours.session_id);
    kvi_wire_varint64(io, &m->yours.era);
    kvi_wire_varint64(io, &m->yours.seq);
    return NULL;
}

/** A probe that passes through the queues of a link and back, to measure their delay
 *  (peers/link.h). The answer echoes the numeric fields, which only the asking node interprets. */
typedef struct kvi_wire_receipt {
    uint64_t sent_ns, bytes;
    uint32_t envelope_bytes;
    bool answer;
    bool urgent;  /* this probe and its answer bypass the send queues */
    bool waiting; /* the sender has client requests that wait for admission (port/background.h) */
} kvi_wire_receipt;

KVI_WIRE_CODEC kvi_wire_code_receipt(kvi_wire_io io, kvi_wire_receipt *m)
{
    kvi_wire_varint64(io, &m->sent_ns);
    kvi_wire_varint64(io, &m->bytes);
    kvi_wire_varint32(io, &m->envelope_bytes);
    kvi_wire_bool(io, &m->answer);
    kvi_wire_bool(io, &m->urgent);
    kvi_wire_bool(io, &m->waiting);
    return NULL;
}

/** A step of the poll for hints (replica/answers/hint_poll.h). A replica asks, and the answer says
 *  that the member keeps no hints. A member revokes that, and the answer confirms the
 *  revocation. */
typedef struct kvi_wire_hint_poll {
    uint64_t id; /* the answer repeats it */
    bool revokes;
    bool answer;
} kvi_wire_hint_poll;

KVI_WIRE_CODEC kvi_wire_code_hint_poll(kvi_wire_io io, kvi_wire_hint_poll *m)
{
    kvi_wire_u64(io, &m->id);
    kvi_wire_bool(io, &m->revokes);
    kvi_wire_bool(io, &m->answer);
    return NULL;
}

/** Identifies a client. Each envelope from a client begins with this message. */
typedef struct kvi_wire_session {
    kvi_slice address; /* the client's own address */
    bool ask;          /* requests a SESSION_ANSWER */
    uint64_t known;    /* id of the member list that the client has received last; 0: none */
    /* Always 1, and not used. Nodes of release 0.6.0 require the field. */
    uint64_t next;
} kvi_wire_session;

KVI_WIRE_CODEC kvi_wire_code_session(kvi_wire_io io, kvi_wire_session *m)
{
    kvi_wire_bytes(io, &m->address, KVI_WIRE_CONTACT_MAX);
    kvi_wire_bool(io, &m->ask);
    kvi_wire_u64(io, &m->known);
    kvi_wire_varint64(io, &m->next);
    return NULL;
}

/** The members that are alive, as far as the sender knows. */
typedef struct kvi_wire_session_answer {
    uint64_t known;       /* a nonzero id that identifies this member list */
    kvi_wire_items items; /* kvi_wire_contact; empty if the client has this list already */
} kvi_wire_session_answer;

KVI_WIRE_CODEC kvi_wire_code_session_answer(kvi_wire_io io, kvi_wire_session_answer *m)
{
    kvi_wire_u64(io, &m->known);
    kvi_wire_list(io, &m->items);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->known == 0)
        return "its list has no id";
    return kvi_wire_contacts_valid(m->items) ? NULL : "its contacts are malformed";
}

#endif
