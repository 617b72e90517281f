/*
 * The messages of iterators: a survey of many partitions (replica/answers/survey.h), and its
 * answer. Each struct is followed by its codec, which defines its bytes (codec.h). The rules of
 * message.h apply.
 */
#ifndef KVI_WIRE_SURVEY_FORMAT_H
#define KVI_WIRE_SURVEY_FORMAT_H

#include "cluster/wire/codec.h"

#define KVI_WIRE_SURVEY_BITS_MAX 16u

/** kvi_wire_survey.flags. Unknown bits are refused. */
enum {
    /* The keyspace is strongly consistent, so also report a hash of the deleted keys. */
    KVI_WIRE_SURVEY_REGISTERS = 1u << 0,
    /* With the flag REGISTERS: list each deleted key instead of one hash. */
    KVI_WIRE_SURVEY_DELETED = 1u << 1,
    /** This survey covers the start of the iterator's page. Its last object may exceed the limits,
     *  so that the iterator advances even if that object is large. */
    KVI_WIRE_SURVEY_LEADS = 1u << 2,
    /** The message ends with the field `until`. */
    KVI_WIRE_SURVEY_UNTIL = 1u << 3,
    KVI_WIRE_SURVEY_FLAGS = (1u << 4) - 1
};

/** Asks for the keys of some partitions in the order of (token, key), starting after (token_from,
 *  key_after) and ending with token_to. A REVERSE_SURVEY asks in descending order for the keys of
 *  one token that are below key_after, or for all its keys if key_after is empty. */
typedef struct kvi_wire_survey {
    uint64_t id;
    uint32_t part;  /* tells apart the surveys that share an id; never 0 */
    uint64_t epoch; /* epoch of the sender's ring document */
    uint32_t space;
    uint8_t flags;
    uint8_t bits; /* the sender's ring has 2^bits partitions */
    uint64_t token_from, token_to;
    kvi_slice key_after; /* empty: start at the first key of token_from */
    kvi_slice prefix;    /* only keys with this prefix are wanted */
    uint64_t now_ms;     /* a value counts as expired if its expiry time is at most this */
    /* The most keys in the answer, and the most bytes of these keys and their objects. */
    uint32_t limit, bytes;
    kvi_wire_items cells; /* the partitions to survey, a list of kvi_wire_cell */
    /* The end of a survey of one token. The wanted keys are below `until`, or in a REVERSE_SURVEY
     * at or above it. Empty without KVI_WIRE_SURVEY_UNTIL. */
    kvi_slice until;
    bool reverse; /* true in a REVERSE_SURVEY; this field is not encoded */
} kvi_wire_survey;

KVI_WIRE_CODEC kvi_wire_code_survey(kvi_wire_io io, kvi_wire_survey *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->part);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_varint32(io, &m->space);
    kvi_wire_u8(io, &m->flags);
    kvi_wire_u8(io, &m->bits);
    kvi_wire_u64(io, &m->token_from);
    kvi_wire_u64(io, &m->token_to);
    kvi_wire_bytes(io, &m->key_after, KVI_WIRE_KEY_MAX);
    kvi_wire_bytes(io, &m->prefix, KVI_WIRE_KEY_MAX);
    kvi_wire_varint64(io, &m->now_ms);
    kvi_wire_varint32(io, &m->limit);
    kvi_wire_varint32(io, &m->bytes);
    kvi_wire_list(io, &m->cells);
    if (m->flags & KVI_WIRE_SURVEY_UNTIL)
        kvi_wire_bytes(io, &m->until, KVI_WIRE_KEY_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->flags & ~(unsigned)KVI_WIRE_SURVEY_FLAGS)
        return "it has unknown flags";
    if (m->bits > KVI_WIRE_SURVEY_BITS_MAX)
        return "its ring has too many partitions";
    if (m->token_from > m->token_to)
        return "its range is reversed";
    if (m->flags & KVI_WIRE_SURVEY_UNTIL && (m->until.len == 0 || m->token_from != m->token_to))
        return "its end is empty, or it has an end and several tokens";
    return kvi_wire_cells_valid(m->cells) ? NULL : "its partitions are malformed";
}

typedef struct kvi_wire_survey_answer {
    uint64_t id;
    uint32_t part; /* copied from the request's `part`; 0: an error for all requests with this id */
    int32_t err;
    /* True if the answer might lack writes. In a strong keyspace, the cause is that the replica was
     * restored and may have forgotten votes (repair/restored.h). In other keyspaces, the cause is
     * that the replica refuses puts. */
    bool incomplete;
    /* True if a limit has ended the survey. The answer then covers all keys up to the last one in
     * `findings`, and all tokens below token_next. */
    bool more;
    uint64_t token_next;
    kvi_wire_items findings; /* a list of kvi_wire_finding */
} kvi_wire_survey_answer;

KVI_WIRE_CODEC kvi_wire_code_survey_answer(kvi_wire_io io, kvi_wire_survey_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->part);
    kvi_wire_err(io, &m->err);
    kvi_wire_bool(io, &m->incomplete);
    kvi_wire_bool(io, &m->more);
    kvi_wire_u64(io, &m->token_next);
    kvi_wire_list(io, &m->findings);
    if (!kvi_wire_checks(io))
        return NULL;
    return kvi_wire_findings_valid(m->findings) ? NULL : "its findings are malformed";
}

#endif
