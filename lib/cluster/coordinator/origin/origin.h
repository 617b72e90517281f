/*
 * A client's write at its origin, the node where the client is. Shared by the origin*.c files.
 *
 *   origin.c            the steps of the write, in order. Only this file changes the state
 *   origin_choice.c     chooses the node that coordinates the write
 *   origin_direct.c     decides whether this node coordinates in place of the first primary
 *   origin_witnesses.c  chooses the witnesses
 *   origin_forward.c    sends the write to another node that coordinates it
 *   origin_claim.c      asks the witnesses if the coordinator is slow or has failed
 */
#ifndef KVI_COORDINATOR_ORIGIN_H
#define KVI_COORDINATOR_ORIGIN_H

#include "cluster/coordinator/impl.h"

/* After a node has been unreachable for this long, the origin expects no answer from it. */
#define KVI_ORIGIN_LOST_NS (50 * KVI_MS_NS)

/* Bounds of the time that the origin waits for a coordinator before it asks the witnesses. */
#define KVI_ORIGIN_HEDGE_MIN_NS (20 * KVI_MS_NS)
#define KVI_ORIGIN_HEDGE_MAX_NS (250 * KVI_MS_NS)

enum kvi_origin_state {
    KVI_ORIGIN_PARKED,
    KVI_ORIGIN_CHOOSING,
    KVI_ORIGIN_LOCAL,
    KVI_ORIGIN_QUEUED,
    KVI_ORIGIN_FORWARDED,
    KVI_ORIGIN_CLAIMING
};

enum kvi_origin_way { KVI_ORIGIN_UNDECIDED, KVI_ORIGIN_DIRECT, KVI_ORIGIN_INDIRECT };

/** The destination and the state of a FORWARD or FINISH, which a FORWARD_ANSWER will answer. */
typedef struct kvi_route {
    uint64_t node, session_id;
    uint64_t seq; /* the message's sequence number; 0: no answer is expected */
    kvi_jobs_peer *known_peer;
    uint64_t lost_ns; /* since when the node is unreachable; 0: it is reachable */
} kvi_route;

typedef struct kvi_origin_witness {
    uint64_t node, session_id;
    uint64_t lost_ns; /* since when the witness is unreachable; 0: it is reachable */
    uint8_t verdict;  /* enum kvi_wire_verdict; 0: no answer yet */
} kvi_origin_witness;

typedef struct kvi_origin_job {
    kvi_job job;
    kvi_request *request;
    enum kvi_origin_state state;
    uint64_t deadline_ns;
    uint64_t tried[KVI_RING_LIST_MAX]; /* nodes that have refused the write */
    unsigned tried_count;
    /* Number of coordinators that have failed, capped at 2. Unlike `tried`, it is not reset when
     * all nodes are tried again. */
    unsigned failures;
    int refusal;     /* error of the last refusal; its detail is in the request */
    kvi_job *writer; /* in state LOCAL: the job that coordinates the write here */
    /** The write was withdrawn from the local writer job because this node's disk is stalled. That
     *  happens only once: if no other node takes the write, this node coordinates it after all. */
    bool taken_back;

    /* Whether this node coordinates in place of the first primary (origin_direct.c): */
    enum kvi_origin_way way;
    uint64_t token;
    bool contends; /* the write's keys are counted in kvi_coordinator.contended */

    /* Used in the states QUEUED, FORWARDED and CLAIMING: */
    kvi_route to; /* the coordinator */
    uint64_t sent_ns;
    kvi_retry resend;

    /* Set if there are witnesses: */
    kvi_origin_witness witnesses[KVI_WIRE_WITNESSES];
    unsigned witness_count;
    /* If no node can be a witness yet, the write waits for one until this time; 0: it has not
     * waited. */
    uint64_t witness_wait_ns;
    /* Set after two coordinators have failed, or one of two primaries. The next gets the time to go
     * on without witnesses, because a broken link would otherwise move the write back and forth. An
     * earlier coordinator gets no such time, because it may be cut off from all other members.
     * Also set if every witness may be silent, because the coordinator then needs that time. */
    bool is_last_resort;
    kvi_wire_write_id write; /* identifies the write for the witnesses */
    kvi_list numbered;       /* in kvi_coordinator.numbered, by write.number */
    bool kept;               /* the write must never be retried at another coordinator */
    uint64_t overdue_ns;     /* when the coordinator's answer became overdue; stale if < sent_ns */
    uint64_t claim_ns;       /* when the witnesses are asked, or asked again */
    kvi_route finisher;      /* a witness that has taken the write and now replicates it */
    /** The job that replicates the write here, if this node is a witness that has taken it. */
    kvi_job *finishes;
    unsigned finishers; /* number of witnesses that were asked to finish the write */
    /* When to ask the next witness to finish the write. The pause doubles each time, so that it
     * eventually exceeds the time that a witness needs. */
    kvi_retry finish;
} kvi_origin_job;

#define KVI_ORIGIN_STORY(o, ...) KVI_STORY((o)->job.cluster, kvi_origin_subject, o, 0, __VA_ARGS__)

/* origin_choice.c */

kvi_story_subject kvi_origin_subject(const void *origin_job);
/** Finds the write's preference list, and sets *node to its coordinator, or to 0 if no node can be
 *  asked at the moment. If this fails, the caller must end the write with the error. */
int kvi_origin_choose(const kvi_origin_job *o, kvi_preflist *preflist, uint64_t *node)
    KVI_NODISCARD;
/** Returns true if this node's disk lags, so that another primary should coordinate the write. */
bool kvi_origin_should_forward(const kvi_origin_job *o, const kvi_preflist *preflist);

/* origin_direct.c */

/** Returns true if this node is to coordinate the write in place of the primary `first`. That
 *  primary then becomes the write's only witness. */
bool kvi_origin_go_direct(kvi_origin_job *o, const kvi_preflist *preflist, uint64_t first);
/** Records that coordinating the write here has failed, so that it and later writes of its keys are
 *  forwarded to the first primary. */
void kvi_origin_end_direct(kvi_origin_job *o);
void kvi_origin_end_contention(kvi_origin_job *o);

/* origin_forward.c */

/** Fills in the message of the write, except seq and witnesses. */
void kvi_origin_fill_forward(const kvi_origin_job *o, kvi_wire_forward *f);
/** Sends the write to o->to. KVI_AGAIN: no sequence number is free, and the job is woken later.
 *  KV_EUNAVAILABLE, without a detail: the node cannot be reached. KV_ENOMEM. */
int kvi_origin_forward(kvi_origin_job *o) KVI_NODISCARD;
/** Retransmits the write if that is due, and schedules the job for the next retransmission. */
void kvi_origin_resend(kvi_origin_job *o);
/** Assigns route->seq, the next sequence number for messages to the route's node. KVI_AGAIN: too
 *  many messages to that node are unanswered. KV_ENOMEM. */
int kvi_route_open(kvi_origin_job *o, kvi_route *route) KVI_NODISCARD;
void kvi_route_close(kvi_route *route);
/** Returns when to check again on a large write that is still in transit to its coordinator. This
 *  includes time for the coordinator to transmit the write to the witnesses. */
uint64_t kvi_origin_after_transit(const kvi_origin_job *o, uint64_t pause_ns);
/** Returns true if the node has restarted, or was unreachable for KVI_ORIGIN_LOST_NS. That grace
 *  period lets an answer in transit arrive, or the node refute a suspicion. */
bool kvi_origin_is_lost(const kvi_origin_job *o, uint64_t node, uint64_t session_id,
                        uint64_t *lost_ns);

/* origin_witnesses.c */

/** Chooses witnesses for a write that `node` is to coordinate, if it can have any. Returns false if
 *  the write has to wait for one. Then its job is woken later. */
bool kvi_origin_choose_witnesses(kvi_origin_job *o, const kvi_preflist *preflist, uint64_t node)
    KVI_NODISCARD;
void kvi_origin_add_witnesses(kvi_origin_job *o, kvi_wire_forward *f);
kvi_wire_write_id kvi_origin_write_id(const kvi_origin_job *o);

/* origin_claim.c */

enum kvi_claim_result {
    KVI_CLAIM_OPEN,    /* the outcome is not known yet; the job is woken later */
    KVI_CLAIM_BARRED,  /* all witnesses have promised never to take the write */
    KVI_CLAIM_HOPELESS /* no node that may know the outcome can be reached */
};

/** Returns true if the coordinator of a forwarded write is overdue or gone, so that the witnesses
 *  must be asked. */
bool kvi_origin_must_claim(kvi_origin_job *o);
/** Asks the witnesses whether they have taken the write. If one has, asks it to finish the write.
 *  If that witness is this node, finished_here is called with o and the outcome. */
enum kvi_claim_result kvi_origin_claim(kvi_origin_job *o, kvi_write_outcome_fn *finished_here)
    KVI_NODISCARD;
void kvi_origin_claimed(kvi_origin_job *o, uint64_t from, const kvi_wire_claim_answer *answer);
/** Postpones the next request to finish the write, because a witness has the write but cannot
 *  finish it now. */
void kvi_origin_finish_later(kvi_origin_job *o);

#endif
