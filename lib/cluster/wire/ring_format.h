/*
 * The messages by which nodes join, and agree on the ring document.
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_RING_FORMAT_H
#define KVI_WIRE_RING_FORMAT_H

#include "cluster/wire/codec.h"

/** Asks to become a member. If the cluster holds data, the node must first show that it receives
 *  messages sent to its address: the cluster sends a number, the *proof*, to that address, and the
 *  node repeats its JOIN with that number. */
typedef struct kvi_wire_join {
    uint64_t node_id;
    uint16_t weight;
    kvi_slice zone;    /* may be empty; at most KVI_WIRE_NAME_MAX */
    kvi_slice address; /* at most KVI_WIRE_ADDRESS_MAX */
    uint64_t proof;    /* the proof from the JOIN_ANSWER; 0 in the first JOIN */
} kvi_wire_join;

KVI_WIRE_CODEC kvi_wire_code_join(kvi_wire_io io, kvi_wire_join *m)
{
    kvi_wire_u64(io, &m->node_id);
    kvi_wire_varint16(io, &m->weight);
    kvi_wire_bytes(io, &m->zone, KVI_WIRE_NAME_MAX);
    kvi_wire_bytes(io, &m->address, KVI_WIRE_ADDRESS_MAX);
    kvi_wire_varint64(io, &m->proof);
    return NULL;
}

typedef struct kvi_wire_join_answer {
    int32_t err; /* KV_OK or a KV_E… code, as in every message */
    kvi_slice detail;
    kvi_slice document;
    uint64_t proof; /* if not 0: there is no document yet; repeat the JOIN with this proof */
} kvi_wire_join_answer;

KVI_WIRE_CODEC kvi_wire_code_join_answer(kvi_wire_io io, kvi_wire_join_answer *m)
{
    kvi_wire_err(io, &m->err);
    kvi_wire_detail(io, &m->detail);
    kvi_wire_bytes(io, &m->document, KVI_WIRE_DOCUMENT_MAX);
    kvi_wire_varint64(io, &m->proof);
    return NULL;
}

typedef struct kvi_wire_ring_ask {
    uint64_t epoch_have;
} kvi_wire_ring_ask;

KVI_WIRE_CODEC kvi_wire_code_ring_ask(kvi_wire_io io, kvi_wire_ring_ask *m)
{
    kvi_wire_varint64(io, &m->epoch_have);
    return NULL;
}

typedef struct kvi_wire_ring {
    kvi_slice document;
} kvi_wire_ring;

KVI_WIRE_CODEC kvi_wire_code_ring(kvi_wire_io io, kvi_wire_ring *m)
{
    kvi_wire_bytes(io, &m->document, KVI_WIRE_DOCUMENT_MAX);
    return NULL;
}

/** A ring document as the difference to an earlier one (membership/spread.c). */
typedef struct kvi_wire_ring_delta {
    uint64_t base; /* the epoch of the earlier document */
    /* The receiver forwards the delta to the members with node ids in (its own id, last]. */
    uint64_t last;
    kvi_slice bytes;
} kvi_wire_ring_delta;

KVI_WIRE_CODEC kvi_wire_code_ring_delta(kvi_wire_io io, kvi_wire_ring_delta *m)
{
    kvi_wire_varint64(io, &m->base);
    kvi_wire_u64(io, &m->last);
    kvi_wire_bytes(io, &m->bytes, KVI_WIRE_DOCUMENT_MAX);
    return NULL;
}

enum kvi_wire_change_type {
    KVI_WIRE_CHANGE_SERVE = 1,
    KVI_WIRE_CHANGE_ADD_SPACE = 2,
    KVI_WIRE_CHANGE_DROP_SPACE = 3
};

/** Asks a voter to change the ring. Only ADD_SPACE has a name and a policy; otherwise they are
 *  empty and zero. */
typedef struct kvi_wire_change {
    uint64_t id;
    uint8_t what;   /* enum kvi_wire_change_type */
    kvi_slice name; /* at most KVI_WIRE_NAME_MAX bytes */
    kvi_wire_policy policy;
    /* In a DROP_SPACE, the id of the keyspace. A name would let a late message drop a newer
     * keyspace of the same name. */
    uint32_t space;
} kvi_wire_change;

KVI_WIRE_CODEC kvi_wire_code_change(kvi_wire_io io, kvi_wire_change *m)
{
    kvi_wire_policy *p = &m->policy;

    kvi_wire_varint64(io, &m->id);
    kvi_wire_u8(io, &m->what);
    kvi_wire_bytes(io, &m->name, KVI_WIRE_NAME_MAX);
    kvi_wire_code_policy(io, p);
    if (m->what == KVI_WIRE_CHANGE_DROP_SPACE)
        kvi_wire_varint32(io, &m->space);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->what == KVI_WIRE_CHANGE_ADD_SPACE)
        return m->name.len == 0 ? "a new keyspace has no name" : NULL;
    if (m->what != KVI_WIRE_CHANGE_SERVE && m->what != KVI_WIRE_CHANGE_DROP_SPACE)
        return "a change has an unknown kind";
    if (m->name.len > 0 || p->n || p->r || p->w || p->mode || p->conflict || p->ttl_ms)
        return "a change has a name or a policy without need";
    return NULL;
}

typedef struct kvi_wire_change_answer {
    uint64_t id;
    int32_t err;
    kvi_slice detail;
    kvi_slice document;
} kvi_wire_change_answer;

KVI_WIRE_CODEC kvi_wire_code_change_answer(kvi_wire_io io, kvi_wire_change_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_detail(io, &m->detail);
    kvi_wire_bytes(io, &m->document, KVI_WIRE_DOCUMENT_MAX);
    return NULL;
}

/** A voter sends this to each other voter to agree on the ring document of an epoch (paxos/). The
 *  message asks the receiver either to promise to accept no lower ballot, or to accept a document
 *  at this ballot. The ballot is (counter, sender). */
typedef struct kvi_wire_propose {
    uint64_t epoch;
    bool accept;
    uint64_t counter;   /* the Paxos ballot counter, from 1 to KVI_WIRE_COUNTER_MAX */
    kvi_slice document; /* the document to accept; empty if accept is false */
} kvi_wire_propose;

static inline const char *kvi_wire_ballot_error(uint64_t counter)
{
    return counter == 0 || counter > KVI_WIRE_COUNTER_MAX ? "a ballot is out of range" : NULL;
}

KVI_WIRE_CODEC kvi_wire_code_propose(kvi_wire_io io, kvi_wire_propose *m)
{
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_bool(io, &m->accept);
    kvi_wire_varint64(io, &m->counter);
    kvi_wire_bytes(io, &m->document, KVI_WIRE_DOCUMENT_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->accept != (m->document.len > 0))
        return "it must have a document if it asks to accept one, and only then";
    return kvi_wire_ballot_error(m->counter);
}

/** Answers a PROPOSE, and repeats its first three fields. */
typedef struct kvi_wire_vote {
    uint64_t epoch;
    bool accept;
    uint64_t counter;
    bool granted;
    /** The last ballot that the voter has accepted or, if it refuses, the one that it has
     *  promised. */
    uint64_t seen_counter, seen_node;
    /* In a promise, the document of the last accepted ballot; otherwise empty. */
    kvi_slice document;
} kvi_wire_vote;

KVI_WIRE_CODEC kvi_wire_code_vote(kvi_wire_io io, kvi_wire_vote *m)
{
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_bool(io, &m->accept);
    kvi_wire_varint64(io, &m->counter);
    kvi_wire_bool(io, &m->granted);
    kvi_wire_varint64(io, &m->seen_counter);
    kvi_wire_u64(io, &m->seen_node);
    kvi_wire_bytes(io, &m->document, KVI_WIRE_DOCUMENT_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if ((m->granted && !m->accept && m->seen_counter > 0) != (m->document.len > 0))
        return "it must have a document if it reports an accepted ballot, and only then";
    if (m->seen_counter > KVI_WIRE_COUNTER_MAX)
        return "a ballot is out of range";
    return kvi_wire_ballot_error(m->counter);
}

#define KVI_WIRE_TRAIL_ENTRY_LEN 16u
/* Most bytes of a ring history. */
#define KVI_WIRE_TRAIL_MAX       ((size_t)1024 * KVI_WIRE_TRAIL_ENTRY_LEN)

/** The epochs and checksums of some of the sender's last ring documents. The receiver compares them
 *  with its own to detect a split brain (peers/trail.h). */
typedef struct kvi_wire_history {
    uint64_t since;   /* the oldest epoch whose checksum the sender still has */
    kvi_slice older;  /* consecutive (epoch, checksum) entries around the receiver's epoch */
    kvi_slice recent; /* the sender's newest entries, at least one */
} kvi_wire_history;

KVI_WIRE_CODEC kvi_wire_code_history(kvi_wire_io io, kvi_wire_history *m)
{
    kvi_wire_varint64(io, &m->since);
    kvi_wire_bytes(io, &m->older, KVI_WIRE_TRAIL_MAX);
    kvi_wire_bytes(io, &m->recent, KVI_WIRE_TRAIL_MAX);
    if (m->recent.len == 0 || (m->older.len | m->recent.len) % KVI_WIRE_TRAIL_ENTRY_LEN != 0)
        return "its entries are malformed";
    return NULL;
}

#endif
