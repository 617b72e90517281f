/*
 * A write at its coordinator. Shared by the write*.c files.
 *
 *   WAITING -> READING_CONTEXT -> QUEUED -> DECIDING -> REPLICATING -> ENDING
 *
 * Only a delete without a context passes through READING_CONTEXT. A queued write is JOINED while
 * the leader of its group decides it. A write returns from DECIDING to BOUNDING until a higher
 * bound of the clock is durable, and to OFFERING until the witnesses have taken its version or have
 * all refused it. write.c lists all transitions.
 *
 *   write.c               the states, the update of this node's replica, the answer
 *   write_request.c       copies and checks the request; keeps the last of several writes to a key
 *   write_decide.c        creates the new version with its dot, under the lock of the token
 *   write_queue.c         queues the writes of a token while a version is offered to witnesses
 *   write_group.c         decides queued writes of the same key together
 *   write_offer.c         offers a version to witnesses before it is written here
 *   write_direct.c        a write whose only witness is the primary that comes first
 *   write_finish.c        replicates a write taken as a witness, after its coordinator failed
 *   write_slots.c         the primaries that must hold the write, and which ones do
 *   write_replicate.c     sends it to the other primaries and to fallback replicas, or keeps hints
 *   write_read_context.c  reads the versions that a delete without a context replaces
 *   write_renew.c         reads the object again if a tombstone collection begins meanwhile
 *
 * 1. `told` is called once: when w nodes hold the write, at the timeout, or with a refusal.
 * 2. A refusal is definitive if and only if no write of this node's replica was attempted, and all
 *    witnesses that were offered a version have refused it. Apart from offers, no node is sent the
 *    object before it is readable here, unless a witness has taken it and this node's store cannot.
 * 3. A write that was given up before it is decided is never written: decide refuses it.
 * 4. Each slot stands for one primary. A slot is settled when its primary holds the write, or a
 *    fallback replica holds it with a hint, or this node has a hint for it. Until the answer, the
 *    primary is sent the write even if there is a hint here, because a hint alone does not count as
 *    an acknowledgement.
 * 5. Acknowledgements are counted per slot and per round. A primary and its fallback replica count
 *    once, because the fallback replica drops its copy when the primary has the write.
 *    Acknowledgements of an older stamp do not count. A replica that has a newer stamp instead of
 *    the write counts only if that version was written later. This is known once two primaries have
 *    taken the write. Otherwise an older write may have replaced this one.
 * 6. While the ring changes there are two lists of primaries, and w nodes of each must confirm. A
 *    node that is in both lists counts in both. The client gets the counts of the list that lacks
 *    more acknowledgements.
 * 7. A new ring document changes the slots of every write in progress (kvi_writer_follow_ring). So
 *    once a node has adopted a document, it acknowledges no write by an older one. When all nodes
 *    have adopted the target, new owners can therefore fetch every acknowledged write.
 */
#ifndef KVI_COORDINATOR_WRITE_H
#define KVI_COORDINATOR_WRITE_H

#include "coordinator/impl.h"

#define KVI_WRITER_ROUNDS                4u /* attempts to exceed the stamps of the replicas */
#define KVI_WRITER_SENDS_BEFORE_FALLBACK 2u /* unanswered sends before a fallback replica is used */
/* Requests to a fallback replica before the next one is used. */
#define KVI_WRITER_FALLBACK_SENDS        3u
#define KVI_WRITER_HINT_TRIES            3u  /* attempts to write a hint */
#define KVI_WRITER_CONTEXT_READS         64u /* concurrent reads for a batch with deletes */
/* Pause between checks while a generation begins. */
#define KVI_WRITER_RENEW_NS              (2 * KVI_MS_NS)

/* The primaries of both documents, one slot for this node's copy, and one for a hint that is being
 * written while the ring changes. */
#define KVI_WRITER_SLOTS (KVI_RING_HOLDERS_MAX + 2)

enum kvi_writer_state {
    KVI_WRITER_WAITING,
    KVI_WRITER_READING_CONTEXT,
    KVI_WRITER_QUEUED,
    KVI_WRITER_JOINED,
    KVI_WRITER_DECIDING,
    KVI_WRITER_BOUNDING,
    KVI_WRITER_OFFERING,
    KVI_WRITER_REPLICATING,
    KVI_WRITER_ENDING
};

/** One key of the write. The slices point into the writer's bytes. */
typedef struct kvi_writer_item {
    uint8_t op; /* KVI_WIRE_PUT, KVI_WIRE_DELETE */
    bool lww;
    bool collect;   /* a delete that must read the object first */
    bool collected; /* `seen` is the context of the object that was read */
    bool nothing;   /* the object does not exist */
    bool given_up;  /* superseded by a later write to the same key in the batch */
    uint32_t space;
    uint64_t ttl_ms;
    int64_t expires_ms;
    kvi_slice key, value;
    kvi_vv seen;
    struct kvi_writer *writer;
} kvi_writer_item;

enum kvi_holder_state {
    KVI_HOLDER_NONE,  /* no request was sent */
    KVI_HOLDER_SENT,  /* a request was sent, without an answer yet */
    KVI_HOLDER_HELD,  /* holds the write with the requested durability */
    KVI_HOLDER_WEAK,  /* holds it with less durability, or holds a newer version: no
                         acknowledgement */
    KVI_HOLDER_FAILED /* will not hold it */
};

typedef struct kvi_holder {
    uint64_t node;
    uint8_t state;
    uint8_t sends;
    bool newer; /* it has a newer stamp instead, with the durability that was asked for */
    uint64_t resend_ns, pause_ns;
} kvi_holder;

enum kvi_write_hint_state {
    KVI_WRITE_HINT_NONE,
    KVI_WRITE_HINT_WRITING,
    KVI_WRITE_HINT_WRITTEN,
    KVI_WRITE_HINT_FAILED
};

/** A primary, and the fallback replica that holds the write for it. */
typedef struct kvi_slot {
    kvi_holder primary, fallback_holder;
    uint8_t marker;
    uint8_t marks;    /* attempts to write the hint */
    uint64_t mark_ns; /* earliest time of the next attempt */
    uint8_t lists;    /* KVI_PLAN_…; 0: it is no longer a primary, and nothing is required of the
                         slot */
} kvi_slot;

/** The acknowledgements of a write. */
typedef struct kvi_write_acks {
    uint8_t acks, primaries, fallbacks; /* acks: the sum of both */
    uint8_t wanted;                     /* required acks */
} kvi_write_acks;

typedef struct kvi_writer {
    kvi_job job;
    enum kvi_writer_state state;
    kvi_write_outcome_fn *told; /* NULL after it was called */
    void *user;
    uint64_t deadline_ns;

    /* the request (write_request.c) */
    kvi_wire_forward ask; /* numbers only; the slices are empty */
    uint8_t durability;
    kvi_buf bytes; /* copies of keys, values and context */
    kvi_slice context;
    kvi_writer_item *items;
    uint32_t count; /* of items, without superseded ones */
    kvi_preflist plan;
    uint32_t reads, context_read_next; /* write_read_context.c */
    int context_read_err;
    uint8_t context_read_acks, context_read_primaries;

    /* this node's replica (write.c, write_decide.c) */
    kvi_update update;
    bool updating; /* update is in progress */
    bool decided;  /* decide has succeeded in this round */
    bool wants_bound, again;
    /* The version that is sent is newer than the write: it was here before, or arrived since. */
    bool outrun;
    uint32_t round;       /* versions written so far; 0: nothing was written */
    uint64_t bound;       /* BOUNDING: the bound that it waits for */
    uint64_t newer;       /* the highest stamp for which a replica has refused the write */
    kvi_buf apply;        /* the version of this round: kvi_wire_object items */
    uint32_t applied;     /* number of these items */
    uint64_t generation;  /* at which they were read (replica/generations.h) */
    kvi_buf made;         /* the sealed context for the answer */
    kvi_buf making;       /* the same for a version that is decided but not written yet */
    kvi_buf refused_by;   /* KV_ESIBLINGS: the object */
    kvi_buf refused_seen; /* KV_ESIBLINGS: its sealed context */

    /* the queue of the token (write_queue.c) */
    bool turn;       /* this write is at the head of the queue */
    kvi_list behind; /* if at the head: the writes after it */
    kvi_list waits;  /* link in the queue, or in the leader's group */

    /* writes that are decided together (write_group.c) */
    kvi_list group;            /* if a leader: the writes that have joined it */
    struct kvi_writer *leader; /* JOINED: the leader */
    uint8_t place;             /* index of this write in the offer */
    bool alone;                /* must be decided alone, because witnesses refused others on account
                                  of it */
    uint64_t refused_any, refused_all; /* bits: refused for good by any, by all */

    /* the witnesses (write_offer.c), in the order of `ask` */
    uint8_t witness_count;
    struct {
        uint8_t said; /* enum kvi_wire_verdict; 0: no answer yet */
        bool held;    /* with the requested durability */
    } witnesses[KVI_WIRE_WITNESSES];
    bool real;     /* the version may be written here: a witness has taken it, or the origin has
                      left the write to this node */
    bool direct;   /* the witness is an arbiter (write_direct.c) */
    bool finishes; /* the version is here already (write_finish.c) */
    bool forced;   /* witnesses are asked to store the version even if it does not cover theirs */
    bool kept;     /* the origin gives this write to no other node */
    bool asked;    /* the origin was asked for that */
    bool denied;   /* it was refused for at least one write of the group */
    bool outdated; /* a witness waits for the version in a later generation */
    bool holds;    /* `held` is active: the version remains valid in later generations
                      (kvi_replication_hold()) */
    kvi_gc_hold held;
    uint32_t rounds;
    kvi_dot dot; /* of the version; for a batch, that of one of its keys */
    uint64_t offered_ns, offer_ns, offer_pause_ns, keep_ns;
    kvi_buf offered, theirs; /* kvi_wire_object items: the version offered, and the objects that
                                witnesses hold instead */
    uint32_t offered_count, theirs_count;
    kvi_buf writes; /* kvi_wire_offered items: the writes in the version */
    uint32_t writes_count;
    uint64_t offered_generation, theirs_generation;

    /* the other replicas (write_replicate.c) */
    kvi_slot slots[KVI_WRITER_SLOTS];
    uint8_t slot_count;
    kvi_holder *own;         /* this node's place in the slots; if its store has failed, `lost` */
    kvi_holder lost;         /* replaces that place after another node has taken it */
    uint32_t fallbacks_used; /* bit mask of plan.nodes that were used as fallback replicas */
    kvi_update marker;
    bool marking;
    uint8_t renewals_failed;
    kvi_slot *marked;    /* the slot whose hint `marker` writes; NULL: it renews the object
                              (write_renew.c) */
    uint32_t hint_round; /* the round that the hint belongs to */
} kvi_writer;

/* write.c */
void kvi_writer_step(kvi_writer *w);
/** Calls `told`, unless that was done. */
void kvi_writer_answer(kvi_writer *w, int err, bool definitive);
void kvi_writer_set_state(kvi_writer *w, enum kvi_writer_state to);
/** Ends the write with err: nothing was written, and nothing will be. */
void kvi_writer_refuse(kvi_writer *w, int err);
/** Returns KV_EUNCERTAIN, with the counts in the detail. */
int kvi_writer_uncertain(const kvi_writer *w, const char *why) KVI_NODISCARD;

/* write_request.c */
int kvi_writer_copy_request(kvi_writer *w, const kvi_wire_forward *ask) KVI_NODISCARD;
/** Sets the preference list and the policies of the items, when the ring is known. */
int kvi_writer_init_preflist(kvi_writer *w) KVI_NODISCARD;
/** Computes the preference list by a new ring document. On failure it is unchanged. */
int kvi_writer_renew_preflist(kvi_writer *w) KVI_NODISCARD;
void kvi_writer_deinit(kvi_writer *w);

/* write_decide.c */
int kvi_writer_decide(kvi_update *u);
/** Adds the write to an object that another write of its group has already changed. *part: the
 *  object was changed, even though an error followed. */
int kvi_writer_decide_part(kvi_writer *w, kvi_update_item *item, bool *part) KVI_NODISCARD;
/** Takes note of an object of another replica: this node stamps the versions that it decides from
 *  now on above it. */
void kvi_writer_learn_stamp(kvi_writer *w, kvi_slice object);
/** Returns an upper bound for the size of an object in an APPLY. */
size_t kvi_writer_object_bytes(const kvi_update_item *item);

/* write_queue.c */
/** Enters the queue of the token. KV_OK: the write may be decided now. KVI_PENDING: it is woken
 *  when it is at the head. KV_ENOMEM. */
int kvi_write_queue_enter(kvi_writer *w) KVI_NODISCARD;
/** Leaves the head of the queue to the next write. */
void kvi_write_queue_leave(kvi_writer *w);

/* write_group.c */
/** Adds those queued writes to the group of w that can be decided with it. */
void kvi_group_gather(kvi_writer *w);
/** Decides the writes of the group. On failure the item must not be used. */
int kvi_group_decide(kvi_writer *w, kvi_update_item *item) KVI_NODISCARD;
/** Sends the group back to the queue, because no witness takes the version or ever will. */
void kvi_group_refused(kvi_writer *w);
/** Returns true if a client waits for w or for a write of its group. */
bool kvi_group_waits(const kvi_writer *w);
/** Returns true if no client of the group has given a context. */
bool kvi_group_has_no_context(const kvi_writer *w);
/** Sets w->writes to w and its group, in the order of their places. */
int kvi_group_describe(kvi_writer *w) KVI_NODISCARD;
/** Ends a write that has joined a group and has answered. */
void kvi_group_leave(kvi_writer *w);
/** Calls `told` of the group. err: KV_OK, or any error if the outcome is uncertain; why: the
 *  reason. */
void kvi_group_answer(kvi_writer *w, int err, const char *why);

/* write_offer.c */
/** Returns true if the client of the write is at this node. Then no other node gets the write
 *  meanwhile. The write has witnesses. */
static inline bool kvi_writer_is_own(const kvi_writer *w)
{
    return w->ask.write.origin == w->job.cluster->self;
}
/** Returns the error of a write that its origin has taken back: all witnesses have promised never
 *  to take it. */
int kvi_writer_taken_back(void) KVI_NODISCARD;
/** Returns true if the next version must be offered to witnesses first. */
static inline bool kvi_writer_offers(const kvi_writer *w)
{
    return w->witness_count > 0 && !w->real;
}
/** Like kvi_writer_decide, but writes nothing. */
int kvi_writer_decide_offer(kvi_update *u);
/** Merges the version that was offered. */
int kvi_writer_decide_taken(kvi_update *u);
/** Starts to offer the version that was decided. */
void kvi_writer_offer(kvi_writer *w);
/** Releases `held`: the version is in this node's store, or never will be. */
void kvi_writer_release(kvi_writer *w);
/** Returns true if a decision failed because it included objects of witnesses from before a
 *  tombstone collection. Drops these, so the next decision does without them. */
bool kvi_writer_drops_witness_objects(kvi_writer *w, int err);
/** Returns true if an update is to begin: that of the accepted version (real), or another
 *  decision. */
bool kvi_writer_run_offering(kvi_writer *w);
void kvi_writer_offered(kvi_writer *w, uint64_t from, const kvi_wire_offer_answer *answer);
void kvi_writer_kept(kvi_writer *w, bool kept);

/* write_direct.c */
/** Ends a direct write that its arbiter has refused, with those that wait for it. */
void kvi_writer_give_way(kvi_writer *w);
/** Returns true if the write is direct, and its arbiter cannot be reached. */
bool kvi_writer_lost_arbiter(const kvi_writer *w);
/** Takes note that a direct write goes on without an answer of its arbiter. */
void kvi_writer_pass_arbiter(kvi_writer *w);

/* write_finish.c */
int kvi_writer_decide_finish(kvi_update *u);
/** Removes the keys of a batch that do not exist here. They were deletes that had nothing to
 *  delete. */
void kvi_writer_drop_missing_keys(kvi_writer *w);

/* write_read_context.c */
/** Returns true if an item must read the object first. */
bool kvi_writer_needs_context(const kvi_writer *w);
/** Continues to read. Returns true when all objects were read, or an error occurred
 *  (w->context_read_err). */
bool kvi_writer_read_context(kvi_writer *w);

/* write_slots.c */
/** Returns true if this node may hold the write: as a primary, or as a fallback replica. */
bool kvi_writer_may_keep(const kvi_writer *w);
/** Returns true if enough nodes for w are reachable. */
bool kvi_writer_can_reach_w(const kvi_writer *w);
/** Returns the primary for which this node is a fallback replica; 0: it is a primary itself. */
uint64_t kvi_writer_own_primary(kvi_writer *w);
/** Updates the slots if the ring document has changed since the preference list was made. */
void kvi_writer_follow_ring(kvi_writer *w);
kvi_write_acks kvi_writer_count(const kvi_writer *w);

/* write_replicate.c */
/** Starts to send this round's object, which is now readable here, to all replicas. */
void kvi_writer_replicate_begin(kvi_writer *w);
/** Starts to send the offered version, because this node's store has refused it after a witness
 *  took it. */
void kvi_writer_replicate_offered(kvi_writer *w);
/** Takes the answer of the i-th witness as that of a replica in this round. */
void kvi_writer_count_witness(kvi_writer *w, unsigned i);
/** Sends what is due, and settles slots if possible. Returns when to call it next. */
uint64_t kvi_writer_replicate(kvi_writer *w);
bool kvi_writer_settled(const kvi_writer *w);
/** Returns true if no further acknowledgement can arrive. */
bool kvi_writer_has_no_more_acks(const kvi_writer *w);
/** Writes a hint here for each slot that is not settled. */
void kvi_writer_hint_rest(kvi_writer *w);
void kvi_writer_receive(kvi_job *job, uint64_t from, const kvi_wire_message *m);

/* write_renew.c */
/** Returns true while the object that is being sent is outdated and is read again. No replica
 *  accepts it any more. */
bool kvi_writer_renews(kvi_writer *w);

#endif
