/*
 * The state of the commit log, and what its files offer each other. commit_log.h describes the
 * protocol.
 *
 * Messages and completions only change this state, and ask for a tick. Only the ticks act on the
 * state, so no file calls back into its caller.
 */
#ifndef KVI_COMMITS_IMPL_H
#define KVI_COMMITS_IMPL_H

#include "cluster/commits/admission.h"
#include "cluster/commits/commit_log.h"
#include "cluster/storage/job.h"
#include "cluster/strong/electorate.h"
#include "system/base/retry.h"

/** The state that a member has reported, and its answers in the sequencer's current round. */
typedef struct kvi_commit_member {
    uint64_t node;
    uint64_t synced_end, heard_ns;
    bool full, unlogged, partial;
    /* The member is told of the last decision only once it has received the decided commit. */
    bool untold;
    bool granted; /* the member has granted this round's request */
    /* The member has granted this round's request, and is not restored (commit_log.h,
     * "Recovery"). */
    bool trusted;
    /* The member promised the sequencer's ballot while marked as restored. */
    bool promised;
} kvi_commit_member;

enum kvi_copy_write {
    KVI_COPY_IDLE,
    KVI_COPY_COMMIT,
    KVI_COPY_PAGE,
    KVI_COPY_RESET,
    KVI_COPY_MEND
};

typedef struct kvi_commit_copy {
    kvi_commit *head; /* the last applied commit, possibly without its entries */
    uint64_t trimmed; /* the commit log was deleted below this offset */
    /* The key at which fetching the data from a member continues; empty: all is fetched. */
    kvi_buf cursor;
    bool dirty; /* the state record has to be written again */
    /* This session has confirmed that the commit `head` is part of the cluster's commit log. */
    bool verified;
    uint64_t applied_ns;
    uint64_t ranged; /* the number of the last commit of this session that has deleted a range */
    uint64_t known_era, known; /* the furthest commit that is known to be decided */
    uint64_t known_at;         /* a member that has the commit `known` */
    kvi_list fetched;          /* fetched commits that are decided, in commit order */
    kvi_list ahead;            /* proposed commits, in the order of their arrival */
    size_t ahead_bytes;
    unsigned ahead_count;
    _Atomic uint64_t generation;
    /* The write in progress, and the state that it leads to. */
    enum kvi_copy_write writing;
    kvi_store_write write;
    kvi_buf puts, record, next_cursor;
    kvi_commit *next;
    uint64_t next_trimmed;
    uint8_t keys[3][KVI_COMMIT_RECORD_LEN];
    /* A snapshot from before the commit is written. It lets readers see the states between the
     * commit's entries. */
    kvi_lsm_snapshot before;
    bool has_before;
    int page_err; /* the last error in writing a page */
    uint64_t retry_ns;
} kvi_commit_copy;

/** A PREPARE or an ACCEPT. */
typedef struct kvi_acceptor_request {
    uint64_t id; /* 0: there is none */
    kvi_paxos_ballot ballot;
    kvi_commit *commit; /* the commit that an ACCEPT proposes; NULL: the request is a PREPARE */
} kvi_acceptor_request;

typedef struct kvi_acceptor {
    /* vote.promised is the highest ballot that this node has heard of. It may be above the stored
     * promise, because raising a promise is always safe. */
    kvi_vote_record vote;
    kvi_commit *voted;
    uint64_t promised_ns;   /* when the promised ballot last rose */
    uint64_t voted_ns;      /* when the last commit was accepted */
    uint64_t synced_number; /* the number of the last accepted commit that is on disk */
    /* Log offsets of the applied commits: the last completed sync covers those up to `synced_end`,
     * and the sync in progress covers those up to `end`. */
    uint64_t synced_end, end;
    kvi_acceptor_request asked, storing;
    bool dirty, busy;
    uint64_t retry_ns;
    kvi_store_write write;
    kvi_store_sync sync;
    kvi_store_put puts[2];
    kvi_buf record;
    uint8_t key[KVI_COMMIT_RECORD_LEN];
} kvi_acceptor;

enum kvi_sequencer_state {
    KVI_SEQUENCER_IDLE,
    KVI_SEQUENCER_PREPARING,
    /* A quorum has promised; this node catches up with the member that has the most commits. */
    KVI_SEQUENCER_PREPARED,
    KVI_SEQUENCER_LEADING,
    KVI_SEQUENCER_PROPOSING
};

typedef struct kvi_sequencer {
    enum kvi_sequencer_state state;
    kvi_paxos_ballot ballot;
    bool wanted; /* a node with waiting requests needs this node to become the sequencer */
    /* The ballot belongs to a recovery, so its counter becomes the `era` of the following
     * commits. */
    bool begins_era;
    /* The ballot needed the promises of all members, because restores or losses left no quorum. */
    bool recovers;
    bool leaderless; /* the last attempt to become sequencer has found that a recovery is needed */
    uint64_t round, round_ns;
    /* When to check next whether the proposed commit is still being transmitted. */
    uint64_t announce_ns;
    kvi_retry resend;
    unsigned failures;
    uint64_t pause_ns; /* how long to wait before preempting another node's new ballot */
    /* When this node heard of the ballot for which the random pause_ns was chosen. */
    uint64_t paused_at_ns;
    /* The most up-to-date copies of the data that members have reported in their Paxos promises.
     * `trusted` considers only members that are not marked as restored. `any` considers all members
     * with a complete copy. Each also has the highest vote for the commit that follows the copy's
     * last commit. */
    struct kvi_furthest {
        uint64_t node;
        kvi_wire_copy_state state;
        kvi_commit *accepted;
        kvi_paxos_ballot ballot;
    } trusted, any;
    kvi_commit *proposal;
    kvi_wire_head notice; /* the message that announces the last decision */
    /* The state for building the next commit (maker.c). */
    kvi_admission admission;
    kvi_list arrived; /* submissions not yet passed to `admission` */
    size_t queued_bytes;
    bool has_work; /* a waiting request may be admitted now, although no new one has arrived */
    bool forced;   /* the commit is needed even without entries */
    /* building: a storage job is building the next commit. built: that job is done, and the commit
     * only has to be finished. */
    bool building, built;
    int build_err;
    uint64_t built_for; /* the counter of the ballot for which the commit is built */
    uint64_t made_id, made_ns, refreshed_ns;
    kvi_storage_job job;
    char full[96];
} kvi_sequencer;

typedef struct kvi_barrier {
    uint64_t id; /* 0: no read barrier is running */
    uint64_t calls_before, number;
    uint32_t answered; /* a bit for each voter that has answered */
    kvi_retry resend;
} kvi_barrier;

typedef struct kvi_origin {
    kvi_list calls;
    kvi_list *unsent; /* the first call not yet considered for sending, or &calls */
    uint64_t first_id, next_id, sent_id;
    /* The id of the last write that this node has stopped waiting for, and that may still take
     * effect; 0: there is none. */
    uint64_t uncertain_id;
    uint32_t viewers;     /* number of calls that may need a snapshot (kvi_commit_view) */
    uint32_t unbarred;    /* reads that do not know yet which commit to wait for */
    uint32_t chained;     /* number of requests sent to the current sequencer (leader) */
    size_t chained_bytes; /* total size of the requests that `chained` counts */
    uint64_t tail;        /* the id of the last request sent to the current sequencer */
    kvi_paxos_ballot sent_to;
    uint64_t progress_ns; /* when a request of this node was last applied */
    /* The time since which sent requests have waited for their commit; 0: none waits. */
    uint64_t waits_ns;
    uint64_t stalled_ns; /* the time since which the sequencer is considered stalled */
    uint64_t latency_ns; /* the moving average of a request's wait for its commit */
    uint64_t submit_id;  /* the id of the last SUBMIT message */
    unsigned takeovers;
    bool cancels_wait; /* some canceled call still waits to learn its outcome */
    uint64_t busy_ns; /* when the sequencer last said that it is busy transmitting a large commit */
    bool unanswered;  /* a request was given up since the commit log last made progress */
    kvi_retry resend;
    uint64_t timeout_ns; /* no call times out before this time */
    uint64_t blocked_ns; /* since when the first read has waited for a commit; 0: no read waits */
    uint64_t timeouts;
    kvi_commit_call pulse; /* an empty request, sent only to cause a new commit */
    bool pulsing;
    kvi_commit_call *validating;
    uint64_t validated_generation;
    kvi_storage_job job;
    kvi_buf requests;
} kvi_origin;

typedef struct kvi_commit_follower {
    uint64_t id, donor; /* the awaited FETCH, and the member that was asked; id 0: none */
    /* When the awaited FETCH times out; if none is awaited, the earliest time to send the next
     * FETCH. */
    uint64_t due_ns;
    uint64_t asked_after; /* the id of the last applied commit when the FETCH was sent */
    uint64_t poll_ns, behind_ns;
    unsigned failures, misses;
    /* The member to fetch commits from even if it is marked as restored, such as the last
     * proposer. */
    uint64_t source;
    /* Fetch all data again, unless the commits of `source` continue this node's history. */
    bool insists;
    bool continues;    /* the last answer contained new data, so ask the same member again */
    bool lags;         /* the last answer was too small to hold all commits that this node lacked */
    kvi_commit *reset; /* a full transfer of the data has to begin at this commit */
    bool has_page, page_mends;
    kvi_buf page, page_next;
    uint64_t page_number;
    uint64_t copied_bytes;
    struct {
        void (*done)(void *user, int err); /* NULL: no repair runs */
        void *user;
        kvi_buf from, to; /* the keys still to repair; `from` is empty at the end */
        kvi_storage_job job;
        int err;
    } mend;
    unsigned donations; /* number of other members' FETCH requests that are being answered */
} kvi_commit_follower;

struct kvi_commit_log {
    kvi_cluster *cluster;
    kvi_effects *effects;
    kvi_storage *storage;
    kvi_budget *budget;
    const kvi_mem *mem;
    kvi_lsm *lsm;
    bool read_only, stopped;
    bool lacks_memory;  /* a write has failed with KV_ENOMEM since the last tick */
    bool node_restored; /* the value of kvi_cluster.restored at the last tick */
    uint64_t due_ns, last_id;
    uint64_t planned_ns; /* the value of due_ns at the end of the last tick */
    void (*receive)(kvi_commit_log *log, uint64_t from, const kvi_wire_message *m);
    /* The voters of the current ring epoch. This field is outdated if there is no ring, or if
     * memory was lacking for the update. */
    kvi_electorate voters;
    uint64_t epoch_ns;
    /* All members, except those declared lost or replaced while they were unreachable. */
    kvi_commit_member *members;
    uint32_t member_count;
    kvi_commit_copy copy;
    kvi_acceptor acceptor;
    kvi_sequencer sequencer;
    kvi_barrier barrier;
    kvi_origin origin;
    kvi_commit_follower follower;
};

/** Requests a tick of the commit log at the time at_ns; 0: immediately. */
static inline void kvi_commits_due(kvi_commit_log *log, uint64_t at_ns)
{
    log->due_ns = kvi_min_u64(log->due_ns, at_ns);
}

/** Returns whether a time has come, and otherwise asks for a tick then. */
static inline bool kvi_commits_reached(kvi_commit_log *log, uint64_t at_ns)
{
    if (at_ns > log->cluster->now_ns)
        kvi_commits_due(log, at_ns);
    return at_ns <= log->cluster->now_ns;
}

static inline uint64_t kvi_commits_new_id(kvi_commit_log *log)
{
    log->last_id = log->last_id % (KVI_BACKGROUND_ID - 1) + 1;
    return log->last_id;
}

static inline void kvi_commits_send(kvi_commit_log *log, uint64_t node, const kvi_wire_message *m)
{
    if (node == log->cluster->self)
        log->receive(log, node, m);
    else
        log->effects->ops->send(log->effects, node, m);
}

static inline const kvi_commit_summary *kvi_commits_head(const kvi_commit_log *log)
{
    return &log->copy.head->summary;
}

static inline bool kvi_commits_is_whole(const kvi_commit_log *log)
{
    return log->copy.cursor.len == 0 && log->copy.writing != KVI_COPY_RESET;
}

/** Returns whether the commit (era, number) comes before the commit (era2, number2). */
static inline bool kvi_commits_precedes(uint64_t era, uint64_t number, uint64_t era2,
                                        uint64_t number2)
{
    return era < era2 || (era == era2 && number < number2);
}

static inline bool kvi_commits_is_behind(const kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);

    return kvi_commits_precedes(head->era, head->number, log->copy.known_era, log->copy.known);
}

#define KVI_COMMITS_FETCH_DIVISOR  32u
#define KVI_COMMITS_STUCK_FAILURES 3u

/** Returns the size limit that this node's memory budget allows for one fetch. It applies both to a
 *  page of keys and to the fetched commits. */
static inline size_t kvi_commits_fetch_bytes(const kvi_commit_log *log)
{
    return kvi_min_size(log->budget->limit / KVI_COMMITS_FETCH_DIVISOR, KVI_COMMIT_FETCH_MAX / 2);
}

/** Returns whether this node keeps failing to fetch commits. The commits may be lost for good, or
 *  too large for this node's memory budget. If they are too large, no answer arrives, so the node
 *  does not even learn that it is behind. */
static inline bool kvi_commits_is_stuck(const kvi_commit_log *log)
{
    const kvi_commit_follower *f = &log->follower;

    return kvi_commits_is_behind(log) ? f->failures >= KVI_COMMITS_STUCK_FAILURES
                                      : f->donor && f->failures >= 2 * KVI_COMMITS_STUCK_FAILURES;
}

/* members.c */

/** Updates the commit log's members from the current ring document. Returns true if the epoch has
 *  changed. */
bool kvi_members_update(kvi_commit_log *log);
/** Returns whether this node takes part in the commit protocol now. */
bool kvi_members_ready(const kvi_commit_log *log);
kvi_commit_member *kvi_members_find(const kvi_commit_log *log, uint64_t node);
/** Returns the node's bit in a mask of voters, or 0 if it is not a voter. */
uint32_t kvi_members_bit(const kvi_commit_log *log, uint64_t node);
/** Returns whether the voters in this bit mask are a majority. Lost voters count towards the total.
 *  During a ring change, both the old and the new voters need a majority. */
bool kvi_members_are_majority(const kvi_commit_log *log, uint32_t voters);
/** Returns whether the voters that were not declared lost are a majority of all voters. */
bool kvi_members_have_majority(const kvi_commit_log *log);
bool kvi_members_is_reachable(const kvi_commit_log *log, uint64_t node);
/** Returns whether the send queue to a member, not counting `besides` bytes, is too long for more
 *  messages. The queue of a broken link must not take the memory that this node's own writes
 *  need. */
bool kvi_members_has_backlog(const kvi_commit_log *log, uint64_t node, size_t besides);
bool kvi_members_quorum_is_reachable(const kvi_commit_log *log);
/** Returns the longest round-trip time to a reachable voter. */
uint64_t kvi_members_round_trip_ns(const kvi_commit_log *log);
/** Returns the state of this node's copy of the data, and its Paxos promise, as messages report
 *  it. */
kvi_wire_copy_state kvi_members_own_state(const kvi_commit_log *log);

/* copy.c */

int kvi_copy_open(kvi_commit_log *log, bool salvaged, bool *unreadable) KVI_NODISCARD;
void kvi_copy_close(kvi_commit_log *log);
/** Returns the proposed commit with this id, or NULL. */
kvi_commit *kvi_copy_find(const kvi_commit_log *log, uint64_t id);
void kvi_copy_add_proposed(kvi_commit_log *log, kvi_commit *c);
void kvi_copy_add_fetched(kvi_commit_log *log, kvi_commit *c);
/** Notes that a member has applied a commit, which is therefore decided. */
void kvi_copy_learn(kvi_commit_log *log, uint64_t node, uint64_t era, uint64_t number, uint64_t id);
/** Returns the decided commit that follows the last applied one, or NULL. */
kvi_commit *kvi_copy_next(kvi_commit_log *log);
/** Frees the commits that are not needed for the next write. They can be fetched again. */
void kvi_copy_shed(kvi_commit_log *log);
/** Applies the next commit, if there is one. */
void kvi_copy_tick(kvi_commit_log *log);
/** kvi_copy_reset() begins a write that deletes this node's copy of the data. kvi_copy_write_page()
 *  begins a write that stores a fetched page of keys. No other write may be running. The page must
 *  stay valid until the write ends. */
void kvi_copy_reset(kvi_commit_log *log, kvi_commit *last);
void kvi_copy_write_page(kvi_commit_log *log, kvi_slice page, kvi_slice cursor);

/* acceptor.c */

int kvi_acceptor_open(kvi_commit_log *log, bool *salvaged) KVI_NODISCARD;
/** Loads the accepted commit, once this member's copy of the data is open. */
int kvi_acceptor_load_commit(kvi_commit_log *log) KVI_NODISCARD;
void kvi_acceptor_close(kvi_commit_log *log);
/** Updates this node's promised ballot and the last commit that it knows of, from the state that a
 *  member has reported. */
void kvi_acceptor_hear(kvi_commit_log *log, uint64_t from, const kvi_wire_copy_state *state);
void kvi_acceptor_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_head *m);
/** Answers a request with a refusal that reports this node's state. */
void kvi_acceptor_refuse(kvi_commit_log *log, uint64_t to, uint64_t id);
void kvi_acceptor_set_restored(kvi_commit_log *log, bool restored);
void kvi_acceptor_tick(kvi_commit_log *log);

/* sequencer.c and maker.c */

void kvi_sequencer_answered(kvi_commit_log *log, uint64_t from, const kvi_wire_head_answer *m);
void kvi_sequencer_step_down(kvi_commit_log *log);
void kvi_sequencer_tick(kvi_commit_log *log);
void kvi_maker_submit(kvi_commit_log *log, uint64_t from, const kvi_wire_submit *m);
/** Continues to build the next commit, which follows the last applied one. Returns the new commit
 *  with a reference once it is complete, and otherwise NULL. */
kvi_commit *kvi_maker_tick(kvi_commit_log *log);
/** Drops the requests that wait to be committed, unless a storage job is building a commit from
 *  them. */
void kvi_maker_clear(kvi_commit_log *log);

/* Functions of calls.c, barrier.c and origin.c: */

static inline kvi_commit_call *kvi_calls_first(const kvi_commit_log *log)
{
    const kvi_list *calls = &log->origin.calls;

    return kvi_list_empty(calls) ? NULL : KVI_LIST_FIRST(calls, kvi_commit_call, link);
}

/** Returns true if the requests that were sent are unlikely to get their outcomes soon. */
static inline bool kvi_calls_are_late(const kvi_commit_log *log)
{
    return log->origin.resend.tries > 1 || !kvi_members_quorum_is_reachable(log);
}

/** Ends a call. If err is an error, this thread's error detail is saved with it. */
void kvi_calls_end(kvi_commit_log *log, kvi_commit_call *call, int err);
/** Ends a call that cannot go on: with KV_EUNCERTAIN if it may still take effect, else with err. */
void kvi_calls_give_up(kvi_commit_log *log, kvi_commit_call *call, int err);
/** Marks the requests as not sent to the current sequencer. They are then sent again, chained after
 *  the request id that the commit log now records for this node. */
void kvi_calls_unchain(kvi_commit_log *log);
/** Ends a read with the snapshot (view) in *shared. If *shared is NULL, first creates a view of the
 *  last applied commit. */
void kvi_calls_end_read(kvi_commit_log *log, kvi_commit_call *call, kvi_commit_view **shared);
/** Ends the calls that commit c has decided. Call it right after writing c, whose first write got
 *  the sequence number first_seq. */
void kvi_calls_applied(kvi_commit_log *log, const kvi_commit *c, uint64_t first_seq);
/** Ends the calls whose outcome this node will not learn, because the node catches up without
 *  applying the commits in between. */
void kvi_calls_skipped(kvi_commit_log *log);
void kvi_barrier_answered(kvi_commit_log *log, uint64_t from, const kvi_wire_head_answer *m);
/** Runs the read barrier, which asks a quorum for the commit that reads must wait for. Returns true
 *  if no quorum answers. The waiting reads then need an empty commit instead. */
bool kvi_barrier_tick(kvi_commit_log *log);
void kvi_origin_tick(kvi_commit_log *log);

/* Implemented in follow.c and donor.c: */

void kvi_follower_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_fetched *m);
void kvi_follower_tick(kvi_commit_log *log);
void kvi_donor_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_fetch *m);

#endif
