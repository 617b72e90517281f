/*
 * The decisions on the ring: how the voters turn a change into the next ring document
 * (the contract is in membership/membership.h), and how all members report to them.
 *
 *   a request waits in the queue, and is applied to the newest document      changes.c, change.h
 *   -> the voters decide on the result by Paxos                              propose.c, vote.c
 *   -> this node adopts the document, and the requester gets its answer      the outlet
 *
 * Other changes have no requester. One voter, the driver, queues such changes when they are due.
 * The voters take turns as the driver (voters.c). These changes advance a plan (advance.c), abandon
 * a plan whose new owners have failed (abandon.c), record a new address (addresses.c), readmit a
 * replaced member that has returned (missed.c), or remove a client (gone_members.c).
 *
 * This folder never writes or adopts a document. Functions are named after their files. They run on
 * the node's owner thread.
 */
#ifndef KVI_DECISIONS_DECISIONS_H
#define KVI_DECISIONS_DECISIONS_H

#include "cluster/identity/watermarks.h"
#include "cluster/paxos/proposer.h"
#include "cluster/port/timer.h"

#define KVI_CHANGES_MAX 256u /* most changes that may wait for a voter's decision */

#define KVI_CHANGE_RESEND_NS (200 * KVI_MS_NS) /* pause before a change is requested again */
#define KVI_CHANGE_TRIES     3u                /* requests to one voter before the next is asked */
#define KVI_CHANGE_AGE_NS    (2 * KVI_SECOND_NS) /* a change expires if not requested again */

#define KVI_BLOCKER_TEXT_MAX 400u

typedef struct kvi_decisions kvi_decisions;

/** The callbacks through which a voter passes results to its own node: a decided document, and the
 *  answer to a local request. Neither calls back into decisions/. */
typedef struct kvi_decisions_outlet {
    void *user;
    /** Starts to adopt a decided ring document; kvi_propose_adopted() gets the result. KV_ENOMEM,
     *  KV_EBUSY: not possible now. KV_EUNAVAILABLE: the document removes this node. */
    int (*decided)(void *user, kvi_slice document);
    /** Receives the answer to a ring change that this node has requested, and has then decided
     *  itself as a voter. */
    void (*answered)(void *user, const kvi_wire_change_answer *answer);
} kvi_decisions_outlet;

/** The record of this voter's attempts to decide the document of one epoch. It sets the pause
 *  before the next attempt, to allow for competing proposers and slow disks (propose.c). */
typedef struct kvi_contest {
    uint64_t epoch;
    unsigned defeats;      /* number of attempts with a split vote: some granted, some refused */
    bool granted, refused; /* whether any voter has granted, or has refused, the last attempt */
    bool late;             /* a vote has arrived after its attempt was given up */
    uint64_t highest;      /* the highest ballot counter seen in a refusal */
    uint64_t disks_ns;     /* the time that a Paxos round allows for the voters' syncs */
    uint64_t resume_ns;    /* no attempt begins before this time */
} kvi_contest;

/** The ring document that this voter proposes as the next one (propose.c). */
typedef struct kvi_proposal {
    uint64_t epoch; /* the epoch that Paxos is deciding; 0: no proposal is in progress */
    kvi_buf wanted; /* the encoded ring document that this node wants to have decided */
    uint64_t voters[KVI_RING_VOTERS_MAX];
    uint32_t voter_count;
    kvi_paxos_proposer paxos;
    bool sent; /* some voters may have accepted `wanted` */
    /** True if Paxos has decided on a document, perhaps not `wanted`, and this node is writing the
     *  decided document. */
    bool decided;
    bool foreign; /* this node has switched to another cluster since it proposed */
    unsigned tries;
    uint64_t retry_at, deadline;
    kvi_contest contest;
    void (*done)(kvi_decisions *d, int err);
} kvi_proposal;

/** Why the next ring document has to wait for a member. */
enum kvi_blocker_reason {
    KVI_BLOCKER_OUTDATED = 1,   /* the member has another document, or has not reported */
    KVI_BLOCKER_MOVING_DATA = 2 /* the member still has data to fetch or to send */
};

typedef struct kvi_blocker {
    uint64_t node;
    enum kvi_blocker_reason why;
    kvi_wire_progress progress; /* the member's last report */
} kvi_blocker;

/** How far the plan in progress has got, by what this node has heard from the members. */
typedef struct kvi_plan_state {
    uint64_t epoch, plan;
    uint64_t bytes_done, bytes;
    uint64_t partitions_done, partitions;
    uint32_t ring_partitions, splits;
    uint64_t stored;   /* estimated bytes in the stores of all members */
    uint64_t rate;     /* kv_options.transfer_rate of this node, filled in by the caller */
    uint32_t blockers; /* number of members that the plan's next stage waits for */
    /* If blockers is not 0: the member that is the root cause of the wait (obstacle.c). */
    uint64_t waits_for;
    char why[KVI_BLOCKER_TEXT_MAX]; /* if blockers is not 0: the reason, as readable text */
} kvi_plan_state;

struct kvi_decisions {
    kvi_local *local;
    kvi_cluster *cluster; /* `cluster` and `mem` are the same pointers as in `local` */
    const kvi_mem *mem;
    kvi_identity *identity;
    kvi_watermarks *watermarks;
    const kvi_mover *mover; /* moves partitions; NULL if the store has no network */
    kvi_decisions_outlet outlet;
    kvi_peer_part reports; /* where each kvi_peer stores its kvi_peer_reports (impl.h) */
    uint64_t adopted_at;   /* when this node adopted its current ring document */

    /* Deciding on changes, as a voter. */
    kvi_list changes; /* the queue of kvi_change; the first one is being proposed */
    uint32_t change_count;
    struct {
        uint64_t node;
        char address[KVI_RING_ADDRESS_MAX + 1], error[KVI_ERROR_DETAIL_MAX];
    } refused_join; /* the last join that was refused */
    /* The last member that was removed because its libkv release is too old, and the time before
     * which it may not rejoin. */
    struct {
        uint64_t node, until_ns;
    } too_old;
    kvi_proposal proposal;
    /* Paxos requests for an epoch N, held until this node has adopted epoch N - 1. */
    kvi_list votes;
    /** The number of vote requests in progress, and how many of them are waiting for the disk. */
    uint32_t vote_count, votes_unsynced;
    /* The stored record of this node's last Paxos vote on a ring document; empty: there is none. */
    kvi_buf voted;

    /* Collecting reports, and advancing plans. */
    uint64_t advance_at;       /* next check of the members' progress; UINT64_MAX: none is needed */
    uint64_t poll_until;       /* until this time the node asks all members for their progress */
    uint64_t collect_until;    /* until when to poll the members that lack this node's document */
    uint64_t check_reports_at; /* when to check the reports that have arrived; UINT64_MAX: never */
    /* The ring epoch in which this node last told the members to start moving data. */
    uint64_t moving_epoch;
    /** The id of the plan in progress (0: none), and the epoch of the first document with that plan
     *  that this node has adopted. */
    uint64_t plan, plan_epoch;
    uint64_t log_blocked_at; /* the earliest time to log again which member a plan waits for */
    uint64_t ask_adopted_at; /* next time to ask if all members have this node's document */
    uint64_t adopt_tried_at; /* when this node last tried to adopt a document */
    /* The error of the last attempt to adopt a document, kept for as long as this node reports
     * it. */
    int adopt_err;
    struct {
        int err; /* the error with which the disk has failed (own_disk.c); KV_OK: it works */
        uint64_t sync, sync_seen_at; /* id of the running sync or 0, and when it was first seen */
    } disk;

    /* Abandoning plans. */
    uint64_t hostage_ns, silent_ns; /* KVI_ABANDON_HOSTAGE_NS and _SILENT_NS; tests shorten them */
    uint64_t watched_at;            /* when the members were last checked */
    /* Since this time, this voter has run without being suspended, and could always reach a
     * majority of the voters. Failures of members count towards abandoning a plan only from this
     * time on. */
    uint64_t watch_since;
    /** The member whose failure made this voter propose to abandon the ring change in progress. */
    uint64_t abandoned_for;
    /* Id of the plan in progress if it has ever switched reads to the new owners; else 0. */
    uint64_t turned_plan;

    /* When each regular check of the members is next due; UINT64_MAX: there is nothing to check. */
    uint64_t gone_members_at; /* next check of the members without data */
    uint64_t addresses_at;    /* next check for members with new addresses */
    uint64_t missed_at;       /* next check whether replaced members have returned */
    uint64_t voters_at;       /* next check of how the voters are spread over the zones */
    /** The earliest time for the next ping to an unknown node that has a newer document. The ping
     *  makes that node send the document (missed.c). */
    uint64_t introduce_at;
    bool address_announced; /* this node has announced its new address to the others */
};

void kvi_decisions_init(kvi_decisions *d, kvi_identity *identity, kvi_watermarks *watermarks,
                        const kvi_mover *mover, kvi_decisions_outlet outlet);
/** Drops all changes and votes. No write of a vote may be in progress. */
void kvi_decisions_deinit(kvi_decisions *d);
/** Requests a change from a voter, which may be this node. tries: how often the request was sent
 *  before, which selects the voter. KV_EBUSY, KV_ENOMEM, KV_EINVAL. */
int kvi_decisions_request(kvi_decisions *d, const kvi_wire_change *change, unsigned tries)
    KVI_NODISCARD;
void kvi_decisions_adopted(kvi_decisions *d);
/** Forgets the votes and the proposal of this node, because it switches to another cluster. */
void kvi_decisions_forget_cluster(kvi_decisions *d);

/* --- the voters ------------------------------------------------------------------------------- */

/** Returns true if a majority of the voters is reachable, counting this node if it is a voter. */
bool kvi_voters_reach_majority(const kvi_decisions *d);
/** Checks that the voters that are not dead make up a majority. Otherwise pings the dead ones, and
 *  returns KV_EUNAVAILABLE. */
int kvi_voters_check_majority(const kvi_decisions *d) KVI_NODISCARD;
/** Returns the voter to send a request to; may be this node. tries: how often the request was sent
 *  before. All nodes start with the same voter, so that voters seldom compete. */
uint64_t kvi_voters_pick(const kvi_decisions *d, unsigned tries);
extern const kvi_timer kvi_voters_timer;

/* --- deciding on changes, as a voter ---------------------------------------------------------- */

/** These three queue a change that node `from` has requested; 0: this node. KV_EBUSY, KV_ENOMEM,
 *  KV_EINVAL (a malformed text). */
int kvi_changes_queue_join(kvi_decisions *d, uint64_t from, const kvi_wire_join *join)
    KVI_NODISCARD;
int kvi_changes_queue_change(kvi_decisions *d, uint64_t from, const kvi_wire_change *change)
    KVI_NODISCARD;
int kvi_changes_queue_plan(kvi_decisions *d, uint64_t from, const kvi_wire_plan *plan)
    KVI_NODISCARD;

/** Makes the next ring document for a change. *out: NULL if there is nothing to change. */
typedef int kvi_change_decide(const kvi_decisions *d, kvi_ring **out);

/** Queues a ring change on this voter's own initiative, unless it is queued already. decide() makes
 *  the new ring document, and is called again whenever another document was decided first.
 *  KV_EBUSY, KV_ENOMEM. */
int kvi_changes_queue_own(kvi_decisions *d, kvi_change_decide *decide) KVI_NODISCARD;
/** Counts a node that was not allowed to join. The reason for the refusal is taken from the
 *  thread's error detail. */
void kvi_changes_count_refused_join(kvi_decisions *d, uint64_t node, kvi_slice address);
/** Answers queued change requests until one needs a new ring document, and proposes that
 *  document. */
void kvi_changes_decide_next(kvi_decisions *d);
/** Returns true if a request declares a member lost, and then sets *node. */
bool kvi_plan_declares_lost(const kvi_wire_plan *plan, uint64_t *node);

/* --- proposing a document, and voting on it --------------------------------------------------- */

void kvi_propose_receive_vote(kvi_decisions *d, uint64_t from, const kvi_wire_vote *vote);
/** Returns true if the ring document that is being adopted was decided by this voter's own
 *  proposal. */
bool kvi_propose_is_decided(const kvi_decisions *d);
/** Takes note that the adoption of a ring document has ended with err, whichever node the document
 *  came from. */
void kvi_propose_adopted(kvi_decisions *d, int err, kvi_slice document);
extern const kvi_timer kvi_propose_timer;

/** Reads the record of this node's last Paxos vote on a ring document. KV_ECORRUPT, KV_EIO. */
int kvi_vote_open(kvi_decisions *d, kvi_lsm *lsm) KVI_NODISCARD;
void kvi_vote_receive_propose(kvi_decisions *d, uint64_t from, const kvi_wire_propose *propose);
/** Votes on the requests that were waiting for this node to adopt the previous epoch's ring
 *  document. Called when the write of a document has ended. */
void kvi_vote_resume(kvi_decisions *d);

/* --- the progress of the members -------------------------------------------------------------- */

/** Returns the number of members that the next document of a plan has to wait for, and sets *out to
 *  one of them. Members that were declared lost or replaced while absent do not count. `steps` are
 *  the steps of a new plan; members that these steps would remove as lost or absent do not count
 *  either. */
uint32_t kvi_progress_find_blocker(const kvi_decisions *d, const kvi_ring_step *steps,
                                   uint32_t count, kvi_blocker *out);
/** Writes a text for a person: which member holds up the plan, why, and what can be done. Returns
 *  the member that the text names: either `blocker`, or a member that `blocker` waits for. */
uint64_t kvi_obstacle_explain(const kvi_decisions *d, const kvi_blocker *blocker, char *out,
                              size_t size);
/** Reports how far the plan in progress has got. Requires a ring. */
void kvi_progress_state(const kvi_decisions *d, kvi_plan_state *out);
/** Asks all members for their progress immediately, and then repeatedly for KVI_CHANGE_AGE_NS. */
void kvi_progress_poll_now(kvi_decisions *d);
/** Returns true if all reachable members have reported their progress since since_ns. */
bool kvi_progress_all_reported(const kvi_decisions *d, uint64_t since_ns);

/** These two handle PROGRESS_VIA and PROGRESS messages. They return true if they have stored a
 *  member's report. */
bool kvi_advance_receive_via(kvi_decisions *d, uint64_t from, const kvi_wire_progress_via *via);
bool kvi_advance_receive_progress(kvi_decisions *d, uint64_t from,
                                  const kvi_wire_progress *progress);
/** These three handle PROGRESS_ASK, UNREACHED and CONDITION messages. */
void kvi_advance_receive_progress_ask(kvi_decisions *d, uint64_t from,
                                      const kvi_wire_progress_ask *ask);
void kvi_advance_receive_unreached(kvi_decisions *d, uint64_t from,
                                   const kvi_wire_unreached *unreached);
void kvi_advance_receive_condition(kvi_decisions *d, uint64_t from,
                                   const kvi_wire_condition *condition);
void kvi_advance_adopted(kvi_decisions *d);
/** The timer that asks the members for their progress, and checks whether the plan can advance. */
extern const kvi_timer kvi_advance_timer;

/** Returns true if the ring is so large that this node asks for the members' progress through
 *  delegates, each of which relays for a group of members. */
bool kvi_delegates_are_used(const kvi_decisions *d);
/** Forwards a PROGRESS_VIA message, if this node is the relay (delegate) of a group of members.
 *  Returns false if the message is for this node itself. */
bool kvi_delegates_pass_on(kvi_decisions *d, uint64_t from, const kvi_wire_message *msg);

void kvi_adopted_by_all_receive(kvi_decisions *d, uint64_t from, const kvi_wire_adopted *adopted);
/** The timer that finds out whether all members have adopted this node's ring epoch. It runs when
 *  kvi_cluster.asks_adopted_by_all is set. */
extern const kvi_timer kvi_adopted_by_all_timer;

/* --- regular checks of the members ------------------------------------------------------------ */

/** Schedules an update of the ring document if member `node` is alive at an address other than the
 *  one in the document. */
void kvi_addresses_changed(kvi_decisions *d, uint64_t node);
/** Announces the new address of this restored node again. Members ignored the announcement while
 *  the node was isolated (identity/probation.h). */
void kvi_addresses_announce(kvi_decisions *d);
/** The timer that pings the members after this node's address has changed, and proposes a document
 *  with the members' new addresses. */
extern const kvi_timer kvi_addresses_timer;

/** Handles a FORMER message, in which a joining member reports its directory's former node id. */
void kvi_missed_former_received(kvi_decisions *d, uint64_t from, const kvi_wire_former *former);
/** Handles an envelope of an unknown node. Returns true if the sender has a newer ring document of
 *  this cluster. If this node is a member, it then pings `address`, which makes the sender pass on
 *  the document. If this node is a client, it sends no ping, because its SESSION messages have the
 *  same effect. */
bool kvi_missed_has_newer_document(kvi_decisions *d, const kvi_wire_header *h, const char *address);
extern const kvi_timer kvi_missed_timer;

/** Returns true if the member has no data, and is not going to get any. */
bool kvi_gone_members_is_client(const kvi_ring *ring, const kvi_ring_member *member);
/** Called when a member runs a release that is too old. Immediately starts the check for members
 *  that should be removed. */
void kvi_gone_members_refused(kvi_decisions *d);
extern const kvi_timer kvi_gone_members_timer;

#endif
