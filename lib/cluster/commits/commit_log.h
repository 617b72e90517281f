/*
 * The commit log of a KV_SERIALIZABLE cluster: state machine replication by Paxos, with at most one
 * commit in flight. Each member applies the log to a *copy* of all data, and reads its copy like a
 * standalone store. A *commit* has an *entry* for each of its requests: the result, and plain
 * writes.
 *
 *  1. Order. The *head* is one register, whose value is the last commit. Its voters are the
 *     primaries of the first partition, and use the same joint quorums as strong keyspaces. A
 *     *sequencer* holds a ballot, and proposes the successor of the last commit that it has applied
 *     (sequencer.c).
 *  2. Copies. A member applies only decided commits, in order, each as one write (copy.c).
 *  3. The gate. A member accepts a commit only if its copy is whole and has the previous commit.
 *     The sync of the vote also makes the copy durable. So a majority has all commits on disk
 *     (acceptor.c).
 *  4. Requests. The sequencer evaluates conditions, additions and reads, and each outcome becomes
 *     an entry, even a refusal. No answer is sent: the member that sent the request, its *origin*,
 *     finds the entry when it applies the commit.
 *  5. Exactly once, in order. Each commit has a *slot* for each member, with the id of its last
 *     request. A request names its predecessor, and is admitted only while the slot has that id. So
 *     a request can be resent freely, and a request that its origin has given up cannot take effect
 *     after a later one (admission.c).
 *  6. Transactions. A request names the ranges that it has read, and their position in the log. The
 *     sequencer checks them against its recent writes (recent.h). If that check is inconclusive,
 *     the entry sends the request back, and the origin validates the reads on its own copy. An
 *     origin that has lost a conflict gets priority on that key (priority.h).
 *  7. Reads. The calls of an origin form one queue. If a write follows a read in that queue, the
 *     read gets a *view* (a snapshot) of the copy just before that write is applied. The view is
 *     current, because the write was sent after the read began. Without such a write the read needs
 *     a *barrier*: it waits until the copy has the last commit that a quorum has applied or
 *     accepted (origin.c, barrier.c).
 *  8. No election. Origins send to the holder of the highest ballot. If that node is unreachable or
 *     makes no progress, an origin becomes the sequencer itself. Two sequencers are slow, but safe.
 *  9. Time. Values expire by the time of the last commit, so all copies agree. A read that follows
 *     an expiry commits an empty request first, and an idle cluster also commits one after an
 *     expiry.
 * 10. Catching up. A member fetches missing commits from any other. If those commits were deleted,
 *     the member deletes its copy, and a *transfer* fetches a new copy page by page (follow.c,
 *     donor.c). Pages also replace keys that the disk has damaged.
 * 11. Ring changes. Votes count only in the voter's own epoch. A ring change begins when the
 *     members that it adds have copies. It advances when each member has applied a commit of the
 *     change's epoch.
 * 12. Recovery. A *restored* member may have forgotten votes, and its copy may belong to an
 *     abandoned history. Its votes do not count, and it serves nothing, until it has decided a
 *     commit itself. If restores or losses leave no majority, a sequencer needs the promises of all
 *     members, and continues from the furthest copy. Each recovery begins an *era*, and copies
 *     follow the highest era.
 * 13. Full disks. The log and the copies may use the reserve of disk space. The sequencer refuses
 *     puts while a member that keeps up is low on space, so deletes always find space.
 *
 * All functions run on the node's owner thread, unless their comments say otherwise.
 */
#ifndef KVI_COMMITS_COMMIT_LOG_H
#define KVI_COMMITS_COMMIT_LOG_H

#include <stdatomic.h>

#include "cluster/port/cluster.h"
#include "cluster/storage/storage.h"

typedef struct kvi_commit_log kvi_commit_log;

/** Returns the size of the largest commit that a member accepts if its values are limited to
 *  value_max bytes. */
static inline size_t kvi_commit_bytes_max(size_t value_max)
{
    return value_max + value_max / 2 + ((size_t)512 << 10);
}

/** The size limit of the commits in one answer to a member that catches up. The page of keys in
 *  such an answer has the same limit. */
#define KVI_COMMIT_FETCH_MAX ((size_t)2 << 20)

/** A snapshot of this member's copy of the data. It is reference-counted, and any thread may
 *  release it. */
typedef struct kvi_commit_view {
    kvi_lsm_snapshot snapshot;
    uint64_t position; /* the view has all writes before this position of the log */
    /* private */
    _Atomic uint32_t refs;
    kvi_lsm *lsm;
    const kvi_mem *mem;
} kvi_commit_view;

static inline kvi_commit_view *kvi_commit_view_ref(kvi_commit_view *view)
{
    atomic_fetch_add(&view->refs, 1);
    return view;
}

/** Returns a new view with one reference, and without a position in the commit log. The caller must
 *  take the view's snapshot at once. Returns NULL, and sets the error detail, if memory is
 *  lacking. */
kvi_commit_view *kvi_commit_view_new(kvi_commit_log *log);
/** Drops a reference. view may be NULL. */
void kvi_commit_view_unref(kvi_commit_view *view);

enum kvi_commit_call_kind {
    KVI_COMMIT_READ,  /* gets a view that has every write acknowledged before the call */
    KVI_COMMIT_WRITE, /* commits a request */
    KVI_COMMIT_FOLLOW /* only waits for the earlier calls of this node */
};

/** A call in this node's queue. The caller owns the struct, zeroes it and sets the input fields at
 *  its start. The struct and the bytes of `ops` must stay valid until `done` is called. */
typedef struct kvi_commit_call {
    enum kvi_commit_call_kind kind;
    /* The timeout counts from the start of the call, and restarts when an earlier write ends. */
    uint64_t timeout_ns;
    kvi_slice ops; /* the operations, encoded as in commit_format.h */
    uint32_t op_count;
    bool changes;    /* some of the operations write, so the outcome can be uncertain */
    bool wants_view; /* if the write is refused, return the snapshot in which it was evaluated */
    /* The log position (kvi_commit_view.position) at which the reads in `ops` were made. */
    uint64_t base;
    /* Checks the reads in `ops` against the latest state of this member's data. Returns KV_OK,
     * KV_ECONFLICT, or the error of a read. Runs in a storage job. */
    int (*validate)(struct kvi_commit_call *call);
    /* Any thread may set this flag. It must then arrange a call of kvi_commit_log_cancel_due() on
     * the owner thread. A call that was not sent yet ends with KV_ECANCELED. A call that was sent
     * still waits for its outcome, but only until the outcome is overdue. */
    atomic_bool canceled;
    void (*done)(struct kvi_commit_call *call);

    /* The outcome. */
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
    kvi_commit_view *view; /* NULL, or a snapshot to which the caller owns a reference */
    uint64_t version;      /* the version that the first write got, if it is a put; otherwise 0 */
    int64_t sum;           /* the value of the first put, if it is a number */
    bool synced;           /* a majority has the commit on disk */

    /* private */
    kvi_list link;
    uint64_t id, after;
    uint64_t begun_ns;
    int64_t begun_ms;
    /* For a read, the number of the commit to wait for, plus 1; 0: not known yet. */
    uint64_t target;
    uint8_t validations;
    bool chained;  /* the request was sent to the current sequencer */
    bool sent;     /* the call was sent, and a sequencer may still commit it */
    bool returned; /* the sequencer has sent the call back, for this node to validate its reads */
} kvi_commit_call;

typedef struct kvi_commit_log_config {
    kvi_cluster *cluster; /* borrowed, like all pointers in this struct */
    kvi_effects *effects;
    kvi_storage *storage;
    kvi_budget *budget;
    bool read_only; /* reads use the local data as it is, and nothing is sent or written */
    bool salvaged;  /* a salvage may have dropped data from this directory */
} kvi_commit_log_config;

/** Reads the records of the log, and sets the engine's time to that of the last commit. May wait
 *  for the disk. KV_EIO, KV_EFORMAT, KV_ECORRUPT, KV_ENOMEM. */
int kvi_commit_log_open(const kvi_commit_log_config *config, kvi_commit_log **out) KVI_NODISCARD;
/** Ends all calls, and begins no further work. */
void kvi_commit_log_stop(kvi_commit_log *log);
/** Frees a log that was stopped, once the storage is idle. log may be NULL. */
void kvi_commit_log_close(kvi_commit_log *log);

/** Does all work that is possible now. Messages and new calls only queue work for this function. */
void kvi_commit_log_tick(kvi_commit_log *log);
/** Returns the monotonic time, in ns, at which the commit log's next tick is due. */
uint64_t kvi_commit_log_deadline(const kvi_commit_log *log);
void kvi_commit_log_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_message *m);

/** Queues a call. `done` may run inside this function. */
void kvi_commit_log_begin(kvi_commit_log *log, kvi_commit_call *call);
void kvi_commit_log_cancel_due(kvi_commit_log *log);

/** Returns KV_EUNAVAILABLE, with the reason, if this member knows that it cannot serve calls. */
int kvi_commit_log_check(const kvi_commit_log *log) KVI_NODISCARD;
/** Returns the timestamp that a commit made now would get. Sets *offset_ms to its offset from the
 *  cluster's clock. */
int64_t kvi_commit_log_time_ms(const kvi_commit_log *log, int64_t *offset_ms);

/** Returns a counter that is odd while this member refetches all data (a transfer), and even while
 *  its copy of the data is complete. Any thread may call this. */
uint64_t kvi_commit_log_generation(const kvi_commit_log *log);

/** Returns whether this member's copy of the data is recent enough for a ring change to begin or
 *  advance (see "Ring changes" above). Requires a ring. */
bool kvi_commit_log_allows_plan(const kvi_commit_log *log);

/** Repairs the range from `from` to `to`, both inclusive: fetches the keys in it that this node
 *  cannot read, and writes the log's own records again. Calls done once, later. Only one repair
 *  runs at a time. KV_ENOMEM. */
int kvi_commit_log_mend(kvi_commit_log *log, kvi_slice from, kvi_slice to,
                        void (*done)(void *user, int err), void *user) KVI_NODISCARD;

typedef struct kvi_commit_log_stats {
    uint64_t applied; /* the number of the last commit applied to this node's data */
    uint64_t behind;  /* number of decided commits that this member's data is known to lack */
    bool serves; /* this member's data is complete, and the member is not in the restored state */
    uint64_t sequencer; /* the node that holds the highest known ballot; 0: none */
    uint64_t copied_bytes, timeouts;
} kvi_commit_log_stats;

kvi_commit_log_stats kvi_commit_log_stats_of(const kvi_commit_log *log);

#endif
