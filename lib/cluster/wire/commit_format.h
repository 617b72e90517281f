/*
 * The messages of the commit log of a KV_SERIALIZABLE cluster (commits/commit_log.h). Each struct
 * is followed by its codec, which defines its bytes (codec.h). The rules of message.h apply.
 * Commits, requests and pages are opaque here: commits/commit_format.h has their bytes.
 */
#ifndef KVI_WIRE_COMMIT_FORMAT_H
#define KVI_WIRE_COMMIT_FORMAT_H

#include "cluster/wire/codec.h"

/** The length limit of a physical key. Messages carry such keys as the bounds of a page. */
#define KVI_WIRE_PHYSICAL_KEY_MAX (KVI_WIRE_KEY_MAX + 16u)

enum {
    KVI_WIRE_HEAD_READ,    /* asks for the number of the last commit that was applied or accepted */
    KVI_WIRE_HEAD_PREPARE, /* asks for a promise, the accepted commit and the last commit number */
    KVI_WIRE_HEAD_ACCEPT,  /* proposes `commit` */
    KVI_WIRE_HEAD_DECIDED, /* says that the commit with this number and id is decided; no answer */
    KVI_WIRE_HEAD_BUSY     /* says that a large commit is still being transmitted; no answer */
};

typedef struct kvi_wire_head {
    uint64_t id;
    uint8_t what;     /* KVI_WIRE_HEAD_… */
    uint64_t epoch;   /* the epoch of the sender's ring document */
    uint64_t counter; /* the Paxos ballot is (counter, sender) */
    uint64_t number, commit_id;
    /* True in a recovery after a restore: all members have promised the ballot, and the sender has
     * applied the most commits. */
    bool recovers;
    kvi_slice commit;
} kvi_wire_head;

KVI_WIRE_CODEC kvi_wire_code_head(kvi_wire_io io, kvi_wire_head *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u8(io, &m->what);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_varint64(io, &m->counter);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_u64(io, &m->commit_id);
    kvi_wire_bool(io, &m->recovers);
    kvi_wire_bytes(io, &m->commit, KVI_WIRE_ENVELOPE_MAX);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->what > KVI_WIRE_HEAD_BUSY)
        return "its request is not defined";
    return m->counter > KVI_WIRE_COUNTER_MAX ? "its ballot is too high" : NULL;
}

/** The state of a member's copy of the data, which it reports in each answer. */
typedef struct kvi_wire_copy_state {
    bool restored; /* the member may have forgotten votes, or have commits that were abandoned */
    bool whole;    /* the member's copy of the data is complete */
    uint64_t era, number, commit_id;          /* the last commit that the member has applied */
    uint64_t promised_counter, promised_node; /* the highest ballot that the member knows */
} kvi_wire_copy_state;

KVI_WIRE_CODEC kvi_wire_code_copy_state(kvi_wire_io io, kvi_wire_copy_state *m)
{
    kvi_wire_bool(io, &m->restored);
    kvi_wire_bool(io, &m->whole);
    kvi_wire_varint64(io, &m->era);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_u64(io, &m->commit_id);
    kvi_wire_varint64(io, &m->promised_counter);
    kvi_wire_u64(io, &m->promised_node);
    return (m->promised_counter | m->era) > KVI_WIRE_COUNTER_MAX ? "its ballot is too high" : NULL;
}

typedef struct kvi_wire_head_answer {
    uint64_t id;
    bool granted;
    bool full;           /* the member's disk has no space for puts */
    bool logged;         /* the member syncs its votes */
    uint64_t synced_end; /* the member has durably applied the commit log up to this offset */
    /* The ballot with which the member has accepted the next commit; counter 0: it has accepted
     * none. */
    uint64_t accepted_counter, accepted_node;
    kvi_slice commit; /* in the answer to a PREPARE: the commit that the member has accepted */
    kvi_wire_copy_state state;
} kvi_wire_head_answer;

KVI_WIRE_CODEC kvi_wire_code_head_answer(kvi_wire_io io, kvi_wire_head_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_bool(io, &m->granted);
    kvi_wire_bool(io, &m->full);
    kvi_wire_bool(io, &m->logged);
    kvi_wire_varint64(io, &m->synced_end);
    kvi_wire_varint64(io, &m->accepted_counter);
    kvi_wire_u64(io, &m->accepted_node);
    kvi_wire_bytes(io, &m->commit, KVI_WIRE_ENVELOPE_MAX);
    return kvi_wire_code_copy_state(io, &m->state);
}

typedef struct kvi_wire_submit {
    uint64_t id;
    /* Id of the sender's previous request. The new requests are admitted only if that is the
     * sender's last committed request, so that requests run once and in order. */
    uint64_t after;
    bool replaces;      /* this message supersedes the sender's messages with lower ids */
    kvi_slice requests; /* the encoded requests, in the order in which they must commit */
} kvi_wire_submit;

KVI_WIRE_CODEC kvi_wire_code_submit(kvi_wire_io io, kvi_wire_submit *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_u64(io, &m->after);
    kvi_wire_bool(io, &m->replaces);
    kvi_wire_bytes(io, &m->requests, KVI_WIRE_ENVELOPE_MAX);
    return NULL;
}

typedef struct kvi_wire_fetch {
    uint64_t id;
    uint64_t era, number, commit_id, end; /* the last commit that the sender has applied */
    /* Byte limit for the commits in the answer, and for its page of keys; one item may exceed
     * it. */
    uint32_t bytes;
    kvi_slice from, to; /* the key range of the wanted page; both empty: no page is wanted */
} kvi_wire_fetch;

KVI_WIRE_CODEC kvi_wire_code_fetch(kvi_wire_io io, kvi_wire_fetch *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->era);
    kvi_wire_varint64(io, &m->number);
    kvi_wire_u64(io, &m->commit_id);
    kvi_wire_varint64(io, &m->end);
    kvi_wire_varint32(io, &m->bytes);
    kvi_wire_bytes(io, &m->from, KVI_WIRE_PHYSICAL_KEY_MAX);
    kvi_wire_bytes(io, &m->to, KVI_WIRE_PHYSICAL_KEY_MAX);
    return NULL;
}

typedef struct kvi_wire_fetched {
    uint64_t id;
    /* KV_ENOTFOUND means that the sender's log does not continue that of the asking member. `last`
     * then has the sender's last commit, without its entries. */
    int32_t err;
    kvi_slice last;
    kvi_slice commits; /* the commits after the asking member's last one, each a byte string */
    bool has_page;     /* `page` is set, and shows the keys as of the sender's last commit */
    kvi_slice page;
    kvi_slice next; /* the first key after the page; empty: the page ends the wanted range */
    kvi_wire_copy_state state;
} kvi_wire_fetched;

KVI_WIRE_CODEC kvi_wire_code_fetched(kvi_wire_io io, kvi_wire_fetched *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_bytes(io, &m->last, KVI_WIRE_DOCUMENT_MAX);
    kvi_wire_bytes(io, &m->commits, KVI_WIRE_ENVELOPE_MAX);
    kvi_wire_bool(io, &m->has_page);
    kvi_wire_bytes(io, &m->page, KVI_WIRE_ENVELOPE_MAX);
    kvi_wire_bytes(io, &m->next, KVI_WIRE_PHYSICAL_KEY_MAX);
    return kvi_wire_code_copy_state(io, &m->state);
}

#endif
