/*
 * What the files of lib/membership share; see membership.h. Functions are named after their files:
 * kvi_adopt_begin() is in adopt.c.
 *
 * The functions kvi_…_decide() make the next ring document for a change. As in ring/ring.h, *out is
 * the new document, or NULL if there is nothing to change.
 */
#ifndef KVI_MEMBERSHIP_IMPL_H
#define KVI_MEMBERSHIP_IMPL_H

#include "membership/membership.h"

#define KVI_CHANGES_MAX 256u /* that wait for the decision of a voter */

/* Pause between two attempts to join: the first one, then half as much again each time, up to the
 * maximum. */
#define KVI_JOIN_PAUSE_NS     (200 * KVI_MS_NS)
#define KVI_JOIN_PAUSE_MAX_NS (5 * KVI_SECOND_NS)

#define KVI_CHANGE_RESEND_NS (200 * KVI_MS_NS)   /* between two requests for the same change */
#define KVI_CHANGE_TRIES     3u                  /* to one voter, then the next is asked */
#define KVI_CHANGE_AGE_NS    (2 * KVI_SECOND_NS) /* without a request, then a change expires */

#define KVI_VOTES_MAX     32u /* requests that this voter handles at a time */
/* How far the counter of a ballot may be above the known one. So no node can use up all counters by
 * sending a high one. */
#define KVI_VOTE_JUMP_MAX (UINT64_C(1) << 32)

/* Pause between two attempts to decide on a document: random, from half to one and a half of this.
 * It doubles with each attempt, up to the maximum. */
#define KVI_PROPOSE_PAUSE_NS (100 * KVI_MS_NS)
#define KVI_PROPOSE_DOUBLED  4u /* maximum number of times */

/* Pause after a failure of kvi_adopt_update_peers(). */
#define KVI_ADOPT_RETRY_NS          (200 * KVI_MS_NS)
#define KVI_LAST_SESSIONS_PERIOD_NS KVI_SECOND_NS /* before new sessions of others are recorded */
#define KVI_ADDRESSES_PERIOD_NS     KVI_SECOND_NS /* between checks for new addresses */
#define KVI_MISSED_PERIOD_NS        KVI_SECOND_NS /* between checks for returned members */

/* Plans (advance.c). */
#define KVI_ADVANCE_PERIOD_NS      (500 * KVI_MS_NS)    /* between requests for the progress */
#define KVI_ADVANCE_TURN_NS        (10 * KVI_SECOND_NS) /* for which each voter is the driver */
#define KVI_ADVANCE_LOG_BLOCKED_NS (30 * KVI_SECOND_NS) /* between log lines about a waiting plan */

#define KVI_ADVANCE_LOOK_NS (50 * KVI_MS_NS) /* between checks of the reports, in a large ring */
#define KVI_DELEGATE_GROUP  32u              /* members with one delegate (delegates.c) */

/* How long a member without data may be silent before the voters remove it (client_members.c): one
 * that joins again by itself if it was only unreachable, and one of a version that may not do so.
 * */
#define KVI_CLIENT_MEMBERS_SILENT_NS     (30 * KVI_SECOND_NS)
#define KVI_CLIENT_MEMBERS_SILENT_OLD_NS (10 * KVI_MINUTE_NS)
#define KVI_CLIENT_MEMBERS_PERIOD_NS     (5 * KVI_SECOND_NS) /* between these checks */

/* How long a node asks its seeds for an existing cluster before it creates one (bootstrap.c). */
#define KVI_BOOTSTRAP_ASK_NS           (3 * KVI_SECOND_NS)
#define KVI_BOOTSTRAP_PERIOD_NS        (500 * KVI_MS_NS) /* between these requests */
/* Replaces KVI_BOOTSTRAP_PERIOD_NS for members of an unused cluster. */
#define KVI_BOOTSTRAP_UNUSED_PERIOD_NS (3 * KVI_SECOND_NS)
/* A node that may create a cluster sends this instead of a proof, which it has not received yet. */
#define KVI_JOIN_BOOTSTRAP             UINT64_C(1)

/* How long a copy waits for the generations of the partitions. After that it deletes the data of
 * all partitions (copied_data.c). It then asks for as long whether its original runs. */
#define KVI_COPIED_DATA_ASK_NS KVI_MINUTE_NS

/* --- adopting a document ---------------------------------------------------------------------- */

/** Starts to write `ring`, a newer document, which comes into force when it is durable. Takes over
 *  the reference. Returns false if another document is being written, or there is no memory; then
 *  `ring` still belongs to the caller. */
bool kvi_adopt_begin(kvi_membership *m, kvi_ring *ring);
/** Handles an encoded document of another node: decodes it, and adopts it if this node may. */
void kvi_adopt_encoded(kvi_membership *m, kvi_slice document);
/** Adopts the document of a delta that has waited for the current one, if there is any. */
void kvi_adopt_delta(kvi_membership *m);
/** Deletes the outdated data of this directory, which is a copy, before this node becomes a member
 *  by ring. Sets m->shed when that is done. */
void kvi_copied_data_delete(kvi_membership *m, const kvi_ring *ring);

enum kvi_original_state { KVI_ORIGINAL_UNKNOWN, KVI_ORIGINAL_RUNS, KVI_ORIGINAL_GONE };

/** Returns whether the original of this copied directory runs. While that is unknown, asks for it.
 *  ring: a document that admits this node. */
enum kvi_original_state kvi_copied_original_find(kvi_membership *m, const kvi_ring *ring);
/** Takes the answer to such an inquiry. */
void kvi_copied_original_answered(kvi_membership *m, uint64_t from, kvi_wire_reader messages);
void kvi_copied_data_receive(kvi_membership *m, uint64_t from, const kvi_wire_generations *g);
/** Passes the members of the ring to peers and gossip, and tells former members that they were
 *  removed. KV_ENOMEM: peers or gossip lack some members. */
int kvi_adopt_update_peers(kvi_membership *m);
/** Calls kvi_adopt_update_peers() again after a failure, when m->adopt_retry_at has passed. */
void kvi_adopt_retry(kvi_membership *m);

/* --- spreading documents ---------------------------------------------------------------------- */

void kvi_spread_open(kvi_membership *m);
/** Drops all deltas. */
void kvi_spread_forget(kvi_membership *m);
/** Sends this node's document to a member or a client that has the one of this epoch; 0: none. */
void kvi_spread_send(kvi_membership *m, uint64_t node, uint64_t epoch);
/** Keeps the delta from `old`, which may be NULL, to the document that has come into force. Sends
 *  that to the members if this node has decided on it. */
void kvi_spread_adopted(kvi_membership *m, const kvi_ring *old);
/** Handles a RING_DELTA message: passes it on, and keeps it for kvi_spread_take(). */
void kvi_spread_receive(kvi_membership *m, uint64_t from, const kvi_wire_ring_delta *delta);
/** Sets document to the result of a received delta whose base is this node's document. Returns
 *  false if there is none. */
bool kvi_spread_take(kvi_membership *m, kvi_buf *document);

/** Returns true if the ring is so large that this node asks members through delegates. */
bool kvi_delegates_are_used(const kvi_membership *m);
/** Returns the delegate of a member of this node's document; 0: no node is between the two. */
uint64_t kvi_delegates_pick(const kvi_membership *m, const kvi_ring_member *member);
/** Passes a PROGRESS_VIA on. Returns false if it is for this node. */
bool kvi_delegates_pass_on(kvi_membership *m, uint64_t from, const kvi_wire_message *msg);

/** Handles an ADOPTED message. */
void kvi_adopted_by_all_receive(kvi_membership *m, uint64_t from, const kvi_wire_adopted *adopted);
void kvi_adopted_by_all_tick(kvi_membership *m);

/* --- the voters ------------------------------------------------------------------------------- */

/** Returns true if this node is a voter. */
bool kvi_voters_has_self(const kvi_membership *m);
/** Returns true if a majority of the voters is reachable, this node included if it is one. */
bool kvi_voters_reach_majority(const kvi_membership *m);
/** Checks that the voters that are not dead make up a majority. Otherwise pings the dead ones, and
 *  returns KV_EUNAVAILABLE. */
int kvi_voters_check_majority(const kvi_membership *m) KVI_NODISCARD;
/** Returns the voter to send a request to; may be this node. tries: how often the request was sent
 *  before. All nodes start with the same voter, so that voters seldom compete. */
uint64_t kvi_voters_pick(const kvi_membership *m, unsigned tries);
/** Returns the driver: the voter whose turn it is to make the changes that no node has
 *  requested. */
uint64_t kvi_voters_pick_driver(const kvi_membership *m);
/** Returns true if this node is the driver. */
bool kvi_voters_is_driver(const kvi_membership *m);

/* --- deciding on changes, as a voter ---------------------------------------------------------- */

/** Queue a change that node `from` has requested; 0: this node. KV_EBUSY, KV_ENOMEM, KV_EINVAL (a
 *  malformed text). */
int kvi_changes_queue_join(kvi_membership *m, uint64_t from, const kvi_wire_join *join)
    KVI_NODISCARD;
int kvi_changes_queue_change(kvi_membership *m, uint64_t from, const kvi_wire_change *change)
    KVI_NODISCARD;
int kvi_changes_queue_plan(kvi_membership *m, uint64_t from, const kvi_wire_plan *plan)
    KVI_NODISCARD;

/** Makes the next ring document for a change. *out: NULL if there is nothing to change. */
typedef int kvi_change_decide(const kvi_membership *m, kvi_ring **out);

/** Queues a change that no node has requested, unless it is queued already. decide makes its
 *  document, again each time that another document was decided instead. KV_EBUSY, KV_ENOMEM. */
int kvi_changes_queue_own(kvi_membership *m, kvi_change_decide *decide) KVI_NODISCARD;

/** Counts a node that was not allowed to join. The reason is the error detail of this thread. */
void kvi_changes_count_refused_join(kvi_membership *m, uint64_t node, kvi_slice address);
/** Decides on queued changes until one of them needs a new document, and proposes that. */
void kvi_changes_decide_next(kvi_membership *m);
/** Drops all queued changes. */
void kvi_changes_close(kvi_membership *m);

/* --- proposing a document --------------------------------------------------------------------- */

/**
 * Proposes `next` as the cluster's next ring document. `next` was made from this node's document,
 * and is borrowed for the call. This node is a voter, and has no other proposal in progress. done
 * is called once, never from inside, unless the node is closed before:
 *
 *   KV_OK            next is the cluster's document, and this node has adopted it
 *   KV_ECONFLICT     another document was decided, and next never will be
 *   KV_EUNCERTAIN    the deadline has passed, or the cluster has later documents already: next may
 *                    have been decided, or may still be
 *   KV_EUNAVAILABLE  the deadline has passed, and next will never be decided
 *   others           this node is the only voter, and could not write the document
 *
 * KV_ENOMEM, KV_EBUSY: nothing was started.
 */
int kvi_propose(kvi_membership *m, const kvi_ring *next, uint64_t deadline,
                void (*done)(kvi_membership *m, int err)) KVI_NODISCARD;
bool kvi_propose_is_busy(const kvi_membership *m);
/** Handles the answer of a voter, which may be this node, about the document of this epoch. */
void kvi_propose_receive(kvi_membership *m, uint64_t voter, uint64_t epoch,
                         const kvi_paxos_answer *answer);
/** Handles a VOTE message. */
void kvi_propose_receive_vote(kvi_membership *m, uint64_t from, const kvi_wire_vote *vote);
/** The adoption of a document has ended with err. */
void kvi_propose_adopted(kvi_membership *m, int err);
void kvi_propose_tick(kvi_membership *m);
uint64_t kvi_propose_deadline(const kvi_membership *m);
void kvi_propose_open(kvi_membership *m);
void kvi_propose_close(kvi_membership *m);

/* --- voting on a document --------------------------------------------------------------------- */

/** Reads the record of this node's last vote. KV_ECORRUPT, KV_EIO. */
int kvi_vote_open(kvi_membership *m, kvi_lsm *lsm) KVI_NODISCARD;
/** Votes on a request of a proposer; from: its node, 0: this one. The answer is sent when the vote
 *  is durable. Ignores requests for other epochs than the next one. If the document before that is
 *  still being written, the request waits. */
void kvi_vote_cast(kvi_membership *m, uint64_t from, uint64_t epoch,
                   const kvi_paxos_request *request);
/** Handles a PROPOSE message. */
void kvi_vote_receive_propose(kvi_membership *m, uint64_t from, const kvi_wire_propose *propose);
/** Checks that a document is of this cluster, and of this epoch unless it skips (skip.h). If
 *  another were decided, no node could continue from it. KV_ENOMEM, KV_ECORRUPT, KV_EFORMAT. */
int kvi_vote_check_document(const kvi_membership *m, uint64_t epoch, kvi_slice document)
    KVI_NODISCARD;
/** Votes on the requests that have waited for the previous document, because no document is being
 *  written any more. */
void kvi_vote_resume(kvi_membership *m);
void kvi_vote_close(kvi_membership *m);

/* --- plans ------------------------------------------------------------------------------------ */

/** Returns the number of members that the next document of a plan has to wait for; if it is not 0,
 *  *out is one of them. Lost and missed members do not count, nor do those that `steps`, the steps
 *  of a new plan, declare lost or replace. */
uint32_t kvi_advance_find_blocker(const kvi_membership *m, const kvi_ring_step *steps,
                                  uint32_t count, kvi_blocker *out);
/** Writes a text for a person: which member the plan waits for, why, and what can be done. */
void kvi_advance_explain_blocker(const kvi_membership *m, const kvi_blocker *hold, char *out,
                                 size_t size);
/** Makes the document for the next stage of the plan in progress, or for a plan that gives waiting
 *  members their weight. *out is also NULL if that has to wait for members. */
int kvi_advance_decide(const kvi_membership *m, kvi_ring **out) KVI_NODISCARD;
/** Handle PROGRESS_VIA, PROGRESS_ASK, PROGRESS and UNREACHED messages. */
void kvi_advance_receive_via(kvi_membership *m, uint64_t from, const kvi_wire_progress_via *via);
void kvi_advance_receive_progress_ask(kvi_membership *m, uint64_t from,
                                      const kvi_wire_progress_ask *ask);
void kvi_advance_receive_progress(kvi_membership *m, uint64_t from,
                                  const kvi_wire_progress *progress);
void kvi_advance_receive_unreached(kvi_membership *m, uint64_t from,
                                   const kvi_wire_unreached *unreached);
/** Another ring document is in force, or the first one. */
void kvi_advance_adopted(kvi_membership *m);
/** Asks all members for their progress, repeatedly for KVI_CHANGE_AGE_NS. */
void kvi_advance_poll_members(kvi_membership *m);
/** Does the same for the members that have not reported this node's document. */
void kvi_advance_collect(kvi_membership *m);
void kvi_advance_tick(kvi_membership *m);

/* --- regular checks of the members ------------------------------------------------------------ */

void kvi_last_sessions_tick(kvi_membership *m);
/** Passes the recorded sessions of other members to gossip. KV_EIO, KV_ECORRUPT. */
int kvi_last_sessions_open(kvi_membership *m, kvi_lsm *lsm) KVI_NODISCARD;

/** Makes a document with the current addresses of the members. */
int kvi_addresses_decide(const kvi_membership *m, kvi_ring **out) KVI_NODISCARD;
void kvi_addresses_tick(kvi_membership *m);

/** Finds a waiting member that can replace one that is away, and makes the step for that. Returns
 *  the number of steps: 0 or 1. */
uint32_t kvi_missed_find_replacement(const kvi_membership *m, kvi_ring_step *out);
/** Makes a document in which a member that has returned is not missed any more. */
int kvi_missed_decide(const kvi_membership *m, kvi_ring **out) KVI_NODISCARD;
void kvi_missed_tick(kvi_membership *m);

/** Makes a document without the members that are gone. */
int kvi_client_members_decide(const kvi_membership *m, kvi_ring **out) KVI_NODISCARD;
/** This node was told that it is no member any more. Returns true if it joins again instead of
 *  stopping. */
bool kvi_client_members_rejoin(kvi_membership *m);
/** Handles the answer to a removed node that joins again. Returns false if it is about something
 *  else. */
bool kvi_client_members_join_answered(kvi_membership *m, const kvi_wire_join_answer *answer);
/** Another ring document is in force, or the first one. */
void kvi_client_members_ring_adopted(kvi_membership *m);
void kvi_client_members_tick(kvi_membership *m);
uint64_t kvi_client_members_deadline(const kvi_membership *m);

/* --- requesting changes ----------------------------------------------------------------------- */

/** Requests a change from a voter, which may be this node. tries: see kvi_voters_pick().
 *  KV_EBUSY, KV_ENOMEM, KV_EINVAL. */
int kvi_requests_send(kvi_membership *m, const kvi_wire_change *change, unsigned tries)
    KVI_NODISCARD;

/** Handles a voter's answer to a change that this node has requested. */
void kvi_requests_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer);
/** Ends the requests that a new ring document fulfils. */
void kvi_requests_end_fulfilled(kvi_membership *m);
/** Repeats the request to begin serving. */
void kvi_requests_tick(kvi_membership *m);

/** Handles a voter's answer. Returns false if it is not about a keyspace. */
bool kvi_spaces_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer);
/** Ends the requests whose keyspace is in the ring. */
void kvi_spaces_end_fulfilled(kvi_membership *m);
void kvi_spaces_tick(kvi_membership *m);
uint64_t kvi_spaces_deadline(const kvi_membership *m);
void kvi_spaces_close(kvi_membership *m);

/** Makes the document for a plan that was requested from this voter. */
int kvi_plans_decide(kvi_membership *m, const kvi_wire_plan *plan, kvi_ring **out) KVI_NODISCARD;
/** Handles a voter's answer. Returns false if it is not about a plan. */
bool kvi_plans_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer);
/** Ends the requests that are fulfilled. */
void kvi_plans_end_fulfilled(kvi_membership *m);
/** Ends the requests that have waited for the record of lost nodes. err: result of the write. */
void kvi_plans_loss_recorded(kvi_membership *m, int err);
void kvi_plans_tick(kvi_membership *m);
uint64_t kvi_plans_deadline(const kvi_membership *m);
void kvi_plans_close(kvi_membership *m);
/** A node says that this one is no member. Returns false if that node does not have a newer
 *  document, and so cannot know. */
bool kvi_leave_notice_received(kvi_membership *m, uint64_t from);
/** Ends this client, which is no member: it takes no more requests. */
void kvi_leave_end_client(kvi_membership *m);
/** Reads from the store whether this node was removed in an earlier session. */
int kvi_leave_open(kvi_membership *m, kvi_lsm *lsm) KVI_NODISCARD;
/** Returns true if ring is a newer document of this cluster in which this node is no member, or is
 *  lost. */
bool kvi_leave_is_removal(const kvi_membership *m, const kvi_ring *ring);
/** Tells a session of another node, at this address, that it is no member any more. */
void kvi_leave_notify(kvi_membership *m, uint64_t node, const char *address, uint64_t session_id);

/* --- creating a cluster, and continuing without a majority ------------------------------------ */

/** Starts to create a cluster, for a store that belongs to none. Errors of the random source,
 *  KV_ENOMEM. */
int kvi_bootstrap_open(kvi_membership *m, const kvi_membership_config *config) KVI_NODISCARD;
void kvi_bootstrap_tick(kvi_membership *m);
void kvi_bootstrap_tick_unused(kvi_membership *m);
/** Returns true if this node switches from its unused cluster to that of this document. Reads the
 *  store. */
bool kvi_bootstrap_may_switch(const kvi_membership *m, const kvi_ring *other);
/** Returns true if this node must not admit the joining one, because that may create a cluster,
 *  too, and takes precedence over this node's unused one. Then asks that node for admission. */
bool kvi_bootstrap_yields(kvi_membership *m, const kvi_wire_join *join);
/** Handles a JOIN while this node has no cluster itself. */
void kvi_bootstrap_join_received(kvi_membership *m, const kvi_wire_join *join);
/** A member has answered, so there is a cluster: this node does not create one. */
void kvi_bootstrap_cancel(kvi_membership *m);

/** Records that a member was declared lost, because no majority can decide that. Returns false if a
 *  majority, or the member, is reachable. */
bool kvi_force_new_record_lost(kvi_membership *m, uint64_t node);
/** Sets *survives if this node, opened with KV_RESTORED, continues without the lost majority: then
 *  it has started to adopt another document in place of ring. KV_EIO, KV_ECORRUPT, KV_ENOMEM,
 *  KV_EINVAL. */
int kvi_force_new_open(kvi_membership *m, kvi_lsm *lsm, bool restored, const kvi_ring *ring,
                       bool *survives) KVI_NODISCARD;

/* --- send.c ----------------------------------------------------------------------------------- */

/** Asks the node at this address to let this one join. */
void kvi_membership_send_join(kvi_membership *m, const char *seed);
/** Sends this node's document to a member or a client. */
void kvi_membership_send_ring(kvi_membership *m, uint64_t node);

static inline void kvi_membership_send(kvi_membership *m, uint64_t node,
                                       const kvi_wire_message *msg)
{
    m->effects->ops->send(m->effects, node, msg);
}

/** Returns true if the cluster serves requests, or has had named keyspaces. */
static inline bool kvi_membership_is_used(const kvi_ring *ring)
{
    return kvi_ring_stage(ring) != KVI_RING_FORMING ||
           kvi_ring_next_space_id(ring) > KVI_RING_SPACE_NAMED;
}

static inline bool kvi_membership_reaches(const kvi_membership *m, uint64_t node)
{
    return m->cluster->reachable(m->cluster->user, node);
}

static inline bool kvi_membership_is_dead(const kvi_membership *m, uint64_t node)
{
    return m->cluster->dead(m->cluster->user, node);
}

/** Logs an event, with one field or more (base/log_line.h). */
#define kvi_membership_log(m, level, event, ...) kvi_os_log((m)->env, level, event, __VA_ARGS__)

#endif
