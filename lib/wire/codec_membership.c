/*
 * Codecs of the messages about the ring and its members; see codec.h.
 */
#include "wire/codec.h"

static void join_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_join *join = &m->u.join;

    kvi_field_put_u64(w, join->node_id);
    kvi_field_put_varint(w, join->weight);
    kvi_field_put_bytes(w, join->zone, KVI_WIRE_NAME_MAX);
    kvi_field_put_bytes(w, join->address, KVI_WIRE_ADDRESS_MAX);
    kvi_field_put_varint(w, join->proof);
}

static void join_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_join *join = &m->u.join;

    join->node_id = kvi_field_get_u64(c);
    join->weight = kvi_field_get_varint16(c);
    join->zone = kvi_field_get_bytes(c, KVI_WIRE_NAME_MAX);
    join->address = kvi_field_get_bytes(c, KVI_WIRE_ADDRESS_MAX);
    join->proof = kvi_field_get_varint64(c);
}

static void join_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_join_answer *answer = &m->u.join_answer;

    kvi_field_put_err(w, answer->err);
    kvi_wire_put_detail(w, answer->detail);
    kvi_field_put_bytes(w, answer->document, KVI_WIRE_DOCUMENT_MAX);
    kvi_field_put_varint(w, answer->proof);
}

static void join_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_join_answer *answer = &m->u.join_answer;

    answer->err = kvi_field_get_err(c);
    answer->detail = kvi_field_get_bytes(c, KVI_WIRE_DETAIL_MAX);
    answer->document = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
    answer->proof = kvi_field_get_varint64(c);
}

static void ring_ask_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.ring_ask.epoch_have);
}

static void ring_ask_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.ring_ask.epoch_have = kvi_field_get_varint64(c);
}

static void ring_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_bytes(w, m->u.ring.document, KVI_WIRE_DOCUMENT_MAX);
}

static void ring_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.ring.document = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
}

static void ring_delta_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.ring_delta.base);
    kvi_field_put_u64(w, m->u.ring_delta.last);
    kvi_field_put_bytes(w, m->u.ring_delta.bytes, KVI_WIRE_DOCUMENT_MAX);
}

static void ring_delta_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.ring_delta.base = kvi_field_get_varint64(c);
    m->u.ring_delta.last = kvi_field_get_u64(c);
    m->u.ring_delta.bytes = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
}

static void change_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_change *change = &m->u.change;

    kvi_field_put_varint(w, change->id);
    kvi_field_put_u8(w, change->what);
    kvi_field_put_bytes(w, change->name, KVI_WIRE_NAME_MAX);
    kvi_field_put_u8(w, change->policy.n);
    kvi_field_put_u8(w, change->policy.r);
    kvi_field_put_u8(w, change->policy.w);
    kvi_field_put_u8(w, change->policy.mode);
    kvi_field_put_u8(w, change->policy.conflict);
    kvi_field_put_varint(w, change->policy.ttl_ms);
    if (change->what == KVI_WIRE_CHANGE_DROP_SPACE)
        kvi_field_put_varint(w, change->space);
}

static void change_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_change *change = &m->u.change;

    change->id = kvi_field_get_varint64(c);
    change->what = kvi_field_get_u8(c);
    change->name = kvi_field_get_bytes(c, KVI_WIRE_NAME_MAX);
    change->policy.n = kvi_field_get_u8(c);
    change->policy.r = kvi_field_get_u8(c);
    change->policy.w = kvi_field_get_u8(c);
    change->policy.mode = kvi_field_get_u8(c);
    change->policy.conflict = kvi_field_get_u8(c);
    change->policy.ttl_ms = kvi_field_get_varint64(c);
    change->space = change->what == KVI_WIRE_CHANGE_DROP_SPACE ? kvi_field_get_varint32(c) : 0;
}

static const char *change_wrong(const kvi_wire_message *m)
{
    const kvi_wire_change *change = &m->u.change;
    const kvi_wire_policy *p = &change->policy;
    bool any_policy = p->n || p->r || p->w || p->mode || p->conflict || p->ttl_ms;

    if (change->what == KVI_WIRE_CHANGE_ADD_SPACE)
        return change->name.len == 0 ? "a new keyspace has no name" : NULL;
    if (change->what != KVI_WIRE_CHANGE_SERVE && change->what != KVI_WIRE_CHANGE_DROP_SPACE)
        return "a change has an unknown kind";
    return change->name.len > 0 || any_policy ? "a change has a name or a policy without need"
                                              : NULL;
}

static void change_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_change_answer *answer = &m->u.change_answer;

    kvi_field_put_varint(w, answer->id);
    kvi_field_put_err(w, answer->err);
    kvi_wire_put_detail(w, answer->detail);
    kvi_field_put_bytes(w, answer->document, KVI_WIRE_DOCUMENT_MAX);
}

static void change_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_change_answer *answer = &m->u.change_answer;

    answer->id = kvi_field_get_varint64(c);
    answer->err = kvi_field_get_err(c);
    answer->detail = kvi_field_get_bytes(c, KVI_WIRE_DETAIL_MAX);
    answer->document = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
}

static void propose_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_propose *propose = &m->u.propose;

    kvi_field_put_varint(w, propose->epoch);
    kvi_field_put_u8(w, propose->accept);
    kvi_field_put_varint(w, propose->counter);
    kvi_field_put_bytes(w, propose->document, KVI_WIRE_DOCUMENT_MAX);
}

static void propose_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_propose *propose = &m->u.propose;

    propose->epoch = kvi_field_get_varint64(c);
    propose->accept = kvi_field_get_bool(c);
    propose->counter = kvi_field_get_varint64(c);
    propose->document = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
}

static const char *counter_wrong(uint64_t counter)
{
    return counter == 0 || counter > KVI_WIRE_COUNTER_MAX ? "a ballot is out of range" : NULL;
}

static const char *propose_wrong(const kvi_wire_message *m)
{
    const kvi_wire_propose *propose = &m->u.propose;

    if (propose->accept != (propose->document.len > 0))
        return "it must have a document if it asks to accept one, and only then";
    return counter_wrong(propose->counter);
}

static void vote_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_vote *vote = &m->u.vote;

    kvi_field_put_varint(w, vote->epoch);
    kvi_field_put_u8(w, vote->accept);
    kvi_field_put_varint(w, vote->counter);
    kvi_field_put_u8(w, vote->granted);
    kvi_field_put_varint(w, vote->seen_counter);
    kvi_field_put_u64(w, vote->seen_node);
    kvi_field_put_bytes(w, vote->document, KVI_WIRE_DOCUMENT_MAX);
}

static void vote_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_vote *vote = &m->u.vote;

    vote->epoch = kvi_field_get_varint64(c);
    vote->accept = kvi_field_get_bool(c);
    vote->counter = kvi_field_get_varint64(c);
    vote->granted = kvi_field_get_bool(c);
    vote->seen_counter = kvi_field_get_varint64(c);
    vote->seen_node = kvi_field_get_u64(c);
    vote->document = kvi_field_get_bytes(c, KVI_WIRE_DOCUMENT_MAX);
}

static const char *vote_wrong(const kvi_wire_message *m)
{
    const kvi_wire_vote *vote = &m->u.vote;
    bool accepted = vote->granted && !vote->accept && vote->seen_counter > 0;

    if (accepted != (vote->document.len > 0))
        return "it must have a document if it reports an accepted ballot, and only then";
    if (vote->seen_counter > KVI_WIRE_COUNTER_MAX)
        return "a ballot is out of range";
    return counter_wrong(vote->counter);
}

static void gossip_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_bytes(w, m->u.gossip.body, KVI_WIRE_GOSSIP_MAX);
}

static void gossip_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.gossip.body = kvi_field_get_bytes(c, KVI_WIRE_GOSSIP_MAX);
}

static void features_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.features.features);
    kvi_field_put_u8(w, m->u.features.answer);
}

static void features_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.features.features = kvi_field_get_varint64(c);
    m->u.features.answer = kvi_field_get_bool(c);
}

static void identify_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_u64(w, m->u.identify.token);
    kvi_field_put_u8(w, m->u.identify.answer);
}

static void identify_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.identify.token = kvi_field_get_u64(c);
    m->u.identify.answer = kvi_field_get_bool(c);
}

static void clock_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.clock.asked_ns);
    kvi_field_put_varint(w, m->u.clock.wall_ms);
    kvi_field_put_varint(w, m->u.clock.time_ms);
    kvi_field_put_u8(w, m->u.clock.answer);
}

static void clock_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.clock.asked_ns = kvi_field_get_varint64(c);
    m->u.clock.wall_ms = kvi_field_get_varint64(c);
    m->u.clock.time_ms = kvi_field_get_varint64(c);
    m->u.clock.answer = kvi_field_get_bool(c);
}

static void watermarks_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_watermarks *marks = &m->u.watermarks;

    kvi_field_put_u8(w, marks->ask);
    kvi_field_put_varint(w, marks->era);
    kvi_field_put_varint(w, marks->seq);
    kvi_field_put_u64(w, marks->to);
    kvi_field_put_u64(w, marks->yours.session_id);
    kvi_field_put_varint(w, marks->yours.era);
    kvi_field_put_varint(w, marks->yours.seq);
}

static void watermarks_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_watermarks *marks = &m->u.watermarks;

    marks->ask = kvi_field_get_bool(c);
    marks->era = kvi_field_get_varint64(c);
    marks->seq = kvi_field_get_varint64(c);
    marks->to = kvi_field_get_u64(c);
    marks->yours.session_id = kvi_field_get_u64(c);
    marks->yours.era = kvi_field_get_varint64(c);
    marks->yours.seq = kvi_field_get_varint64(c);
}

const kvi_wire_codec kvi_wire_codec_watermarks = {"WATERMARKS", watermarks_encode,
                                                  watermarks_decode, NULL};
const kvi_wire_codec kvi_wire_codec_join = {"JOIN", join_encode, join_decode, NULL};
const kvi_wire_codec kvi_wire_codec_join_answer = {"JOIN_ANSWER", join_answer_encode,
                                                   join_answer_decode, NULL};
const kvi_wire_codec kvi_wire_codec_ring_ask = {"RING_ASK", ring_ask_encode, ring_ask_decode, NULL};
const kvi_wire_codec kvi_wire_codec_ring = {"RING", ring_encode, ring_decode, NULL};
const kvi_wire_codec kvi_wire_codec_ring_delta = {"RING_DELTA", ring_delta_encode,
                                                  ring_delta_decode, NULL};
const kvi_wire_codec kvi_wire_codec_change = {"CHANGE", change_encode, change_decode, change_wrong};
const kvi_wire_codec kvi_wire_codec_change_answer = {"CHANGE_ANSWER", change_answer_encode,
                                                     change_answer_decode, NULL};
const kvi_wire_codec kvi_wire_codec_propose = {"PROPOSE", propose_encode, propose_decode,
                                               propose_wrong};
const kvi_wire_codec kvi_wire_codec_vote = {"VOTE", vote_encode, vote_decode, vote_wrong};
const kvi_wire_codec kvi_wire_codec_identify = {"IDENTIFY", identify_encode, identify_decode, NULL};
const kvi_wire_codec kvi_wire_codec_clock = {"CLOCK", clock_encode, clock_decode, NULL};
const kvi_wire_codec kvi_wire_codec_features = {"FEATURES", features_encode, features_decode, NULL};
const kvi_wire_codec kvi_wire_codec_gossip = {"GOSSIP", gossip_encode, gossip_decode, NULL};
