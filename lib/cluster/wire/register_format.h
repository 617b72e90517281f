/*
 * The messages of strong keyspaces: votes on registers (replica/answers/vote.h).
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_REGISTER_FORMAT_H
#define KVI_WIRE_REGISTER_FORMAT_H

#include "cluster/wire/codec.h"

enum { KVI_WIRE_REGISTER_READ = 1, KVI_WIRE_REGISTER_PREPARE = 2, KVI_WIRE_REGISTER_ACCEPT = 3 };

/** kvi_wire_register.flags. Unknown bits are refused. */
enum {
    KVI_WIRE_REGISTER_BRIEF = 1u << 0, /* in a READ: the answer omits the version */
    /* Marks the PREPARE of a put, which a replica with a full disk refuses. */
    KVI_WIRE_REGISTER_PUTS = 1u << 1,
    /* In an ACCEPT: the key cannot move to its new owners without this version, so a replica stores
     * it even if its disk is full. */
    KVI_WIRE_REGISTER_NEEDED = 1u << 2,
    /* In a READ or PREPARE: the message includes expired_ms. */
    KVI_WIRE_REGISTER_EXPIRED = 1u << 3,
    /* In an ACCEPT: a client waits for this version, so a replica with a full disk still stores it
     * while reserved disk space is available. */
    KVI_WIRE_REGISTER_AWAITED = 1u << 4,
    /* In a READ: asks for the stored version without its value. */
    KVI_WIRE_REGISTER_BARE = 1u << 5,
    /* In a PREPARE: the message includes rank and hold_ms. These two fields ask for a guard: a
     * short time in which the replica refuses other proposers (replica/acceptor/guards.h). */
    KVI_WIRE_REGISTER_GUARD = 1u << 6
};

typedef struct kvi_wire_register {
    uint64_t id, epoch; /* epoch is that of the sender's ring document */
    uint32_t space;
    uint64_t token;
    uint8_t what, flags;
    /* The highest ballot floor that the sender has heard of. A replica refuses all ballots below
     * its own floor (replica/acceptor/ballot_floor.h). */
    uint32_t floor;
    /** The ballot, which is 0 for a READ. In a PREPARE, a counter of 0 means that the replica
     *  chooses the counter. */
    uint64_t counter, node;
    kvi_slice key;
    kvi_slice version; /* in an ACCEPT, the proposed object; otherwise empty */
    /* If a version has expired by this time, the answer omits its value; 0: not set. */
    uint64_t expired_ms;
    /* If proposers compete for an exclusive hold (guard) on the key, the lowest rank wins. */
    uint64_t rank;
    uint32_t hold_ms; /* how long the replica is to refuse other proposers; 0: not at all */
} kvi_wire_register;

static inline unsigned kvi_wire_register_flags(uint8_t what)
{
    if (what == KVI_WIRE_REGISTER_READ)
        return KVI_WIRE_REGISTER_BRIEF | KVI_WIRE_REGISTER_BARE | KVI_WIRE_REGISTER_EXPIRED;
    if (what == KVI_WIRE_REGISTER_PREPARE)
        return KVI_WIRE_REGISTER_PUTS | KVI_WIRE_REGISTER_EXPIRED | KVI_WIRE_REGISTER_GUARD;
    return KVI_WIRE_REGISTER_NEEDED | KVI_WIRE_REGISTER_AWAITED;
}

KVI_WIRE_CODEC kvi_wire_code_register(kvi_wire_io io, kvi_wire_register *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_varint32(io, &m->space);
    kvi_wire_u64(io, &m->token);
    kvi_wire_u8(io, &m->what);
    kvi_wire_u8(io, &m->flags);
    kvi_wire_varint32(io, &m->floor);
    kvi_wire_varint64(io, &m->counter);
    kvi_wire_u64(io, &m->node);
    kvi_wire_bytes(io, &m->key, KVI_WIRE_KEY_MAX);
    kvi_wire_bytes(io, &m->version, KVI_WIRE_ENVELOPE_MAX);
    if (m->flags & KVI_WIRE_REGISTER_EXPIRED)
        kvi_wire_varint64(io, &m->expired_ms);
    if (m->flags & KVI_WIRE_REGISTER_GUARD) {
        kvi_wire_varint64(io, &m->rank);
        kvi_wire_varint32(io, &m->hold_ms);
    }
    if (!kvi_wire_checks(io))
        return NULL;
    if ((m->flags & KVI_WIRE_REGISTER_EXPIRED) && m->expired_ms > INT64_MAX)
        return "its time is out of range";
    if (m->what < KVI_WIRE_REGISTER_READ || m->what > KVI_WIRE_REGISTER_ACCEPT)
        return "its kind of request is unknown";
    if (m->flags & ~kvi_wire_register_flags(m->what))
        return "it has unknown flags";
    if (m->key.len == 0)
        return "its key is empty";
    if ((m->what == KVI_WIRE_REGISTER_READ && m->counter != 0) ||
        (m->what == KVI_WIRE_REGISTER_ACCEPT && m->counter == 0) ||
        m->counter > KVI_WIRE_COUNTER_MAX || m->floor > KVI_WIRE_FLOOR_MAX)
        return "its ballot is out of range";
    if ((m->what == KVI_WIRE_REGISTER_ACCEPT) != (m->version.len > 0))
        return "it lacks the version to accept, or has one without need";
    return NULL;
}

typedef struct kvi_wire_register_answer {
    uint64_t id;
    int32_t err; /* if not 0, the replica has not voted, and the fields after `floor` are 0 */
    /** The sender's ring epoch. If the bit KVI_REMOVALS_REPORTED is set, the field instead holds an
     *  upper bound for the ballot counters of the versions of this key that the replica has removed
     *  (replica/acceptor/removals.h). */
    uint64_t epoch;
    /* Each replica has a lowest ballot that it accepts; the highest such floor that the sender
     * knows. */
    uint32_t floor;
    uint64_t counter; /* the counter of the ballot that the replica has voted on */
    bool granted;
    bool restored;      /* the replica may have forgotten earlier votes (repair/restored.h) */
    uint8_t durability; /* how durably the replica has stored this vote */
    /* The last ballot that the replica has accepted or, if it refuses, the one that it has
     * promised. */
    uint64_t seen_counter, seen_node;
    kvi_slice version; /* the version accepted with the ballot (seen_counter, seen_node) */
} kvi_wire_register_answer;

KVI_WIRE_CODEC kvi_wire_code_register_answer(kvi_wire_io io, kvi_wire_register_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_varint32(io, &m->floor);
    kvi_wire_varint64(io, &m->counter);
    kvi_wire_bool(io, &m->granted);
    kvi_wire_bool(io, &m->restored);
    kvi_wire_u8(io, &m->durability);
    kvi_wire_varint64(io, &m->seen_counter);
    kvi_wire_u64(io, &m->seen_node);
    kvi_wire_bytes(io, &m->version, KVI_WIRE_ENVELOPE_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->err && (m->granted || m->restored || m->counter != 0 || m->seen_counter != 0 ||
                   m->version.len > 0))
        return "it has both an error and a vote";
    if (m->counter > KVI_WIRE_COUNTER_MAX || m->seen_counter > KVI_WIRE_COUNTER_MAX ||
        m->floor > KVI_WIRE_FLOOR_MAX)
        return "its ballot is out of range";
    if (m->version.len > 0 && (!m->granted || m->seen_counter == 0))
        return "it has a version that was not accepted";
    return NULL;
}

/** Asks a replica to do a get for a read-only client (coordinator/read/proxy.h). */
typedef struct kvi_wire_proxy_get {
    uint64_t id;
    uint32_t space;
    uint32_t timeout_ms; /* how much longer the sender waits */
    kvi_slice key;
} kvi_wire_proxy_get;

KVI_WIRE_CODEC kvi_wire_code_proxy_get(kvi_wire_io io, kvi_wire_proxy_get *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->space);
    kvi_wire_varint32(io, &m->timeout_ms);
    kvi_wire_bytes(io, &m->key, KVI_WIRE_KEY_MAX);
    return kvi_wire_checks(io) && m->key.len == 0 ? "its key is empty" : NULL;
}

typedef struct kvi_wire_proxy_answer {
    uint64_t id;
    int32_t err;
    uint8_t acks, durability;
    kvi_slice context;
    kvi_slice object; /* the encoded version */
    kvi_slice detail;
} kvi_wire_proxy_answer;

KVI_WIRE_CODEC kvi_wire_code_proxy_answer(kvi_wire_io io, kvi_wire_proxy_answer *m)
{
    bool valid;

    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    valid = kvi_wire_constant(io, 0);
    kvi_wire_u8(io, &m->acks);
    valid &= kvi_wire_constant(io, 0);
    valid &= kvi_wire_constant(io, 0);
    kvi_wire_u8(io, &m->durability);
    kvi_wire_bytes(io, &m->context, KVI_WIRE_CONTEXT_MAX);
    kvi_wire_bytes(io, &m->object, KVI_WIRE_ENVELOPE_MAX);
    kvi_wire_detail(io, &m->detail);
    return kvi_wire_checks(io) && !valid ? "a constant byte has another value" : NULL;
}

#endif
