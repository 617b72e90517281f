/*
 * The messages of the commit log of a KV_SERIALIZABLE cluster (commits/commit_log.h). Each struct
 * is followed by its codec, which defines its bytes (codec.h). The rules of message.h apply.
 * Commits, requests and pages are opaque here: commits/commit_format.h has their bytes.
 */
#ifndef KVI_WIRE_COMMIT_FORMAT_H
#define KVI_WIRE_COMMIT_FORMAT_H

#include "cluster/wire/codec.h"

/** The longest physical key, as the bound of a page. */
#define KVI_WIRE_PHYSICAL_KEY_MAX (KVI_WIRE_KEY_MAX + 16u)

enum {
    KVI_WIRE_HEAD_READ,    /* asks for the number of the last commit that was applied or accepted */
    KVI_WIRE_HEAD_PREPARE, /* also asks for a promise, and for the accepted commit */
    KVI_WIRE_HEAD_ACCEPT,  /* proposes `commit` */
    KVI_WIRE_HEAD_DECIDED, /* says that the commit with this number and id is decided; no answer */
    KVI_WIRE_HEAD_BUSY     /* says that a large commit is still being transmitted; no answer */
};

typedef struct kvi_wire_head {
    uint64_t id;
    uint8_t what;     /* KVI_WIRE_HEAD_… */
    uint64_t epoch;   /* of the sender's ring document */
    uint64_t counter; /* of the ballot, whose node is the sender */
    uint64_t number, commit_id;
    bool recovers; /* all members have promised the ballot, and the sender has the furthest copy */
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

/** What a member says of itself in each answer. */
typedef struct kvi_wire_copy_state {
    bool restored; /* it may have forgotten votes, and its copy may be of an abandoned history */
    bool whole;    /* its copy has all keys */
    uint64_t era, number, commit_id;          /* of the last commit that it has applied */
    uint64_t promised_counter, promised_node; /* the highest ballot that it knows */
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
    bool full;           /* its disk has no space for puts */
    bool logged;         /* it syncs its votes */
    uint64_t synced_end; /* it has durably applied the log up to this offset */
    /* The ballot with which it has accepted the next commit; counter 0: it has accepted none. */
    uint64_t accepted_counter, accepted_node;
    kvi_slice commit; /* after a PREPARE: that commit */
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
    uint64_t after;     /* the sender's slot must have this value before the first request */
    bool replaces;      /* the sender's messages with lower ids no longer matter */
    kvi_slice requests; /* in their order */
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
    uint64_t era, number, commit_id, end; /* of the last commit that the sender has applied */
    uint32_t bytes;     /* the limit for the commits, and for the page; one item may exceed it */
    kvi_slice from, to; /* the physical keys of the wanted page; both empty: there is none */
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
    /* KV_ENOTFOUND: the donor's log does not continue the asker's, so `last` has its last commit,
     * without the entries. */
    int32_t err;
    kvi_slice last;
    kvi_slice commits; /* those that follow the asker's last one, each as a byte string */
    bool has_page;     /* the page shows the keys as they are after the donor's last commit */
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
