/*
 * The messages between nodes: one struct for each kind. Their bytes: wire_format.h; encoding and
 * decoding: envelope.h.
 *
 * 1. Slices are borrowed: from the envelope if the message was decoded, from the caller if it is to
 *    be encoded. They are valid as long as those bytes stay in place.
 * 2. Objects, contexts, ring documents and gossip are opaque here: the module that reads them
 *    checks them.
 * 3. A decoded message is within the limits of wire_format.h, its enums have values named here, and
 *    its lists are well-formed. The encoder refuses the same messages as the decoder.
 * 4. Numbers that come from a client's request (flags, r, w, durability, condition) are passed on
 *    unchecked. The module that uses them checks them.
 *
 * Used by gossip, replication, coordinator and node, on the node's owner thread.
 */
#ifndef KVI_WIRE_MESSAGE_H
#define KVI_WIRE_MESSAGE_H

#include "base/slice.h"
#include "wire/items.h"
#include "wire/message_ring.h"
#include "wire/wire_format.h"

/* ---- clients that are not members: clients/client_session.h ----------------------------------
 * */

/** The first message of each envelope from a client: identifies it. */
typedef struct kvi_wire_session {
    kvi_slice address; /* the client's own address */
    bool ask;          /* requests a SESSION_ANSWER */
    uint64_t known;    /* `known` of the last SESSION_ANSWER; 0: there was none */
    uint64_t next;     /* lower bound for the number of its next write with witnesses */
} kvi_wire_session;

/** The members that are alive, as far as the sender knows. */
typedef struct kvi_wire_session_answer {
    uint64_t known;       /* identifies this list; not 0 */
    kvi_wire_items items; /* kvi_wire_contact; empty if the client has this list already */
} kvi_wire_session_answer;

/* ---- gossip: pings, pongs, digests and deltas, distinguished in the body ----------------- */

typedef struct kvi_wire_gossip {
    kvi_slice body;
} kvi_wire_gossip;

/* ---- requests ---------------------------------------------------------------------------- */

/** A node that a write is offered to, and its session. */
typedef struct kvi_wire_witness {
    uint64_t node, session_id;
} kvi_wire_witness;

/** A client's write, sent to its coordinator. PUT and DELETE have a key and no items, and DELETE
 *  has no value. BATCH has items (kvi_wire_op), and neither a key nor a value. */
typedef struct kvi_wire_forward {
    uint64_t seq;
    uint8_t op; /* enum kvi_wire_op_kind */
    uint32_t flags;
    uint8_t r, w, durability, condition;
    uint64_t timeout_ns; /* the remaining time */
    uint64_t ttl_ms;
    uint32_t space;
    kvi_slice key, value;
    kvi_slice context;
    kvi_wire_items items;
    /* Only in FORWARD_WITNESSED and FINISH: */
    kvi_wire_write_id write;
    uint8_t witness_count; /* FINISH: 0 */
    kvi_wire_witness witnesses[KVI_WIRE_WITNESSES];
} kvi_wire_forward;

typedef struct kvi_wire_forward_answer {
    uint64_t seq;
    int32_t err;
    bool definitive; /* the write was not executed, and never will be under this sequence number */
    uint8_t acks, primaries, fallbacks, durability;
    kvi_slice context;
    kvi_slice object; /* the siblings, with KV_ESIBLINGS; otherwise empty */
    kvi_slice detail;
} kvi_wire_forward_answer;

/* ---- replicas ---------------------------------------------------------------------------- */

/** kvi_wire_apply.flags. Unknown bits are refused. */
enum {
    KVI_WIRE_APPLY_REPAIR = 1u << 0, /* read repair: this replica was stale */
    KVI_WIRE_APPLY_HANDOFF = 1u << 1 /* delivers a hint to its owner */
};

/** Objects of one token, for the receiver to merge with its own. */
typedef struct kvi_wire_apply {
    uint64_t id;
    uint32_t space;
    uint64_t token;
    uint8_t durability;
    uint8_t flags;
    uint64_t hint_for;    /* the node for which the receiver keeps them as a fallback replica; 0:
                             they are its own */
    uint64_t generation;  /* of the objects (replica/generations.h) */
    kvi_wire_items items; /* kvi_wire_object, at least one */
} kvi_wire_apply;

typedef struct kvi_wire_apply_ack {
    uint64_t id;
    int32_t err;
    uint8_t durability;
    kvi_slice newer; /* the stored object, if last write wins and its stamp is newer; else empty */
} kvi_wire_apply_ack;

/* ---- writes survive their coordinator: replica/witness.h --------------------------------- */

/** A witness's answer about a write, or about all writes of an offer. */
enum kvi_wire_verdict {
    KVI_WIRE_VERDICT_TAKEN = 1, /* the witness holds the version */
    KVI_WIRE_VERDICT_NEVER = 2, /* it does not hold the version, and never will take it */
    KVI_WIRE_VERDICT_NOT_COVERED =
        3, /* offers only: it does not take this version, because it holds others that the offer
              does not cover */
    KVI_WIRE_VERDICT_UNKNOWN =
        4, /* it does not know whether it took the version, and does not take it
                                  now */
    KVI_WIRE_VERDICT_OUTDATED =
        5 /* offers only: a later generation has begun; offered again in that one, the version may
             be taken */
};

/** Objects that only their coordinator has. The witness merges them with its own if it accepts the
 *  offer. */
typedef struct kvi_wire_offer {
    kvi_wire_apply apply;        /* hint_for and flags are 0 */
    uint64_t witness_session_id; /* the session of the witness; any other one ignores the offer */
    bool strict;                 /* accept only if the objects cover all versions stored there */
    bool direct; /* strict, and the witness is the arbiter (coordinator/origin_direct.c) */
    /* kvi_wire_offered. Older versions name none for a write of the coordinator's own clients. */
    kvi_wire_items offered;
} kvi_wire_offer;

/** Sent when the objects are readable, and again when they have the requested durability. */
typedef struct kvi_wire_offer_answer {
    uint64_t id;
    uint8_t said; /* enum kvi_wire_verdict */
    uint8_t durability;
    uint64_t refused;       /* bit mask of the writes that it will never take */
    uint64_t generation;    /* of `objects` */
    kvi_wire_items objects; /* kvi_wire_object; NOT_COVERED only: the witness's own objects */
} kvi_wire_offer_answer;

/** The origin asks whether a witness took a write. If it did not, it must never take it. */
typedef struct kvi_wire_claim {
    uint64_t id; /* request id */
    kvi_wire_write_id write;
    uint64_t witness_session_id;
} kvi_wire_claim;

typedef struct kvi_wire_claim_answer {
    uint64_t id, number;
    uint8_t said; /* enum kvi_wire_verdict, except NOT_COVERED and OUTDATED */
} kvi_wire_claim_answer;

/** The coordinator asks the origin to leave a write to it, and not to claim the write. */
typedef struct kvi_wire_keep {
    uint64_t id, seq; /* seq: that of the FORWARD_WITNESSED */
} kvi_wire_keep;

typedef struct kvi_wire_keep_answer {
    uint64_t id;
    bool kept; /* false: another node has the write, or no client waits for it any more */
} kvi_wire_keep_answer;

/* ---- registers: the keys of strong keyspaces (replica/vote.h) ----------------------------- */

/** kvi_wire_register.what */
enum { KVI_WIRE_REGISTER_READ = 1, KVI_WIRE_REGISTER_PREPARE = 2, KVI_WIRE_REGISTER_ACCEPT = 3 };

/** kvi_wire_register.flags. Unknown bits are refused. */
enum {
    KVI_WIRE_REGISTER_BRIEF = 1u << 0, /* READ: the answer needs no version */
    KVI_WIRE_REGISTER_PUTS = 1u << 1   /* PREPARE: for a put, so a full disk refuses it */
};

/** Asks a replica for its vote on a register. */
typedef struct kvi_wire_register {
    uint64_t id, epoch; /* epoch: of the sender's ring document */
    uint32_t space;
    uint64_t token;
    uint8_t what, flags;
    uint32_t floor;         /* the highest that the sender knows (replica/ballot_floor.h) */
    uint64_t counter, node; /* the ballot; 0 for a READ. PREPARE with counter 0: the replica
                               chooses it */
    kvi_slice key;
    kvi_slice version; /* ACCEPT: the proposed version, an object; otherwise empty */
} kvi_wire_register;

typedef struct kvi_wire_register_answer {
    uint64_t id;
    int32_t err;      /* not 0: there is no vote, and the fields after floor are 0 */
    uint64_t epoch;   /* of the ring document known there, or see replica/removals.h */
    uint32_t floor;   /* the highest that the sender knows (replica/ballot_floor.h) */
    uint64_t counter; /* of the ballot that it has voted on */
    bool granted;
    bool restored;      /* the replica may have forgotten earlier votes (repair/restored.h) */
    uint8_t durability; /* of what the vote has changed */
    uint64_t seen_counter, seen_node; /* the ballot that was accepted last; if not granted, the one
                                         that was promised */
    kvi_slice version;                /* the version accepted with that ballot */
} kvi_wire_register_answer;

/** kvi_wire_read.flags. Unknown bits are refused. */
enum { KVI_WIRE_READ_DIGEST = 1u << 0 };

typedef struct kvi_wire_read {
    uint64_t id;
    uint32_t space;
    uint64_t token;
    uint8_t flags;
    kvi_slice key;
} kvi_wire_read;

/** The result of a READ. NONE: there is no object (err is KV_OK), or the read failed (err is the
 *  reason). DIGEST and OBJECT: only that field is set. NOT_OWNED: there is no object, and according
 *  to the ring document of that node it need not have one. */
enum kvi_wire_read_holds {
    KVI_WIRE_HOLDS_NONE = 0,
    KVI_WIRE_HOLDS_DIGEST = 1,
    KVI_WIRE_HOLDS_OBJECT = 2,
    KVI_WIRE_HOLDS_NOT_OWNED = 3
};

typedef struct kvi_wire_read_answer {
    uint64_t id;
    int32_t err;
    uint8_t holds; /* enum kvi_wire_read_holds */
    uint64_t digest;
    uint64_t generation; /* of the object or digest (replica/generations.h) */
    kvi_slice object;    /* set for KVI_WIRE_HOLDS_OBJECT, not empty */
} kvi_wire_read_answer;

/** Asks for objects in the order of (token, key), from after (token_from, key_after) to the last
 *  one of token_to. */
typedef struct kvi_wire_scan {
    uint64_t id;
    uint32_t space;
    uint64_t token_from, token_to;
    kvi_slice key_after;   /* empty: start at the first key of token_from */
    uint32_t limit, bytes; /* limits of the answer: entries, and their total size */
    bool around;           /* skip keys that cannot be read, and report holes */
} kvi_wire_scan;

typedef struct kvi_wire_scan_answer {
    uint64_t id;
    int32_t err;
    bool more;            /* a limit ended the page, not the end of the range */
    uint64_t generation;  /* of the partition of token_from (replica/generations.h) */
    bool holes;           /* unreadable keys may be missing */
    kvi_wire_items items; /* kvi_wire_entry */
} kvi_wire_scan_answer;

/** Asks for the sums of token ranges (antientropy/tree.h) under the ring of this epoch. The sum of
 *  a range with several partitions includes only those that both nodes serve reads for. */
typedef struct kvi_wire_tree {
    uint64_t id, epoch;
    kvi_wire_items spans; /* kvi_wire_span, at most KVI_WIRE_SPANS_MAX; together 1 to
                             KVI_WIRE_SUMS_MAX ranges */
} kvi_wire_tree;

typedef struct kvi_wire_tree_answer {
    uint64_t id;
    int32_t err;
    kvi_wire_items sums; /* kvi_wire_sum, one per range; none with an error */
} kvi_wire_tree_answer;

/** Like a SCAN, but asks for digests only. */
typedef struct kvi_wire_digests {
    uint64_t id;
    uint32_t space;
    uint64_t token_from, token_to;
    kvi_slice key_after;
    uint32_t limit;
} kvi_wire_digests;

typedef struct kvi_wire_digests_answer {
    uint64_t id;
    int32_t err;
    bool more;
    kvi_wire_items items; /* kvi_wire_digest */
} kvi_wire_digests_answer;

/* ---- tombstone collection: tombstones/gc.h ------------------------------------------ */

/** Asks which version of some keys a member has, or, when all members have agreed, makes it remove
 *  them. If an item gives the size of the object as 0, the object stays and its version vector is
 *  pruned (kvi_object_prune_actors()). */
typedef struct kvi_wire_collect {
    uint64_t id, epoch, generation;
    uint32_t space;
    bool remove;
    kvi_wire_items items; /* kvi_wire_digest, 1 to KVI_WIRE_COLLECT_MAX */
} kvi_wire_collect;

/** A member's answer about one key. */
enum {
    KVI_WIRE_HAS_NOTHING = 0,
    KVI_WIRE_HAS_IT = 1,   /* the version asked about, and it may be removed */
    KVI_WIRE_HAS_OTHER = 2 /* another version, or one that is too recent */
};

typedef struct kvi_wire_collect_answer {
    uint64_t id;
    int32_t err;
    uint64_t generation; /* with KV_ECONFLICT: the later generation that has begun; otherwise 0 */
    kvi_slice has;       /* one byte per key, KVI_WIRE_HAS_…; empty with an error */
} kvi_wire_collect_answer;

/** Tells the receiver that the objects which it sends of this partition are from before this
 *  generation. */
typedef struct kvi_wire_generation {
    uint32_t range; /* kvi_ring_range() */
    uint64_t generation;
} kvi_wire_generation;

/** Asks a member for its generations of all partitions, or answers that. */
typedef struct kvi_wire_generations {
    bool answer;
    kvi_slice list; /* answers only; format: wire_format.h. Partitions without a generation are left
                       out */
} kvi_wire_generations;

/** What the sender knows of the members that may hold keys of partitions that do not list them
 *  (tombstones/holders.h). The receiver answers with its own knowledge. */
typedef struct kvi_wire_holders {
    uint64_t epoch; /* of the document whose members and partitions are meant */
    bool answer;
    uint64_t generation;     /* the highest one of all reports */
    kvi_slice known, former; /* format: wire_format.h */
} kvi_wire_holders;

/** Asks for the generations of partitions whose preference lists the sender enters, or answers that
 *  (tombstones/handover.h). */
typedef struct kvi_wire_handover {
    uint64_t epoch; /* of the document with the plan */
    bool answer;
    kvi_slice list; /* format: wire_format.h */
} kvi_wire_handover;

/* ---- fragments: fragment.h ----------------------------------------------------------------- */

/** A part of an envelope that is longer than a message of the transport may be. */
typedef struct kvi_wire_fragment {
    uint64_t id; /* of the envelope, chosen by its sender */
    uint32_t index, count, total_len;
    kvi_slice bytes;
} kvi_wire_fragment;

/** kvi_wire_fragment_ack.index: the envelope is longer than this node accepts. Older versions
 *  ignore it. */
#define KVI_WIRE_FRAGMENT_TOO_LONG UINT32_MAX

typedef struct kvi_wire_fragment_ack {
    uint64_t id;
    uint32_t index;
} kvi_wire_fragment_ack;

/* ------------------------------------------------------------------------------------------- */

typedef struct kvi_wire_message {
    enum kvi_wire_kind kind;
    union {
        kvi_wire_join join;
        kvi_wire_join_answer join_answer;
        kvi_wire_ring_ask ring_ask;
        kvi_wire_ring_delta ring_delta;
        kvi_wire_progress_via progress_via;
        kvi_wire_adopted adopted;
        kvi_wire_ring ring;
        kvi_wire_change change;
        kvi_wire_change_answer change_answer;
        kvi_wire_propose propose;
        kvi_wire_vote vote;
        kvi_wire_plan plan;
        kvi_wire_session session;
        kvi_wire_session_answer session_answer;
        kvi_wire_progress_ask progress_ask;
        kvi_wire_progress progress;
        kvi_wire_unreached unreached;
        kvi_wire_compare compare;
        kvi_wire_compared compared;
        kvi_wire_former former;
        kvi_wire_features features;
        kvi_wire_identify identify;
        kvi_wire_clock clock;
        kvi_wire_watermarks watermarks;
        kvi_wire_gossip gossip;
        kvi_wire_forward forward;
        kvi_wire_forward_answer forward_answer;
        kvi_wire_apply apply;
        kvi_wire_apply_ack apply_ack;
        kvi_wire_read read;
        kvi_wire_read_answer read_answer;
        kvi_wire_scan scan;
        kvi_wire_scan_answer scan_answer;
        kvi_wire_tree tree;
        kvi_wire_tree_answer tree_answer;
        kvi_wire_digests digests;
        kvi_wire_digests_answer digests_answer;
        kvi_wire_collect collect;
        kvi_wire_collect_answer collect_answer;
        kvi_wire_generation generation;
        kvi_wire_generations generations;
        kvi_wire_holders holders;
        kvi_wire_handover handover;
        kvi_wire_offer offer;
        kvi_wire_offer_answer offer_answer;
        kvi_wire_claim claim;
        kvi_wire_claim_answer claim_answer;
        kvi_wire_keep keep;
        kvi_wire_keep_answer keep_answer;
        kvi_wire_register reg;
        kvi_wire_register_answer reg_answer;
        kvi_wire_fragment fragment;
        kvi_wire_fragment_ack fragment_ack;
    } u;
} kvi_wire_message;

/** Returns the name, such as "APPLY", for logs and traces; "?" if the kind is unknown. */
const char *kvi_wire_kind_name(enum kvi_wire_kind kind);

#endif
