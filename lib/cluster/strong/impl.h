/*
 * The job of a request to a strong keyspace, shared by the files of this folder. Numbers in
 * parentheses refer to the rules in strong.h.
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
 *   bundle.c   the writes that an update proposes with its own
 *   keys.c     the queue of each key, and what this node remembers of its last write
 */
#ifndef KVI_STRONG_IMPL_H
#define KVI_STRONG_IMPL_H

#include "cluster/jobs/context.h"
#include "cluster/jobs/peer.h"
#include "cluster/jobs/preflist.h"
#include "cluster/replica/key.h"
#include "cluster/strong/electorate.h"
#include "cluster/strong/strong.h"
#include "system/base/arena.h"

enum kvi_strong_state {
    KVI_STRONG_WAITING, /* for the ring, for its turn, or for a pause to end */
    KVI_STRONG_READING,
    KVI_STRONG_PREPARING,
    KVI_STRONG_ACCEPTING,
    KVI_STRONG_LINGERING /* a refresh is decided, and waits for the other replicas */
};

/** A voter in the current round. */
typedef struct kvi_strong_voter {
    uint64_t asked_ns;
    kvi_latency *latency; /* the voter's latency for this kind of round; NULL: not looked up yet */
    kvi_retry resend;
} kvi_strong_voter;

/** What this node remembers of a key that it has written, and the queue of its writes. */
typedef struct kvi_strong_key {
    kvi_list recent; /* in kvi_strong_proposer.idle while the key is idle */
    uint64_t hash;
    uint32_t space;
    kvi_buf key;
    struct kvi_strong *writer; /* the request whose turn it is; NULL: the key is idle */
    kvi_list waiting;          /* the queued requests (kvi_strong), in order */
    uint64_t epoch; /* epoch of the ring in which `promised` was given; 0: nothing is known */
    kvi_paxos_ballot promised; /* the ballot that is promised for the next write */
    kvi_buf version;           /* the decided version, without its value unless `complete` */
    uint64_t round;            /* kvi_job_order() in the round that decided `version` */
    uint64_t round_ns;         /* when the deciding round began */
    uint64_t decided_ns;       /* when the deciding round ended */
    uint32_t accepted;         /* the voters that have accepted the writer's version */
    uint8_t durability;        /* the durability that the accepting voters have reached */
    bool complete;             /* `version` is all that an update needs */
    uint64_t crowd_ns;       /* round time of the last request that met a crowd of proposers (14) */
    uint64_t crowd_until_ns; /* until when the next request expects a crowd */
} kvi_strong_key;

typedef struct kvi_strong {
    kvi_job job;
    kvi_strong_proposer *proposer;
    enum kvi_strong_state state;
    kvi_request *request; /* NULL if the request was answered, or the job is a refresh */
    kvi_refresh *refresh; /* NULL if the refresh has ended, or the job is a request */
    uint64_t deadline_ns, resume_ns;
    uint64_t since_ns;   /* when the oldest of the requests began that this one will answer */
    uint64_t reserve_ns; /* from then on, the time is reserved for learning the outcome (6) */
    uint32_t space;
    uint64_t token;
    kvi_slice key;      /* points into `bytes` */
    uint64_t writer;    /* this node's id in the job's ballots and in the dot of its write (11) */
    int64_t expired_ms; /* voters may omit a value that has expired by this time (5); 0: none */
    uint64_t restarts;  /* kvi_cluster.restarts when the attempt began */
    uint64_t begun;     /* the first id of the job */
    unsigned tries;     /* number of interruptions so far */
    bool reads_first;   /* the attempt begins with one round of reads (4) */
    uint64_t quorum_ns; /* how long the last quorum took that answered without a resend */
    uint64_t crowd_ns; /* the time of a round among many distant proposers (14); 0: no such crowd */
    uint64_t rank;     /* the rank of the request's guards (17); 0: it has asked for none yet */
    uint32_t guard_ms; /* for how long the current attempt asks for a guard; 0: it does not */
    bool recalled;     /* the current attempt uses the promise of the last write (2) */
    bool hurried;      /* the current attempt has followed a refusal without a pause (17) */
    bool queued;       /* a link of this node has had a long queue since the request began (16) */

    /** The key whose queue it has entered; NULL: none yet, or it proposes nothing. */
    kvi_strong_key *turn;
    kvi_list waits; /* in kvi_strong_key.waiting */

    uint64_t round_ns; /* when the round began */
    /** When the round stops waiting for the last voters; KVI_NEVER: no majority yet. */
    uint64_t late_ns;
    uint32_t asked;      /* the voters of the current round, a bit for each */
    uint32_t answered;   /* the voters that have answered in the current round */
    uint64_t ask_all_ns; /* when the other voters are asked, too */
    /** The highest bound of removed counters in this round's votes (replica/removals.h). */
    uint64_t removed;
    uint32_t unreadable; /* voters that have lost the register; a bit for each */
    uint32_t no_space;   /* voters of the current round whose disk is full */
    uint32_t erring;     /* voters of the current round that have a fault instead of a vote */
    bool insists;        /* the request has asked full disks to use their reserve (13, 15) */
    bool left_behind;    /* a voter has refused the version of the current attempt (22) */
    uint32_t outbid;     /* voters that have refused the promise of the current attempt (22) */
    uint32_t restored;   /* voters that continue from a backup, so their answers do not count (8) */
    bool needs_all;      /* all voters are needed, because some continue from a backup */
    uint32_t accepted;   /* voters that have accepted the current proposal */
    uint8_t durability;  /* the least durability that an accepting voter has reached */

    /* READING: the highest accepted ballot, the voters that have it, and its version. */
    unsigned reads;
    unsigned full; /* the index of the voter that is asked for its version */
    kvi_paxos_ballot top;
    uint32_t agreed, heard;
    kvi_buf version;

    /* The job's own write. `first` is the counter of the first ballot that it was proposed with, or
     * 0 if no write is pending. */
    uint64_t first;
    uint64_t last;        /* the ballot counter of the write's last proposal */
    uint64_t first_epoch; /* epoch of the ring in which the write was first proposed */
    /* The result after the current proposal is decided: */
    int outcome;
    const char *why; /* error detail */
    bool own;        /* the current proposal is the own write */
    bool replaced;   /* another write of this node has replaced the own one at once */
    bool updates;    /* the job has begun as an update, so it writes by a bundle (19) */
    bool yielded;    /* it has let other requests enter the queue before its first attempt */
    bool bundled;    /* it leads a bundle, or is a member of one */

    kvi_electorate voters;
    struct kvi_strong_bundle *bundle; /* set with `bundled`; the leader owns it */
    size_t seat;                      /* the job's index in the bundle */
    kvi_electorate proposed; /* the voters to which the own write was proposed; set with `first` */
    kvi_paxos_proposer paxos;
    kvi_strong_voter voter[KVI_RING_HOLDERS_MAX]; /* one for each of `voters`, from a round on */
    /* The version that the request decides on. In ACCEPTING it is paxos.value, decoded. Its value
     * borrows from the request, `version` or paxos.value. */
    kvi_object object;
    kvi_object_room room; /* memory for `object` */
    kvi_arena arena;      /* memory for a proposal */
    KVI_ARENA_REGION(region, 1536);
    uint8_t bytes[]; /* KVI_KEY_HEAD_MAX to make a physical key in place, then the key */
} kvi_strong;

/** Logs a step of the request (port/story.h). */
#define KVI_STRONG_STORY(s, ...) KVI_STORY((s)->job.cluster, kvi_strong_subject, s, 0, __VA_ARGS__)

static inline kvi_story_subject kvi_strong_subject(const void *strong)
{
    const kvi_strong *s = strong;
    /* Until the node serves, a request may wait here whose keyspace is not strong. */
    const char *role = kvi_cluster_serves(s->job.cluster) ? "proposer" : "origin";

    return kvi_job_subject(&s->job, role, s->space, s->key);
}

/* --- propose.c -------------------------------------------------------------------------------- */

/** Sets s->voters for a new attempt. KV_ENOENT, KV_EUNCERTAIN. */
int kvi_strong_find_voters(kvi_strong *s) KVI_NODISCARD;
/** Abandons the current round if its voters have changed (7), or a member has restarted (11). */
void kvi_strong_follow_voters(kvi_strong *s);
/** Chooses a new ballot, and begins the first round of an attempt. It may answer the request. */
void kvi_strong_begin_attempt(kvi_strong *s);
/** Takes the answer of voter i to a request. */
void kvi_strong_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Notes what voter i says of itself. Returns true if its vote may count for a quorum. */
bool kvi_strong_admit_vote(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Counts an admitted answer to a PREPARE or an ACCEPT. Returns true if it decides the version. */
bool kvi_strong_tally(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Applies the request to the newest version of a quorum. Then answers, proposes, or goes on from
 *  reads to promises. settled: a quorum has accepted that version with the same ballot. */
void kvi_strong_change(kvi_strong *s, kvi_slice encoded, bool settled);
/** Counts this node's own promise once that is safe, in a refresh that regains a lost register. */
void kvi_strong_regain(kvi_strong *s);

/* --- refresh.c -------------------------------------------------------------------------------- */

/** Takes the answer of voter i to a refresh. */
void kvi_strong_refresh_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a);
/** Gives a refresh more time while a long version of it is on its way (23). */
void kvi_strong_await_pieces(kvi_strong *s);

/* --- pacing.c --------------------------------------------------------------------------------- */

/** Tries again because another proposer was faster, or the voters had different ballots. From the
 *  second time on, after a random pause. There is also a pause if a version was refused: the voters
 *  have then promised to accept that of another node, which needs the time of a round for it. */
void kvi_strong_back_off(kvi_strong *s);
/** Returns the counter that the next ballot has to exceed, at least `counter`. Another node may
 *  have used ballots meanwhile. The older request skips more, so that the younger one cannot
 *  interrupt it. */
uint64_t kvi_strong_skip_ballots(kvi_strong *s, uint64_t counter);
/** Begins a round of reads and returns true, unless it is time to ask for promises (1, 4). */
bool kvi_strong_try_read(kvi_strong *s);
/** Goes on from the reads to the promises. The voters of `top` have promised the next ballot. */
void kvi_strong_end_reads(kvi_strong *s);
/** Reads again if a majority agrees on a version that none of it has sent. */
void kvi_strong_fetch_version(kvi_strong *s);
/** Ends a round that is lost: some voters knew another ballot, and the others have answered, are
 *  late, or cannot be reached. */
void kvi_strong_end_lost_round(kvi_strong *s);

/* --- faults.c --------------------------------------------------------------------------------- */

/** Returns KV_EUNAVAILABLE if the living voters are too few for a quorum. */
int kvi_strong_check_alive(const kvi_strong *s) KVI_NODISCARD;
/** Notes that voter i has no vote. It is asked again soon, and the others at once. */
void kvi_strong_take_error(kvi_strong *s, unsigned i, int err);
/** Starts again, needing all voters, if there is no quorum without those that were restored from a
 *  backup. */
void kvi_strong_need_all(kvi_strong *s);

/* --- crowd.c ---------------------------------------------------------------------------------- */

/** Returns the pause of a request that was interrupted again, if it is now in a crowd (14). Returns
 *  0 if its voters are near. */
uint64_t kvi_strong_crowd_join(kvi_strong *s);
/** Decides whether the next round of promises asks for a guard (17). */
void kvi_strong_crowd_guard(kvi_strong *s);
/** Returns true if an interrupted request is to ask for promises again at once, because it may have
 *  the guard. */
bool kvi_strong_crowd_hurries(kvi_strong *s);
/** Puts a request into the crowd that an earlier one of this node has met lately. */
void kvi_strong_crowd_expect(kvi_strong *s);
/** Returns true if s is in a crowd, and needs the rest of its time to learn an outcome. */
bool kvi_strong_crowd_is_late(const kvi_strong *s);
/** Returns the counter that the next ballot exceeds. counter: the highest that s knows. */
uint64_t kvi_strong_crowd_bid(kvi_strong *s, uint64_t counter);

/* --- overload.c ------------------------------------------------------------------------------- */

/** Returns KV_EBUSY or KV_EUNAVAILABLE if s is a write that is too late to be proposed (6). */
int kvi_strong_check_time(const kvi_strong *s) KVI_NODISCARD;
/** Returns KV_EBUSY if s has proposed nothing yet, and the queues leave too little time to learn
 *  the outcome of a proposal (16). Called after a round of promises. */
int kvi_strong_check_queue(const kvi_strong *s) KVI_NODISCARD;
/** Makes s wait, and returns true, while the link to one of its voters is jammed (20). */
bool kvi_strong_awaits_jammed(kvi_strong *s);
/** Returns KV_EBUSY if s has sent no write, and load explains the delay (16). Called at the
 *  timeout. */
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

/** Returns true if s sends its proposal to the other voters only after this node's vote (21). */
static inline bool kvi_strong_proposes_here_first(const kvi_strong *s)
{
    return s->state == KVI_STRONG_ACCEPTING && s->refresh && s->refresh->patient &&
           s->paxos.value.len >= KVI_STRONG_LONG_BYTES;
}

/** Returns true for an *update*: an addition or a touch. It depends on the value that it finds. */
static inline bool kvi_strong_is_update(const kvi_request *r)
{
    return r->call == KVI_REQUEST_ADD || r->call == KVI_REQUEST_TOUCH;
}

/** Returns true for a request that writes a value: a put or an update. */
static inline bool kvi_strong_puts(const kvi_strong *s)
{
    return s->request && (s->request->call == KVI_REQUEST_PUT || kvi_strong_is_update(s->request));
}

static inline bool kvi_strong_wants_current(const kvi_strong *s)
{
    return s->request->flags & KV_RETURN_CURRENT;
}

/** Returns the time to live of a put or an update; 0: none. The keyspace may have been dropped
 *  since the request began. */
static inline uint64_t kvi_strong_ttl_ms(const kvi_strong *s)
{
    const kvi_ring_space *space = kvi_ring_space_of(s->job.cluster->ring, s->space);
    uint64_t ttl_ms = s->request->ttl_ms || !space ? s->request->ttl_ms : space->policy.ttl_ms;

    return ttl_ms == KV_TTL_NONE ? 0 : ttl_ms;
}

/** Begins a round, in which each voter is asked once more. */
void kvi_strong_begin_round(kvi_strong *s, enum kvi_strong_state state);
/** Begins a round of reads. */
void kvi_strong_begin_read(kvi_strong *s);
/** Sends the messages that are due, and returns when the next one is. */
uint64_t kvi_strong_ask_due(kvi_strong *s);
/** Returns how long a round of promises takes, unless a voter is late. */
uint64_t kvi_strong_votes_ns(const kvi_strong *s);
/** Takes the accepted version of voter i. KV_ENOMEM. */
int kvi_strong_take_read(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
    KVI_NODISCARD;
/** Notes that voter i has answered. As soon as a majority has, the others get as long again. So a
 *  replica that hangs delays no request until it is suspected. */
void kvi_strong_hear(kvi_strong *s, unsigned i);
/** Returns true if every voter has answered that can be reached now. Voters that have lost the
 *  register answer only after it was decided. */
bool kvi_strong_heard_all(const kvi_strong *s);

/* --- decide.c --------------------------------------------------------------------------------- */

/** Checks the options of a request. KV_EINVAL. */
int kvi_strong_check(const kvi_request *request) KVI_NODISCARD;

enum kvi_strong_next {
    KVI_STRONG_ANSWER, /* answer with s->outcome */
    KVI_STRONG_WRITE,  /* propose `o`, which has a new version */
    KVI_STRONG_CONFIRM /* answer with s->outcome once `o` is decided as it is */
};

/** Decides what the request does with the version in o, which is empty if there is none. counter:
 *  of the ballot for a new version. Sets s->own for a write, and s->outcome unless that is KV_OK.
 *  Returns enum kvi_strong_next, or an error code. */
int kvi_strong_decide(kvi_strong *s, kvi_object *o, uint64_t counter) KVI_NODISCARD;
/** Ends the request with s->outcome, or each member of its bundle with its verdict. The answer
 *  shows s->object. encoded: its bytes, which only a get and KV_RETURN_CURRENT need. */
void kvi_strong_answer(kvi_strong *s, kvi_slice encoded);
/** Ends the job, and the members of its pending proposal. err: this thread's last error, or KV_OK
 *  for a refresh. */
void kvi_strong_finish(kvi_strong *s, int err);

/* --- keys.c ----------------------------------------------------------------------------------- */

/** Enters the queue of the key. KV_OK: it is the turn of s. KVI_PENDING: it waits. KV_ENOMEM. */
int kvi_strong_enter(kvi_strong *s) KVI_NODISCARD;
/** Leaves the queue. The next request is woken. */
void kvi_strong_leave(kvi_strong *s);
/** Takes what is known of the key since the last write: the ballot that is promised, and the
 *  version, which may lack its value. Returns false if nothing is known, or too little for an
 *  update. */
bool kvi_strong_recall(kvi_strong *s, kvi_paxos_ballot *promised, kvi_object *o);
/** Returns true if the version that is known of the key was proposed after s had begun. */
bool kvi_strong_is_fresh(const kvi_strong *s);
/** Wakes the unconditional writes that wait and began before s, which is one that has taken effect.
 *  It has replaced them at once. */
void kvi_strong_replace_waiting(const kvi_strong *s);
/** Remembers that this version was decided with this ballot, in the current round of s. */
void kvi_strong_remember(kvi_strong *s, kvi_paxos_ballot accepted, const kvi_object *o);
/** Returns true for a put or delete without a condition. */
bool kvi_strong_is_blind(const kvi_strong *s);

#endif
