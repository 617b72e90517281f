/*
 * The internals of the coordinator, shared by the files of this folder: its state, jobs, preference
 * lists, and the outcome of a write.
 *
 * A job is one state machine:
 *
 *   origin.c   a client's write, at the node of the client: finds a coordinator
 *   write.c    a write at its coordinator: creates the version, then replicates it
 *   read.c     a read of one key: for a get, or for a delete without a context
 *   scan.c     a page of a scan
 *   explain.c  reports what each node that may have a key stores of it
 *
 * 1. A job runs when it is due, when a message with its id arrives, or when an effect that it
 *    requested completes. It is due at once when it begins and when the ring or the reachability of
 *    members changes. It then evaluates its whole situation again. So no job runs inside a call of
 *    another module, and begin calls no callback.
 * 2. Ids are counted from a random start and never reused. An answer whose id is unknown is late,
 *    and is dropped.
 * 3. A job is freed when it has answered, has nothing more to do, and no pending effect points to
 *    it.
 * 4. A function that is called with the result of a job may begin other jobs, but frees none.
 */
#ifndef KVI_COORDINATOR_IMPL_H
#define KVI_COORDINATOR_IMPL_H

#include "base/check.h"
#include "base/heap.h"
#include "base/map.h"
#include "coordinator/coordinator.h"
#include "coordinator/dedup.h"
#include "coordinator/latency.h"
#include "vclock/hlc.h"

#define KVI_NEVER UINT64_MAX

/* --- jobs (job.c) -------------------------------------------------------------------------- */

typedef struct kvi_job kvi_job;

typedef struct kvi_job_ops {
    /** Runs because its time has come. It sets the next time with kvi_job_wake, or is not due
     *  again. */
    void (*due)(kvi_job *job);
    /** Handles a message with the job's id. NULL: none is expected. */
    void (*receive)(kvi_job *job, uint64_t from, const kvi_wire_message *m);
} kvi_job_ops;

struct kvi_job {
    kvi_coordinator *c;
    const kvi_job_ops *ops;
    kvi_list link; /* in kvi_coordinator.jobs */
    kvi_heap_node timer;
    uint64_t id;
    bool counted;  /* counts towards KVI_REQUESTS_MAX */
    bool canceled; /* the job is to end when it is next due */
    bool hurried;  /* the job is to wait for no other node any more (backlog.c) */
    kvi_list backlog_link;
    size_t backlog_bytes; /* 0: it has not entered the backlog */
};

/** The jobs that go on after their answer and are not hurried, the oldest first. */
typedef struct kvi_backlog {
    kvi_list jobs;
    size_t count, bytes;
} kvi_backlog;

/** What this node knows of a peer. Never freed: there are as many as members. */
typedef struct kvi_coordinator_peer {
    kvi_latency latency;    /* of reads */
    kvi_latency votes;      /* of promises in strong keyspaces, which may be synced */
    kvi_latency forwarding; /* of writes that the peer coordinates */
    uint64_t answered_ns;   /* when it last answered such a write */
    bool lost;              /* a write was not answered in time, and none has been since */
    uint64_t try_ns;        /* lost: when the next write may go to it although another node is
                               available */
    uint64_t try_pause_ns;  /* lost: the pause after that attempt */
    uint64_t introduced;    /* clients only: the session of the peer that knows this client as an
                               origin */
    uint64_t introduce_ns;  /* clients only: when to introduce this client again */
    uint64_t next_seq;      /* of FORWARDs to the peer. Starts at a random number, which no earlier
                               session has used */
    kvi_map forwards;       /* sequence number -> the kvi_job that waits for the answer */
    uint64_t least_seq;     /* no lower sequence number is in `forwards` */
} kvi_coordinator_peer;

struct kvi_coordinator {
    kvi_coordinator_config config;
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;

    kvi_list jobs;
    kvi_heap timers; /* all jobs; KVI_NEVER for those that wait for something else */
    kvi_map by_id;
    uint64_t last_id;
    uint32_t counted;
    kvi_backlog backlog;

    kvi_list finished; /* requests whose done is to be called */
    kvi_list untimed;  /* finished requests that wait for cluster->time_ns first */
    kvi_map peers;     /* by node id */
    kvi_dedup *dedup;
    kvi_hlc hlc;
    uint64_t hlc_birth; /* birth of the actor whose stamps come from hlc */
    uint64_t hlc_asked; /* the bound that is being persisted; 0: none */
    uint32_t repairs;   /* reads that repair replicas after their answer */
    kvi_list numbered;  /* writes of clients that have witnesses, by number */
    uint64_t last_number;
    kvi_map turns;     /* token -> the kvi_writer at the head of its queue (write_queue.c) */
    kvi_map contended; /* tokens whose writes are not direct for now (origin_direct.c) */
    /* Writes to strong keyspaces (strong_keys.c): kvi_strong_key by the hash of the key, and the
     * idle ones of these, the least recently used first. */
    kvi_map strong_keys;
    kvi_list strong_recent;
    size_t strong_idle_bytes; /* memory of these */
    /** kvi_coordinator_begin(), for requests that are begun again. */
    void (*begin)(kvi_coordinator *c, kvi_request *request);
    bool closing;
    kvi_coordinator_stats stats;
};

/** Upper bound of the time that is subtracted from a client's timeout for another coordinator. It
 *  allows the answer of a write that has timed out there to arrive. */
#define KVI_REQUEST_MARGIN_NS (100 * KVI_MS_NS)

static inline uint64_t kvi_request_margin(uint64_t timeout_ns)
{
    return kvi_min_u64(timeout_ns / 8, KVI_REQUEST_MARGIN_NS);
}

/** Returns the time to allow for the transmission of a message of this length to a node, at the
 *  measured rate of the link, or at 10 MB/s if none was measured. */
static inline uint64_t kvi_transmission_ns(const kvi_cluster *c, uint64_t node, size_t bytes)
{
    uint64_t measured_ns = c->sending_ns ? c->sending_ns(c->user, node, bytes) : UINT64_MAX;

    return measured_ns != UINT64_MAX ? measured_ns : (uint64_t)bytes * 100;
}

/** Adds a new job, which is due at once. KV_ENOMEM; KV_EBUSY: it is counted, and there are too
 *  many. */
int kvi_job_begin(kvi_coordinator *c, kvi_job *job, const kvi_job_ops *ops, bool counted)
    KVI_NODISCARD;
/** Removes the job, so that nothing finds it any more. The caller frees its memory. */
void kvi_job_end(kvi_job *job);
/** Makes the job due at at_ns, or earlier if that was requested before. */
static inline void kvi_job_wake(kvi_job *job, uint64_t at_ns)
{
    if (at_ns < job->timer.key)
        kvi_heap_change(&job->c->timers, &job->timer, at_ns);
}
/** Counts the job from now on, even above the limit, because it continues after its answer. */
void kvi_job_count(kvi_job *job);
/** Gives the job a new id. KV_ENOMEM. */
int kvi_job_renew_id(kvi_job *job) KVI_NODISCARD;
void kvi_jobs_wake_all(kvi_coordinator *c);

/** Takes note that the job goes on after its answer, and holds this much memory. Called once. */
void kvi_backlog_enter(kvi_job *job, size_t bytes);
/** Called by kvi_job_end(), also for a job that has not entered. */
void kvi_backlog_leave(kvi_job *job);

/** Sets the request's err and detail (this thread's, unless err is KV_OK), and schedules the call
 *  of done. */
void kvi_request_finish(kvi_coordinator *c, kvi_request *request, int err);

/** NULL: no memory. */
kvi_coordinator_peer *kvi_coordinator_peer_of(kvi_coordinator *c, uint64_t node);
void kvi_coordinator_peer_took(kvi_coordinator *c, uint64_t node, uint64_t ns);

/* A node may be alive and yet lose the writes of this one, if a link is broken or drops large
 * messages. */

/** Records that a peer has not answered a write in time. */
void kvi_coordinator_peer_lost_write(kvi_coordinator *c, uint64_t node);
void kvi_coordinator_peer_answered(kvi_coordinator *c, uint64_t node);
/** Returns true if a peer has lost a write, and has answered none since. */
bool kvi_coordinator_peer_loses_writes(const kvi_coordinator *c, uint64_t node);
/** Returns true if a peer has lost a write, and it is too early to try it again. */
bool kvi_coordinator_peer_is_avoided(const kvi_coordinator *c, uint64_t node);
/** Records that a write is sent to a peer. */
void kvi_coordinator_peer_tried(kvi_coordinator *c, uint64_t node);

/* --- preference lists (preflist.c) ------------------------------------------------------------ */

/* The documents by which a node is a primary while the ring changes, as bits: the one that reads
 * use, and the other one. */
enum { KVI_PLAN_READS = 1u << 0, KVI_PLAN_OTHER = 1u << 1 };

/** The preference list of a key: its primaries, then the fallback replicas, with the quorums. It
 *  follows the document that reads use, which is the ring itself unless the ring changes. */
typedef struct kvi_preflist {
    uint64_t epoch; /* epoch of the ring */
    uint64_t token;
    uint8_t r, w;  /* as numbers of replicas */
    uint8_t n;     /* the first n nodes are the primaries */
    uint8_t count; /* number of nodes: primaries and fallback replicas */
    /* For a write while the ring changes: */
    uint8_t other_n, other_w;            /* n and w by the other document; 0: there is none */
    uint8_t holders;                     /* number of nodes that are primaries by either document;
                                            they come first */
    uint8_t lists[KVI_RING_HOLDERS_MAX]; /* KVI_PLAN_… of each of these */
    uint64_t nodes[KVI_RING_LIST_MAX + KVI_RING_N_MAX];
} kvi_preflist;

/** Sets the quorums. r, w: those of a request; 0: the default of the keyspace. KV_EINVAL: more than
 *  the keyspace's n. KV_ENOENT: the ring document known here lacks the keyspace. There is a
 *  ring. */
int kvi_preflist_init(const kvi_cluster *cluster, uint32_t space, uint8_t r, uint8_t w,
                      kvi_preflist *out) KVI_NODISCARD;
/** Fills in the nodes for a token. n was set before. */
void kvi_preflist_fill(const kvi_cluster *cluster, uint64_t token, kvi_preflist *plan);
/** Extends the list for a write: adds the primaries of the other document, and removes fallback
 *  replicas that are leaving the ring. Removes lost primaries, too, as long as w others remain. */
void kvi_preflist_add_fallbacks(const kvi_cluster *cluster, kvi_preflist *plan);

/** Returns the index of the first reachable node, starting at `from`; plan->count: none. */
unsigned kvi_preflist_next_reachable(const kvi_cluster *cluster, const kvi_preflist *plan,
                                     unsigned from);
/** Returns the index of a node; plan->count: it is not in the list. */
unsigned kvi_preflist_index(const kvi_preflist *plan, uint64_t node);

typedef bool kvi_node_test(const kvi_cluster *cluster, uint64_t node);

/** Returns true if the nodes that pass the test are enough for the w of both documents. fallbacks:
 *  fallback replicas count as well, including `more` that are not in the list. */
bool kvi_preflist_is_enough(const kvi_cluster *cluster, const kvi_preflist *plan, bool fallbacks,
                            unsigned more, kvi_node_test *test);
/** Returns KV_EUNAVAILABLE if the living nodes are fewer than the w of a write. The list was
 *  extended for a write. */
int kvi_preflist_check_reachable(const kvi_cluster *cluster, const kvi_preflist *plan,
                                 uint32_t flags) KVI_NODISCARD;
/** Returns KV_EUNAVAILABLE. The detail says how many replicas are dead, and that `name` (r or w)
 *  requires `wanted` of them. Requests that the dead ones are pinged. */
int kvi_preflist_unavailable_error(const kvi_cluster *cluster, const kvi_preflist *plan,
                                   const char *name, unsigned wanted) KVI_NODISCARD;
/** Returns KV_EUNAVAILABLE. The detail says why the cluster does not serve. */
int kvi_preflist_not_serving_error(const kvi_cluster *cluster) KVI_NODISCARD;

static inline bool kvi_node_reachable(const kvi_cluster *cluster, uint64_t node)
{
    return node == cluster->self || cluster->reachable(cluster->user, node);
}

/** Returns true if a node is known not to respond: gossip has declared it dead, or it was declared
 *  lost. */
static inline bool kvi_node_dead(const kvi_cluster *cluster, uint64_t node)
{
    return node != cluster->self &&
           (kvi_ring_is_lost(cluster->ring, node) || cluster->dead(cluster->user, node));
}

/** Returns true if a replica's error may be temporary. That includes KV_ENOENT: the replica does
 *  not know the ring document with that keyspace yet. */
static inline bool kvi_error_is_temporary(int err)
{
    return err == KV_EBUSY || err == KV_ENOMEM || err == KV_ENOENT || err == KV_EUNAVAILABLE ||
           err == KV_ECANCELED;
}

/* --- contexts (context.c) --------------------------------------------------------------------- */

/** Seals the context that a client gets: `seen`, or, for kvi_seal_object, everything that a reader
 *  of o has seen. There is a ring. KV_ENOMEM: out is empty. */
int kvi_seal(const kvi_coordinator *c, uint32_t space, kvi_slice key, const kvi_vv *seen,
             kvi_buf *out) KVI_NODISCARD;
int kvi_seal_object(const kvi_coordinator *c, uint32_t space, kvi_slice key, const kvi_object *o,
                    kvi_buf *out) KVI_NODISCARD;
/** Sets seen from a client's context for this key. KV_EINVAL: it is not a context of this key.
 *  KV_ENOMEM. */
int kvi_unseal(const kvi_coordinator *c, uint32_t space, kvi_slice key, kvi_slice context,
               kvi_vv *seen) KVI_NODISCARD;

/* --- the outcome of a write ---------------------------------------------------------------- */

/** The outcome of a write, as sent between nodes. seq is used only if the write was forwarded.
 *  Slices are borrowed for the call. */
typedef kvi_wire_forward_answer kvi_write_outcome;

/** Called once. */
typedef void kvi_write_outcome_fn(void *user, const kvi_write_outcome *outcome);

/* --- the state machines -------------------------------------------------------------------- */

/** Starts a client's write. On failure nothing has begun. */
int kvi_origin_begin(kvi_coordinator *c, kvi_request *request) KVI_NODISCARD;
/** Handles a FORWARD_ANSWER from a session of a peer. */
void kvi_origin_receive(kvi_job *job, uint64_t from, uint64_t from_session_id,
                        const kvi_wire_forward_answer *answer);
/** Takes the answer of a witness to which this client has introduced itself. */
void kvi_origin_introduced(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                           const kvi_wire_claim_answer *answer);
/** Handles a coordinator's request to keep a write of this job. Returns true if the write is left
 *  to it permanently. */
bool kvi_origin_keep(kvi_job *job, uint64_t from, uint64_t from_session_id, uint64_t seq);

/** Starts a write that this node coordinates. Copies everything that ask points to. */
int kvi_writer_begin(kvi_coordinator *c, const kvi_wire_forward *ask, bool counted,
                     kvi_write_outcome_fn *told, void *user, kvi_job **out) KVI_NODISCARD;

/** Makes a write direct (write_direct.c) that was just begun, with its arbiter as the only
 *  witness. */
void kvi_writer_make_direct(kvi_job *job);

/** Starts to replicate a write that this node has taken as a witness. Errors as above. If it cannot
 *  do that, `told` gets a definitive refusal. */
int kvi_writer_begin_finish(kvi_coordinator *c, const kvi_wire_forward *ask, bool counted,
                            kvi_write_outcome_fn *told, void *user, kvi_job **out) KVI_NODISCARD;
/** The job no longer calls `told`. */
void kvi_writer_detach(kvi_job *job);

/** Handles a FORWARD, FORWARD_WITNESSED or FINISH from a peer. */
void kvi_forwarded_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                           const kvi_wire_message *m);

/** Starts to read a page for a client. */
int kvi_scanner_begin(kvi_coordinator *c, kvi_request *request) KVI_NODISCARD;

/** The result of a read: all objects that were received, merged. */
typedef struct kvi_read_result {
    int err;
    kvi_object *merged; /* set if err is KV_OK; may be empty */
    kvi_slice encoded;  /* the same, if all replicas that answered have it; otherwise empty */
    uint8_t answered;   /* replicas that count */
    uint8_t primaries;  /* primaries among these */
} kvi_read_result;

typedef void kvi_read_fn(void *user, const kvi_read_result *result);

typedef struct kvi_read_ask {
    uint32_t space;
    kvi_slice key; /* copied */
    uint8_t r;
    uint32_t flags; /* those of the request */
    uint64_t deadline_ns;
    bool counted;
    kvi_read_fn *told; /* called once */
    void *user;
} kvi_read_ask;

int kvi_reader_begin(kvi_coordinator *c, const kvi_read_ask *ask, kvi_job **out) KVI_NODISCARD;
/** Holds a request while the node checks its directory, then starts it by c->begin. */
int kvi_held_begin(kvi_coordinator *c, kvi_request *request) KVI_NODISCARD;
/** Starts a client's get. */
int kvi_get_begin(kvi_coordinator *c, kvi_request *request) KVI_NODISCARD;

#endif
