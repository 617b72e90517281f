/*
 * The job of a request to a strong keyspace, shared by the files of this folder.
 *
 *   strong.c   the job: its states and its attempts
 *   propose.c  the safety rules: the steps of CASPaxos, and the deviations from them
 *   refresh.c  the repair of a register
 *   pacing.c   backoff, and when a round is abandoned
 *   faults.c   voters that are dead, restored or out of disk space
 *   crowd.c    the ballots, pauses and guards of many distant proposers of one key
 *   overload.c what a request gives up when it is late
 *   round.c    the messages of a round
 *   decide.c   what a request does with the version that it finds, and its result
 *   bundle.c   the queued writes that an addition or a touch proposes together with its own
 *   keys.c     the queue of each key, and what this node remembers of its last write
 */
#ifndef KVI_STRONG_IMPL_H
#define KVI_STRONG_IMPL_H

#include "cluster/jobs/context.h"
#include "cluster/jobs/peer.h"
#include "cluster/jobs/preflist.h"
#include "cluster/replica/stored/key.h"
#include "cluster/strong/electorate.h"
#include "cluster/strong/strong.h"
#include "system/base/arena.h"

enum kvi_strong_state {
    /* Waits for the ring, for its turn in the key's queue, or for the end of a pause. */
    KVI_STRONG_WAITING,
    KVI_STRONG_READING,
    KVI_STRONG_PREPARING,
    KVI_STRONG_ACCEPTING,
    /* A refresh (a repair) has a quorum of accepts, and waits for the other voters. */
    KVI_STRONG_LINGERING
};

typedef struct kvi_strong_voter {
    uint64_t asked_ns;
    kvi_latency *latency; /* the voter's latency for this kind of round; NULL: not looked up yet */
    kvi_retry resend;
} kvi_strong_voter;

/** What this node remembers of a key that it has written, and the queue of the key's pending
 *  writes. */
typedef struct kvi_strong_key {
    kvi_list recent; /* in kvi_strong_proposer.idle while the key is idle */
    uint64_t hash;
    uint32_t space;
    kvi_buf key;
    struct kvi_strong *writer; /* the only request that may propose; NULL: the key is idle */
    kvi_list waiting;          /* the queued requests (kvi_strong), in order */
    uint64_t epoch;            /* ring epoch in which `promised` was given; 0: no write is cached */
    kvi_paxos_ballot promised; /* the Paxos ballot that a quorum has promised to this node */
    kvi_buf version;           /* the decided version, without its value unless `complete` */
    uint64_t round; /* kvi_job_order() of the round that decided `version`; rises with each round */
    uint64_t round_ns;   /* when the ACCEPT round that decided `version` began */
    uint64_t decided_ns; /* when a quorum had accepted `version` */
    uint32_t accepted;   /* bit mask of the voters that have accepted `version` */
    uint8_t durability;  /* the durability that the accepting voters have reached */
    /* `version` includes the value, which is needed to add to the value or to change its time to
     * live. */
    bool complete;
    uint64_t crowd_ns;       /* round-trip time of the last contended request (crowd.c) */
    uint64_t crowd_until_ns; /* until then, new requests assume that the key is contended */
} kvi_strong_key;

typedef struct kvi_strong {
    kvi_job job;
    kvi_strong_proposer *proposer;
    enum kvi_strong_state state;
    /* NULL if the request was answered, or if the job is a repair (`refresh`). */
    kvi_request *request;
    kvi_refresh *refresh; /* NULL if the refresh has ended, or the job is a request */
    uint64_t deadline_ns, resume_ns;
    /* Start time of the request, or of the oldest queued write that it replaces. */
    uint64_t since_ns;
    /* A write's first proposal must begin before this time, which leaves time to learn the
     * outcome. */
    uint64_t reserve_ns;
    uint32_t space;
    uint64_t token;
    kvi_slice key;      /* points into `bytes` */
    uint64_t writer;    /* proposer id in ballots and dots; renewed after any member restarts */
    int64_t expired_ms; /* voters may omit a value that has expired by this time; 0: they may not */
    uint64_t restarts;  /* kvi_cluster.restarts when the attempt began */
    uint64_t begun;     /* the job's first id; each Paxos round gives the job a new, higher id */
    unsigned tries;     /* how often the job has backed off after a conflict */
    bool reads_first;   /* this retry reads before its PREPARE: a read disturbs no proposer */
    uint64_t quorum_ns; /* the latency of the last quorum that answered without a resend */
    /* The round-trip time, if distant proposers compete for the key (crowd.c); otherwise 0. */
    uint64_t crowd_ns;
    /* Priority when proposers compete to block each other (replica/acceptor/guards.h); the lowest
     * wins; 0: unset. */
    uint64_t rank;
    uint32_t guard_ms; /* for how long the voters are to refuse other proposers; 0: not at all */
    bool recalled; /* the attempt skips PREPARE, using the promise from this node's last write */
    /* This retry skipped its backoff, because voters may still be refusing its rivals. */
    bool hurried;
    bool queued; /* a network link has had a long queue since the request began */

    /** The key whose queue of writes the job has entered. NULL if the job has entered none, or
     *  proposes nothing. */
    kvi_strong_key *turn;
    kvi_list waits; /* in kvi_strong_key.waiting */

    uint64_t round_ns; /* when the round began */
    /** When the Paxos round, which has a majority, stops waiting for the remaining voters;
     *  KVI_NEVER: no majority yet. */
    uint64_t late_ns;
    uint32_t asked;      /* the voters of the current round, a bit for each */
    uint32_t answered;   /* the voters that have answered in the current round */
    uint64_t ask_all_ns; /* when the round is extended to the voters that were not asked */
    /** Each voter reports an upper bound for the ballot counters of the registers that it has
     *  removed. This is the highest such bound in this round (replica/acceptor/removals.h). */
    uint64_t removed;
    uint32_t unreadable; /* bit mask of the voters whose stored register is corrupt */
    uint32_t no_space;   /* bit mask of the voters of the current round whose disk is full */
    /* Voters of the current round whose version is too large for this node to receive. */
    uint32_t too_long;
    /* Bit mask of the voters that have answered this round with an error other than KV_EBUSY. */
    uint32_t erring;
    bool insists; /* the job has asked voters with a full disk to use their reserved disk space */
    /* A voter has refused this attempt's ACCEPT in a refresh (a repair of the key by Paxos). */
    bool left_behind;
    /* Voters that have refused the PREPARE of a refresh in this attempt. */
    uint32_t outbid;
    uint32_t restored;  /* voters that were restored from a backup: their answers do not count */
    bool needs_all;     /* the quorum is all voters, because some were restored from a backup */
    uint32_t accepted;  /* voters that have accepted the current proposal */
    uint8_t durability; /* the least durability that an accepting voter has reached */

    /* The state of READING. `reads` counts the rounds. `top` is the highest accepted ballot in the
     * answers, and `version` its version. The bit masks `heard` and `agreed` hold the voters that
     * have answered, and those that have accepted `top`. */
    unsigned reads;
    /* The voter that sends its version in the first read; the other voters send only their
     * ballots. */
    unsigned full;
    kvi_paxos_ballot top;
    uint32_t agreed, heard;
    kvi_buf version;

    /* The state of the job's own write. `first` is the counter of the first ballot with which that
     * write was proposed, or 0 if no write is pending. */
    uint64_t first;
    uint64_t last;        /* the ballot counter of the write's last proposal */
    uint64_t first_epoch; /* epoch of the ring in which the write was first proposed */
    /* The result that the request gets if the current proposal is decided. */
    int outcome;
    const char *why; /* the error text for `outcome` */
    bool own;        /* the current proposal is the job's own write */
    bool replaced;   /* a later write of this node overwrote this one before any read saw it */
    /* The request is a kv_add() or kv_touch(); those are written in bundles (bundle.h). */
    bool updates;
    bool yielded; /* the job has paused once, so that more writes can join its bundle */
    bool bundled; /* the job leads or belongs to a bundle */

    kvi_electorate voters;
    /* The writes that share one proposal; valid if `bundled` is set; owned by the job that leads
     * them. */
    struct kvi_strong_bundle *bundle;
    size_t seat; /* the job's index in the bundle */
    /* The voters to which the job's write was last proposed; valid while `first` is set. */
    kvi_electorate proposed;
    kvi_paxos_proposer paxos;
    /* voter[i] is the state of voters.nodes[i] in the current round. */
    kvi_strong_voter voter[KVI_RING_HOLDERS_MAX];
    /* The version on which the request's outcome is based. In the state ACCEPTING, this is
     * paxos.value, decoded. The object's value borrows from the request, `version` or
     * paxos.value. */
    kvi_object object;
    kvi_object_room room; /* memory for `object` */
    kvi_arena arena;      /* memory for a proposal */
    KVI_ARENA_REGION(region, 1536);
    uint8_t bytes[]; /* KVI_KEY_HEAD_MAX bytes for the prefix of the physical key, then the key */
} kvi_strong;

#define KVI_STRONG_STORY(s, ...) KVI_STORY((s)->job.cluster, kvi_strong_subject, s, 0, __VA_ARGS__)

static inline kvi_story_subject kvi_strong_subject(const void *strong)
{
    const kvi_strong *s = strong;
    /* Until the cluster is ready to serve requests, a request may wait in this job even if its
     * keyspace is not strong. So until then this node is called the request's origin, not its
     * proposer. */
    const char *role = kvi_cluster_serves(s->job.cluster) ? "proposer" : "origin";

    return kvi_job_subject(&s->job, role, s->space, s->key);
}

/* --- propose.c -------------------------------------------------------------------------------- */

/** Sets s->voters for a new attempt. KV_ENOENT, KV_EUNCERTAIN. */
int kvi_strong_find_voters(kvi_strong *s) KVI_NODISCARD;
/** Abandons the current round if a ring change has replaced its voters, or if a member has
 *  restarted. */
void kvi_strong_follow_voters(kvi_strong *s);
/** Chooses a new ballot, and begins the first round of an attempt. The call may already answer the
 *  request. */
void kvi_strong_begin_attempt(kvi_strong *s);
void kvi_strong_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Records what voter i reports: whether it was restored from a backup, its bound on the ballots of
 *  removed registers, and its durability. Returns true if its vote may count for a quorum. */
bool kvi_strong_admit_vote(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Counts an answer to a PREPARE or an ACCEPT that has passed kvi_strong_admit_vote(). Returns true
 *  if a quorum has now accepted the version. */
bool kvi_strong_tally(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Applies the request to `encoded`, the newest version in a quorum's answers. Then does one of
 *  three things: answers the request, sends ACCEPT, or schedules a PREPARE if the round was only a
 *  read. `settled` is true if a quorum has accepted that version with the same ballot. */
void kvi_strong_change(kvi_strong *s, kvi_slice encoded, bool settled);
/** Lets a refresh (a Paxos round that decides a key again) recover a register that this node has
 *  lost. Once all other voters have promised, this node counts as a voter that has promised and has
 *  no version. */
void kvi_strong_regain(kvi_strong *s);

/* --- refresh.c -------------------------------------------------------------------------------- */

void kvi_strong_refresh_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Extends the timeout of a refresh (the repair of a Paxos register) while a large value is in
 *  transit, unless a request waits for the key. */
void kvi_strong_await_pieces(kvi_strong *s);

/* --- pacing.c --------------------------------------------------------------------------------- */

/** Schedules another attempt after a failed round. A random pause comes first if an earlier round
 *  has failed too, or if a rival proposer has just outbid the ACCEPT and needs time to finish. */
void kvi_strong_back_off(kvi_strong *s);
/** Returns the ballot counter that the next ballot has to exceed. The result is at least `counter`.
 *  A retry skips ballots that other nodes may have used. An older request skips more, so that it
 *  outbids younger ones. */
uint64_t kvi_strong_skip_ballots(kvi_strong *s, uint64_t counter);
/** Begins a round of reads. Returns false if the job has used up its rounds of reads, and must send
 *  PREPARE. */
bool kvi_strong_try_read(kvi_strong *s);
/** Ends the job's read-only rounds, so that the next attempt sends PREPARE. The new ballot must
 *  exceed s->top + 1. s->top is the highest accepted ballot that the reads have found, and the
 *  voters that accepted it have implicitly promised the next ballot. */
void kvi_strong_end_reads(kvi_strong *s);
/** Reads again if a quorum agrees on a ballot, but no voter has sent the version itself. */
void kvi_strong_fetch_version(kvi_strong *s);
/** Abandons a round that is not expected to succeed: some voters have reported another ballot, and
 *  the others have answered, are late, or are unreachable. */
void kvi_strong_end_lost_round(kvi_strong *s);

/* --- faults.c --------------------------------------------------------------------------------- */

/** Returns KV_EUNAVAILABLE if the voters that are not considered dead are fewer than a quorum. */
int kvi_strong_check_alive(const kvi_strong *s) KVI_NODISCARD;
/** Records that voter i has answered with an error. That voter is asked again after a short pause,
 *  and the voters that were not asked yet are asked at once. */
void kvi_strong_take_error(kvi_strong *s, unsigned i, int err);
/** Restarts the attempt with all voters as its quorum, if too few voters count for a normal quorum.
 *  Voters that were restored from a backup do not count. */
void kvi_strong_need_all(kvi_strong *s);

/* --- crowd.c ---------------------------------------------------------------------------------- */

/** Called when a request was repeatedly preempted by other proposers. If the voters are distant,
 *  marks the request as part of a crowd of competing proposers (crowd.c), and returns how long the
 *  request should pause. Otherwise returns 0. */
uint64_t kvi_strong_crowd_join(kvi_strong *s);
/** Sets s->guard_ms for the next PREPARE. A pending write with distant voters asks for a guard,
 *  which briefly blocks other proposers. */
void kvi_strong_crowd_guard(kvi_strong *s);
/** Returns true if an interrupted request should repeat its PREPARE without a pause, because it may
 *  hold the register's guard, which blocks other proposers. */
bool kvi_strong_crowd_hurries(kvi_strong *s);
/** Treats s as contended (crowd.c) from the start, if a recent request for the same key was
 *  contended. */
void kvi_strong_crowd_expect(kvi_strong *s);
/** Returns true if s competes with many distant proposers, and its remaining time is only enough to
 *  learn the outcome of a proposal. */
bool kvi_strong_crowd_is_late(const kvi_strong *s);
/** Returns the counter that the next ballot must exceed under contention. Counters are divided into
 *  ranges (crowd.c). `counter` is the highest counter that s knows, and the result lies in the next
 *  higher range. */
uint64_t kvi_strong_crowd_bid(kvi_strong *s, uint64_t counter);

/* --- overload.c ------------------------------------------------------------------------------- */

/** Returns KV_EBUSY or KV_EUNAVAILABLE if s is a write that has not been proposed, and too little
 *  time is left to learn the outcome of a proposal. */
int kvi_strong_check_time(const kvi_strong *s) KVI_NODISCARD;
/** Returns KV_EBUSY if s has proposed nothing yet, and queueing delays leave too little time to
 *  learn the outcome of a proposal. Called after a round of promises. */
int kvi_strong_check_queue(const kvi_strong *s) KVI_NODISCARD;
/** Delays a write, and returns true, while the link to one of its voters has a much longer queue
 *  than the others (kvi_link_is_jammed()). */
bool kvi_strong_awaits_jammed(kvi_strong *s);
/** Called when s times out. Returns KV_EBUSY if s has sent no write and was delayed by overload. */
int kvi_strong_check_overload(const kvi_strong *s) KVI_NODISCARD;

/* --- round.c ---------------------------------------------------------------------------------- */

static inline uint64_t kvi_strong_now(const kvi_strong *s)
{
    return s->job.cluster->now_ns;
}

static inline bool kvi_strong_in_round(const kvi_strong *s)
{
    return s->state >= KVI_STRONG_READING && s->state <= KVI_STRONG_ACCEPTING;
}

/** Abandons the attempt. The next one begins at resume_ns; 0: at once. */
static inline void kvi_strong_retry_at(kvi_strong *s, uint64_t resume_ns)
{
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = resume_ns;
}

static inline bool kvi_strong_has_answered(const kvi_strong *s, unsigned voter)
{
    return s->answered >> voter & 1;
}

static inline bool kvi_strong_regains(const kvi_strong *s)
{
    return s->refresh && s->refresh->regains;
}

/** Returns true if s sends its proposal to the other voters only after this node has accepted it.
 *  This keeps two concurrent repairs (refreshes) of the key from both sending a large version. */
static inline bool kvi_strong_proposes_here_first(const kvi_strong *s)
{
    return s->state == KVI_STRONG_ACCEPTING && s->refresh && s->refresh->patient &&
           s->paxos.value.len >= KVI_STRONG_LONG_BYTES;
}

/** Returns true for an *update*: a counter addition or a touch (a change of the expiry). Both
 *  modify the version that they read. */
static inline bool kvi_strong_is_update(const kvi_request *r)
{
    return r->call == KVI_REQUEST_ADD || r->call == KVI_REQUEST_TOUCH;
}

/** Returns true for a request that writes a value: a put, an addition or a touch. */
static inline bool kvi_strong_puts(const kvi_strong *s)
{
    return s->request && (s->request->call == KVI_REQUEST_PUT || kvi_strong_is_update(s->request));
}

static inline bool kvi_strong_wants_current(const kvi_strong *s)
{
    return s->request->flags & KV_RETURN_CURRENT;
}

/** Returns the time to live of a put, an addition or a touch: the request's, or else the keyspace's
 *  default. 0: none. A keyspace that was dropped since the request began has no default. */
static inline uint64_t kvi_strong_ttl_ms(const kvi_strong *s)
{
    const kvi_ring_space *space = kvi_ring_space_of(s->job.cluster->ring, s->space);
    uint64_t ttl_ms = s->request->ttl_ms || !space ? s->request->ttl_ms : space->policy.ttl_ms;

    return ttl_ms == KV_TTL_NONE ? 0 : ttl_ms;
}

void kvi_strong_begin_round(kvi_strong *s, enum kvi_strong_state state);
void kvi_strong_begin_read(kvi_strong *s);
/** Sends the messages that are due, and returns when the next one is due. */
uint64_t kvi_strong_ask_due(kvi_strong *s);
/** Estimates the duration of a PREPARE round: the usual latency of the fastest voter. */
uint64_t kvi_strong_votes_ns(const kvi_strong *s);
/** Records the answer of voter i to a read, and keeps the version with the highest ballot.
 *  KV_ENOMEM. */
int kvi_strong_take_read(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
    KVI_NODISCARD;
/** Records that voter i has answered. Once a quorum has answered, the other voters count as late
 *  after twice the time that the quorum took. Otherwise a hanging voter would delay requests until
 *  the failure detector suspects it. */
void kvi_strong_hear(kvi_strong *s, unsigned i);
/** Returns true if every reachable voter has answered. A voter that has lost the register to disk
 *  damage cannot answer until a version is decided, so that voter is awaited only after the
 *  decision. */
bool kvi_strong_heard_all(const kvi_strong *s);

/* --- decide.c --------------------------------------------------------------------------------- */

enum kvi_strong_next {
    KVI_STRONG_ANSWER, /* answer with s->outcome */
    KVI_STRONG_WRITE,  /* propose `o`, which has a new version */
    /* propose `o` unchanged, and answer with s->outcome once Paxos has decided it. */
    KVI_STRONG_CONFIRM
};

/** Decides what the request does with the version in o, which is empty if there is none. counter:
 *  the ballot counter for a new version. Sets s->own for a write. Sets s->outcome if the outcome is
 *  not KV_OK. Returns enum kvi_strong_next, or an error code. */
int kvi_strong_decide(kvi_strong *s, kvi_object *o, uint64_t counter) KVI_NODISCARD;
/** Ends the request with s->outcome, or each member of its bundle with its own result. s->object is
 *  the decided version, and `encoded` its encoding, which only a get and KV_RETURN_CURRENT need. */
void kvi_strong_answer(kvi_strong *s, kvi_slice encoded);
/** Ends the job with err. err must be this thread's last error, except that a refresh may end with
 *  KV_OK. If the job has proposed a bundle whose outcome is unknown, the bundle's other requests
 *  end with KV_EUNCERTAIN. */
void kvi_strong_finish(kvi_strong *s, int err);

/* --- keys.c ----------------------------------------------------------------------------------- */

/** Adds s to its key's queue. KV_OK: s may propose now. KVI_PENDING: it must wait. KV_ENOMEM. */
int kvi_strong_enter(kvi_strong *s) KVI_NODISCARD;
/** Removes the request from its key's queue, and wakes the next request. */
void kvi_strong_leave(kvi_strong *s);
/** Retrieves the promised ballot and the version that this node remembers from its last write of
 *  the key. The version may lack its value. Returns false if nothing usable is remembered. */
bool kvi_strong_recall(kvi_strong *s, kvi_paxos_ballot *promised, kvi_object *o);
/** Returns true if this node has cached its last write of the key, and that write was proposed
 *  after the request s had begun. */
bool kvi_strong_is_fresh(const kvi_strong *s);
/** Completes the unconditional writes that began before s and still wait in the queue. s is an
 *  unconditional write that has taken effect, so the waiting writes count as overwritten by s. */
void kvi_strong_replace_waiting(const kvi_strong *s);
/** Caches o, which the current Paxos round of s has just decided, as this node's last write of the
 *  key. */
void kvi_strong_remember(kvi_strong *s, kvi_paxos_ballot accepted, const kvi_object *o);
/** Returns true for a put or delete without a condition. */
bool kvi_strong_is_blind(const kvi_strong *s);

#endif
