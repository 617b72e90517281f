/*
 * A submitted request, from kv_submit() to the end of its callback.
 *
 * 1. A call is in flight until its callback begins. It gets its ticket, and joins the queue of the
 *    runner or the node, under one lock. So its cancellation never overtakes it.
 * 2. Standalone: a call is on runner.waiting, then held by the runner, then on calls.ended.
 *    Cluster: it is held by the node, in a post or in the coordinator, then on calls.ended.
 *    kvi_api_submitted_end() is called exactly once.
 * 3. The delivering thread (callback.c) moves all calls from calls.ended to calls.taken, and
 *    removes their tickets, so no further cancellation can find them. For each, it fills in the
 *    result, runs the callback and frees the call. If a cancellation is still in flight to the
 *    node, the call is freed when the cancellation arrives.
 * 4. Callbacks run on the thread that the store's options select: the node's or the runner's, or
 *    the one that calls kv_step(). kv_close() runs the callbacks of the requests that it ends. Two
 *    callbacks never run at the same time.
 * 5. The values in undelivered results count against one limit, calls.result_space, from the end of
 *    their call until its callback has returned. While it is reached, no request begins that may
 *    return a value: no get, page, event of a watch, or write with KV_RETURN_CURRENT. An ordered
 *    store still serves one watch at a time.
 * 6. Standalone: a call that has written a durable version, or read one that is not on disk yet,
 *    ends after the sync. Its result counts against that limit meanwhile.
 */
#ifndef KVI_API_SUBMITTED_H
#define KVI_API_SUBMITTED_H

#include "api/key_op.h"
#include "cluster/jobs/request.h"
#include "cluster/node/node.h"

enum kvi_api_submitted_status {
    KVI_API_SUBMITTED_WAITING = 1,
    KVI_API_SUBMITTED_RUNNING,
    KVI_API_SUBMITTED_ENDED
};

typedef struct kvi_api_submitted {
    kvi_list link;
    kv space; /* a copy: the handle may be closed first */
    /** key, value and context point into the memory after this struct, where the prefix of the
     *  keyspace precedes the key. ask.op is &op. */
    kvi_api_key_op ask;
    union {
        kv_op op;
        kv_watch *watch; /* if ask.call is KV_REQUEST_WATCH (watch.h); ask has nothing else then */
    };
    uint64_t ticket;
    kv_done_fn *done;
    void *user;
    size_t cost; /* bytes charged to the budget */
    /** Bytes that count against the limit of results, and the part of them charged to the
     * budget. */
    size_t result_bytes, result_charge;
    uint64_t begin; /* start time (latency.h) */
    /* Changed under calls.lock, except by the owner thread of a node. */
    _Atomic(enum kvi_api_submitted_status) state;
    bool cancel_posted; /* under calls.lock: `cancel` has been posted and has not arrived */
    bool orphan;        /* under calls.lock: the cancellation frees the call when it arrives */
    bool crossed;       /* on calls.taken: cancel_posted was set when the call was taken */
    union {
        struct {
            kv_result result;
            uint64_t sync_seq;   /* sequence number to sync before the callback; 0: none */
            unsigned prefetches; /* prefetches made for it so far (read_ahead.c) */
            kvi_list candidate;  /* in runner.candidates (overtake.c) */
            uint64_t follows;    /* the ticket of the last write that it must not overtake */
            kv_snap own;         /* op.snapshot of a postponed request that had none */
            int err;
            char detail[KVI_ERROR_DETAIL_MAX];
            /* Only in a KV_SERIALIZABLE member (serial/serial.h): */
            kvi_post post;
            struct kvi_api_submitted_commit *commit; /* NULL: it is no request to the log */
            kv_snap *turn;                           /* a reference to the snapshot of a get */
            /* Of a page whose iterator is behind: the application's snapshot, or else where the
             * iterator keeps its own. */
            const kv_snap *iter_snap;
            kv_snap **iter_turn;
        } ordered;
        struct {
            kvi_post begin, cancel;
            kvi_request request;
            kvi_turn *turn; /* of a page, between its requests */
            /* Only at a client (client/client.h), for a call that is not at the coordinator: */
            struct kvi_api_client_task *task;
            void (*cancel_elsewhere)(struct kvi_api_submitted *call);
        } placed;
    };
} kvi_api_submitted;

/* submitted.c */

void kvi_api_submitted_state_init(kvi_api_store *s);
/** Frees the state of submitted requests. All calls must have ended. */
void kvi_api_submitted_state_deinit(kvi_api_store *s);

/** Refuses a request as kvi_api_submitted_start() would, before anything is copied for it. Called
 *  only while calls.refusing is set, so that other requests take the lock only once. */
int kvi_api_submitted_check(kvi_api_store *s, const kv_request *request) KVI_NODISCARD;
/** Returns whether no request is in flight, except those of watches. */
bool kvi_api_submitted_none(kvi_api_store *s);
/** Creates a call with copies of the request's key, value and context. KV_ENOMEM. */
int kvi_api_submitted_new(const kv *db, const kv_request *request, kvi_api_submitted **out)
    KVI_NODISCARD;
/** Adds the call to those in flight with this many bytes, and passes it to the runner, or posts
 *  placed.begin. Writes *ticket, unless NULL, before the call can end. KV_EBUSY: too many are in
 *  flight; KV_ECANCELED: the store is being closed; KV_ENOMEM. */
int kvi_api_submitted_start(kvi_api_store *s, kvi_api_submitted *call, size_t bytes,
                            uint64_t *ticket) KVI_NODISCARD;
/** Passes a finished call on for delivery. bytes: of the values in its result, except for a page;
 *  charged: the budget has them already. The call may be freed afterwards. Any thread. */
void kvi_api_submitted_end(kvi_api_submitted *call, size_t bytes, bool charged);
/** Returns the bytes that the result of a call of an ordered store adds to the limit of results. */
static inline size_t kvi_api_ordered_result_bytes(const kvi_api_submitted *call)
{
    const kv_result *r = &call->ordered.result;

    return r->key.len + (r->count > 0 ? r->values[0].len : 0);
}

/** Ends a call of an ordered store with err. If err is not KV_OK, this thread's error detail is
 *  saved with it. */
void kvi_api_submitted_end_ordered(kvi_api_submitted *call, int err);
/** Frees a call that was delivered or never started, and its result. */
void kvi_api_submitted_free(kvi_api_submitted *call);

/** Returns whether undelivered results have reached their limit, calls.result_space. */
static inline bool kvi_api_results_are_full(const kvi_api_store *s)
{
    return s->calls.result_space <= 0;
}

/** Returns whether a request has ended whose callback has not run yet. */
static inline bool kvi_api_has_callbacks(const kvi_api_store *s)
{
    return s->calls.any_ended;
}

/** Runs one job of the executor if that is up to the store's callers. Returns whether it ran
 *  one. */
static inline bool kvi_api_run_one_job(kvi_api_store *s)
{
    return s->helps && s->env.exec->ops->help(s->env.exec);
}

/** Wakes a host loop that polls kv_pollfd(), so that it calls kv_step(). Any thread. */
void kvi_api_wake_host(kvi_api_store *s);
/** Tells the runner thread, or the host's loop, that there is work. */
void kvi_api_runner_wake(kvi_api_store *s);

/* callback.c */

#define KVI_API_NO_DEADLINE UINT64_MAX

/** Runs, on this thread, the callbacks of the requests that have ended by now. Runs at least one if
 *  there is any, and starts none after end_ns, a monotonic time, or KVI_API_NO_DEADLINE. */
void kvi_api_run_callbacks(kvi_api_store *s, uint64_t end_ns);
/** Runs the callback of a call. After a failure it sees the failed context (context.h, 3). */
void kvi_api_call_done(const kvi_api_submitted *call, int err, const kv_result *result);
/** Records the latency of a call on one key, and runs its callback. */
void kvi_api_call_back(kvi_api_submitted *call, int err, const kv_result *result);

/* runner.c: the runner of an ordered store. kv_step() steps it if the store is stepped. Otherwise
 * a thread does, which kv_open() starts. */

/* After this time of the store's own thread, a sync begins, and callbacks run. */
#define KVI_API_THREAD_SLICE_NS (500 * KVI_US_NS)

void kvi_api_runner_init(kvi_api_store *s);
/** Frees the runner, which is closed or was never started. */
void kvi_api_runner_deinit(kvi_api_store *s);
/** Allocates what the runner needs from its first request on. KV_ENOMEM. */
int kvi_api_runner_prepare(kvi_api_store *s) KVI_NODISCARD;
/** Starts the runner thread if the store needs one and it is not running. KV_ENOMEM. */
int kvi_api_runner_start(kvi_api_store *s) KVI_NODISCARD;
/** Runs the thread's loop once. Returns how long it then sleeps, unless runner.work is set; -1:
 *  without a limit. A simulation calls this in place of the thread. */
int64_t kvi_api_runner_iterate(kvi_api_store *s);
/** Ends the thread, if there is one. */
void kvi_api_runner_stop(kvi_api_store *s);

/* step_worker.c: the requests and watches of an ordered store. */

/** Runs requests and watches until end_ns, a monotonic time, or has a worker run them. */
void kvi_api_step_requests(kvi_api_store *s, uint64_t end_ns);
/** Returns when kvi_api_step_requests() has work, like kvi_api_step_runner_deadline(). */
int64_t kvi_api_step_requests_deadline(kvi_api_store *s);

/** For a blocking call: returns when the requests up to a ticket have run, except for their syncs.
 *  Runs them itself, unless another thread does. Leaves their callbacks to the stepping thread. */
void kvi_api_step_follow(kvi_api_store *s, uint64_t ticket);
/** The slow path of kvi_api_follow_key(). */
void kvi_api_runner_follow_key(kvi_api_store *s, kvi_slice key, enum kvi_api_access access);
/** The slow path of kvi_api_key_is_free(). */
bool kvi_api_runner_is_past_key(kvi_api_store *s, kvi_slice key, enum kvi_api_access access);

/** Returns the earlier of two deadlines in nanoseconds, where -1 means none. */
static inline int64_t kvi_api_earlier(int64_t a, int64_t b)
{
    return (uint64_t)a < (uint64_t)b ? a : b;
}

/* step_runner.c: runs requests in order. In a step, it never waits for a job. */

/** Runs requests in order, until none can run or end_ns, a monotonic time, has passed. Runs at
 *  least one if possible. Has the executor sync the written requests that must be durable.
 *  memory_only: stops at a request that needs a worker, and returns true then. */
bool kvi_api_step_runner_run(kvi_api_store *s, bool memory_only, uint64_t end_ns);
/** Returns whether all requests up to a ticket are known to have run. Any thread. */
bool kvi_api_step_runner_is_past(kvi_api_store *s, uint64_t ticket);
/** For a blocking call: runs the requests up to a ticket, and waits for stalled and throttled
 *  writes. No callback may be able to run meanwhile. So reads beyond the limit of results (5) stay
 *  in the queue, each with a snapshot of its turn. */
void kvi_api_step_runner_run_up_to(kvi_api_store *s, uint64_t ticket);
/** Returns a reference to a snapshot that is taken after all requests that were submitted so far,
 *  and before any later write. Never waits. Any thread. KV_ENOMEM. */
int kvi_api_step_runner_snapshot(kvi_api_store *s, kv_snap **out) KVI_NODISCARD;
/** Returns the nanoseconds until kvi_api_step_runner_run() has
 *  work; 0: it has some now; -1: not before kvi_api_runner_wake(). */
int64_t kvi_api_step_runner_deadline(kvi_api_store *s);
/** For kv_close(): waits for the worker and for the last sync, and ends all requests. */
void kvi_api_step_runner_close(kvi_api_store *s);

/* step_sync.c: the requests of an ordered store that wait for a sync. */

void kvi_api_step_sync_init(kvi_api_store *s);
/** Ends a call with err and this thread's detail when ordered.sync_seq is on disk. Any thread. */
void kvi_api_step_sync_await(kvi_api_submitted *call, int err);
/** Ends the requests whose sync is complete, and starts the next sync if others need one. For the
 *  owner of the runner. */
void kvi_api_step_sync_run(kvi_api_store *s);
/** Returns whether kvi_api_step_sync_run() has work. Requires calls.lock. */
bool kvi_api_step_sync_is_due(const kvi_api_store *s);
/** For kv_close(): waits for the last sync, and ends these requests. */
void kvi_api_step_sync_close(kvi_api_store *s);

#endif
