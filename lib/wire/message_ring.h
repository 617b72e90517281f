/*
 * The messages about the ring and its members: a part of message.h, whose rules apply.
 */
#ifndef KVI_WIRE_MESSAGE_RING_H
#define KVI_WIRE_MESSAGE_RING_H

#include "base/slice.h"
#include "wire/items.h"

/** Asks to become a member. If the cluster holds data, the node must first show that it receives
 *  messages sent to its address: it repeats the JOIN with the proof that it was sent there. */
typedef struct kvi_wire_join {
    uint64_t node_id;
    uint16_t weight;
    kvi_slice zone;    /* may be empty; at most KVI_WIRE_NAME_MAX */
    kvi_slice address; /* at most KVI_WIRE_ADDRESS_MAX */
    uint64_t proof;    /* 0: none yet */
} kvi_wire_join;

typedef struct kvi_wire_join_answer {
    int32_t err;      /* KV_OK or a KV_E… code, as each err in this file */
    kvi_slice detail; /* for people; the encoder truncates it to KVI_WIRE_DETAIL_MAX */
    kvi_slice document;
    uint64_t proof; /* not 0: the JOIN must be repeated with this proof; there is no document yet */
} kvi_wire_join_answer;

/** Asks for the receiver's ring document, which is newer than that of the sender. */
typedef struct kvi_wire_ring_ask {
    uint64_t epoch_have;
} kvi_wire_ring_ask;

/** A ring document as the difference to an earlier one (membership/spread.c). */
typedef struct kvi_wire_ring_delta {
    uint64_t base; /* the epoch of the earlier one */
    uint64_t last; /* the receiver passes it on to the members above itself, up to this node id */
    kvi_slice bytes;
} kvi_wire_ring_delta;

typedef struct kvi_wire_ring {
    kvi_slice document;
} kvi_wire_ring;

enum kvi_wire_change_type {
    KVI_WIRE_CHANGE_SERVE = 1,
    KVI_WIRE_CHANGE_ADD_SPACE = 2,
    KVI_WIRE_CHANGE_DROP_SPACE = 3 /* KVI_FEATURE_DROP */
};

/** A keyspace's policy: the fields of kv_policy that the ring records. */
typedef struct kvi_wire_policy {
    uint8_t n, r, w, mode, conflict;
    uint64_t ttl_ms;
} kvi_wire_policy;

/** Asks a voter to change the ring. Only ADD_SPACE has a name and a policy; otherwise they are
 *  empty and zero. */
typedef struct kvi_wire_change {
    uint64_t id;
    uint8_t what;   /* enum kvi_wire_change_type */
    kvi_slice name; /* at most KVI_WIRE_NAME_MAX */
    kvi_wire_policy policy;
    /* DROP_SPACE: the id of the keyspace. By its name, a late message could drop a newer one. */
    uint32_t space;
} kvi_wire_change;

typedef struct kvi_wire_change_answer {
    uint64_t id;
    int32_t err;
    kvi_slice detail;
    kvi_slice document;
} kvi_wire_change_answer;

/** A voter sends this to each other voter to agree on the ring document of an epoch (paxos/). It
 *  asks the receiver to promise that it accepts no lower ballot, or to accept a document at this
 *  ballot. The ballot is (counter, sender). */
typedef struct kvi_wire_propose {
    uint64_t epoch;
    bool accept;
    uint64_t counter;   /* 1 to KVI_WIRE_COUNTER_MAX */
    kvi_slice document; /* the document to accept; empty if accept is false */
} kvi_wire_propose;

/** Answers a PROPOSE, and repeats its first three fields. */
typedef struct kvi_wire_vote {
    uint64_t epoch;
    bool accept;
    uint64_t counter;
    bool granted;
    uint64_t seen_counter, seen_node; /* the last ballot that it accepted; if not granted, the one
                                         that it promised */
    kvi_slice document;               /* the document accepted at that ballot; otherwise empty */
} kvi_wire_vote;

enum kvi_wire_plan_type {
    /* Begin the plan with this id and these steps, computed from the document of `epoch`. */
    KVI_WIRE_PLAN_BEGIN = 1,
    KVI_WIRE_PLAN_ABORT = 2, /* abort the plan with this id */
    KVI_WIRE_PLAN_LOSE = 3   /* declare the node of the one step lost forever */
};

/** Asks a voter to begin or abort a plan, or to declare a node lost. The answer is a
 *  CHANGE_ANSWER. */
typedef struct kvi_wire_plan {
    uint64_t id;
    uint8_t what;  /* enum kvi_wire_plan_type */
    uint64_t plan; /* the plan's id; LOSE: 0 */
    uint64_t epoch;
    kvi_wire_items steps; /* kvi_wire_step, at most KVI_WIRE_STEPS_MAX; ABORT: none */
} kvi_wire_plan;

/** Asks a member for its progress in moving partitions. */
typedef struct kvi_wire_progress_ask {
    uint64_t epoch; /* the sender's ring epoch */
    bool move;      /* all members have the document with the current plan, so data may move */
} kvi_wire_progress_ask;

typedef struct kvi_wire_progress {
    uint64_t epoch; /* of the ring document in force there */
    bool complete;  /* by that document no partition is left to fetch, nor to hand over before the
                       node leaves */
    int32_t err;    /* the error that blocks it; 0: none */
    uint64_t bytes_done, bytes; /* estimates */
    uint32_t partitions_done, partitions;
    uint64_t stored; /* total size of the stored data, an estimate */
} kvi_wire_progress;

/** A PROGRESS_ASK, or its answer, that a delegate passes on (decisions/delegates.c). */
typedef struct kvi_wire_progress_via {
    uint64_t asker, member;
    bool answer;
    bool move;                  /* of the request: as in PROGRESS_ASK */
    uint64_t unreached;         /* of the answer: as in UNREACHED; 0: none */
    kvi_wire_progress progress; /* the request has only the epoch */
} kvi_wire_progress_via;

/** Asks whether all members have adopted the ring document of this epoch, or answers that they have
 *  (decisions/adopted_by_all.c). */
typedef struct kvi_wire_adopted {
    uint64_t epoch;
    bool answer;
} kvi_wire_adopted;

/** Asks the receiver to compare its data with that of the member `node`, and to confirm it
 *  (rebalance/relay.h). epoch: that of the plan. */
typedef struct kvi_wire_compare {
    uint64_t id, epoch, node;
} kvi_wire_compare;

/** Answers a COMPARE. KV_OK: the sender has everything that the member had. */
typedef struct kvi_wire_compared {
    uint64_t id;
    int err;
} kvi_wire_compared;

/** Precedes a PROGRESS with KV_EUNAVAILABLE: the sender cannot reach this member, which has some of
 *  the data that it must fetch. */
typedef struct kvi_wire_unreached {
    uint64_t epoch; /* of the ring document that the data moves by */
    uint64_t node;
} kvi_wire_unreached;

/** Sent by a member that waits for its weight: the former node id of its directory
 *  (decisions/missed.c). */
typedef struct kvi_wire_former {
    uint64_t node; /* 0: none */
    bool gone;     /* the directory is the original of that node and not a copy, so that node cannot
                      return */
} kvi_wire_former;

/** The features of the sender. Each node sends them to each session of each peer
 *  (peers/features.h). */
typedef struct kvi_wire_features {
    uint64_t features; /* KVI_FEATURE_…; unknown bits belong to later versions */
    bool answer;       /* the sender knows the receiver's features */
} kvi_wire_features;

/** Asks for the receiver's node id. The header of the answer has it (peers/address_check.h).
 *  */
typedef struct kvi_wire_identify {
    uint64_t token; /* random; the answer repeats it */
    bool answer;
} kvi_wire_identify;

/** The sender's wall clock time, as a request for that of the receiver or as the answer. */
typedef struct kvi_wire_clock {
    uint64_t asked_ns; /* monotonic clock of the requesting node; the answer repeats it */
    uint64_t wall_ms;  /* since 1970, UTC */
    uint64_t time_ms;  /* the cluster time that the sender uses, if the clocks have agreed on one;
                          otherwise 0 */
    bool answer;
} kvi_wire_clock;

/** How far a session of a node has synced its writes (identity/watermarks.h). */
typedef struct kvi_wire_watermark {
    uint64_t session_id, era;
    uint64_t seq; /* a sequence number of its engine; 0: there is no watermark */
} kvi_wire_watermark;

/** The watermark of the sender's session, and the last one that the sender knows of the
 *  receiver. */
typedef struct kvi_wire_watermarks {
    uint64_t era, seq;
    uint64_t to; /* the node id of the receiver: another node may have its address by now */
    kvi_wire_watermark yours;
    bool ask; /* requests the same message from the receiver */
} kvi_wire_watermarks;

#endif
