/*
 * A submitted request, from kv_submit() to the end of its callback.
 *
 * 1. A call is in flight until its callback begins. It gets its ticket, and joins the queue of the
 *    runner or the node, under one lock. So a cancellation never arrives before its call.
 * 2. In a standalone store, a call is on runner.waiting, then with the runner, then on calls.ended.
 *    In a cluster it is with the node, and then on calls.ended. kvi_api_submitted_end() is called
 *    exactly once.
 * 3. The delivering thread (callback.c) moves all calls from calls.ended to calls.taken, and
 *    removes their tickets, so no further cancellation can find them. For each, it fills in the
 *    result, runs the callback and frees the call. If a cancellation is still in flight to the
 *    node, the call is freed when the cancellation arrives.
 * 4. Callbacks run on the thread that the store's options select: the node's or the runner's, or
 *    the one that calls kv_step(). kv_close() runs the callbacks of the requests that it ends. Two
 *    callbacks never run at the same time.
 * 5. The values in undelivered results count against one limit, calls.result_space, from the end of
 *    their call until its callback has returned. While the limit is reached, *results are full*,
 *    and no request begins that may return a value: no get, page, event of a watch, or write with
 *    KV_RETURN_CURRENT. A standalone store still serves one watch at a time.
 * 6. Standalone: a call that has written a durable version, or read one that is not on disk yet,
 *    ends after the sync. Until then, its result already counts against calls.result_space.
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
    kv space; /* a copy of the keyspace handle, which may be closed before the call ends */
    /** ask.key, ask.value and op.context point into the memory after this struct. In that memory,
     *  the keyspace's prefix precedes the key. ask.op is &op. */
    kvi_api_key_op ask;
    union {
        kv_op op;
        /* for KV_REQUEST_WATCH (watch.h), in which case only the field `call` of `ask` is set. */
        kv_watch *watch;
    };
    uint64_t ticket;
    kv_done_fn *done;
    void *user;
    size_t cost; /* bytes charged to the budget */
    /** result_bytes is the size of the result, which counts against calls.result_space.
     *  result_charge is the part of it that is charged to the budget. */
    size_t result_bytes, result_charge;
    uint64_t begin; /* start time (latency.h) */
    /* Changed under calls.lock, except by the owner thread of a node. */
    _Atomic(enum kvi_api_submitted_status) state;
    bool cancel_posted; /* under calls.lock: a cancellation is on its way to the node */
    /* Under calls.lock: the call is freed when its pending cancellation arrives at the node. */
    bool orphan;
    bool crossed; /* cancel_posted was set when the delivering thread took the call */
    union {
        struct {
            kv_result result;
            uint64_t sync_seq;   /* sequence number to sync before the callback; 0: none */
            unsigned prefetches; /* prefetches made for the call so far (read_ahead.c) */
            kvi_list candidate;  /* in runner.candidates (overtake.c) */
            uint64_t follows;    /* ticket of the last write that this get must not overtake */
            kv_snap own; /* the snapshot that a read gets if it has to run after later writes */
            int err;
            char detail[KVI_ERROR_DETAIL_MAX];
            /* Only in a KV_SERIALIZABLE member (serial/serial.h): */
            kvi_post post;
            struct kvi_api_submitted_commit *commit; /* NULL: the call writes nothing */
            kv_snap *turn; /* for a get: a reference to the snapshot that it reads */
            /* Used by a page request whose iterator still waits for its snapshot. iter_snap is the
             * application's snapshot, and iter_turn points to the iterator's own snapshot. */
            const kv_snap *iter_snap;
            kv_snap **iter_turn;
        } ordered;
        struct {
            kvi_post begin, cancel;
            kvi_request request;
            /* If a page takes several requests, keeps its place in the order of calls between
             * them. */
            kvi_turn *turn;
            /* Only at a client (client/client.h), for a call that the coordinator does not run: */
            struct kvi_api_client_task *task;
            void (*cancel_elsewhere)(struct kvi_api_submitted *call);
        } placed;
    };
} kvi_api_submitted;

/* submitted.c */

void kvi_api_submitted_state_init(kvi_api_store *s);
/** Frees the state of submitted requests. All calls must have ended. */
void kvi_api_submitted_state_deinit(kvi_api_store *s);

/** Checks whether kvi_api_submitted_start() would refuse a request, before anything is copied for
 *  the request. Called only while calls.refusing is set, so that a submission normally takes the
 *  lock only once. */
int kvi_api_submitted_check(kvi_api_store *s, const kv_request *request) KVI_NODISCARD;
/** Returns whether no request is in flight. Requests of watches do not count. */
bool kvi_api_submitted_none(kvi_api_store *s);
/** Creates a call with copies of the request's key, value and context. Fails with KV_ENOMEM. */
int kvi_api_submitted_new(const kv *db, const kv_request *request, kvi_api_submitted **out)
    KVI_NODISCARD;
/** Admits the call, which counts with `bytes` against the limit of requests in flight, and queues
 *  it for the runner or the node. Writes *ticket, unless NULL, before the call can end. KV_EBUSY:
 *  too many are in flight. KV_ECANCELED: the store is being closed. Also fails with KV_ENOMEM. */
int kvi_api_submitted_start(kvi_api_store *s, kvi_api_submitted *call, size_t bytes,
                            uint64_t *ticket) KVI_NODISCARD;
/** Queues a finished call for its callback. `bytes` is the size of the values in the call's result;
 *  an iterator's page is left out, because it is counted already. `charged` says that the values
 *  are charged to the budget already. The call may be freed afterwards. Any thread. */
void kvi_api_submitted_end(kvi_api_submitted *call, size_t bytes, bool charged);
/** Returns the bytes that a call's result counts against the memory limit for results, in a
 *  standalone store. */
static inline size_t kvi_api_ordered_result_bytes(const kvi_api_submitted *call)
{
    const kv_result *r = &call->ordered.result;

    return r->key.len + (r->count > 0 ? r->values[0].len : 0);
}

/** Ends a call of a standalone store with err. If err is not KV_OK, this thread's error detail is
 *  saved with it. */
void kvi_api_submitted_end_ordered(kvi_api_submitted *call, int err);
/** Ends a call on one key whose request the coordinator has finished. While results are full, equal
 *  values share their memory. If the request lacks space (jobs/order.h), a value that is neither
 *  shared nor small is replaced by KV_EBUSY. */
void kvi_api_submitted_end_placed(kvi_api_submitted *call);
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

/** Runs one job of the executor, if the store leaves jobs to the threads that call it. Returns
 *  whether it ran one. */
static inline bool kvi_api_run_one_job(kvi_api_store *s)
{
    return s->helps && s->env.exec->ops->help(s->env.exec);
}

/** Wakes an event loop that polls kv_pollfd(), so that it calls kv_step(). Any thread. */
void kvi_api_wake_host(kvi_api_store *s);
/** Tells the runner thread, or the application's loop, that there is work. */
void kvi_api_runner_wake(kvi_api_store *s);

/* Implemented in callback.c: */

#define KVI_API_NO_DEADLINE UINT64_MAX

/** Runs, on this thread, the callbacks of the requests that have ended by now. Runs at least one if
 *  there is any, and starts none after end_ns, a monotonic time, or KVI_API_NO_DEADLINE. */
void kvi_api_run_callbacks(kvi_api_store *s, uint64_t end_ns);
/** Runs the callback of a call. After a failure, the result has an invalid context, so that any
 *  write which passes it is refused (context.h). */
void kvi_api_call_done(const kvi_api_submitted *call, int err, const kv_result *result);
/** Records the latency of a call on one key, and runs its callback. */
void kvi_api_call_back(kvi_api_submitted *call, int err, const kv_result *result);

/* runner.c: the *runner* executes the submitted requests of a standalone store. In a stepped store,
 * kv_step() drives it. Otherwise a thread does, which kv_open() starts. */

/* The store's own thread runs requests for this long before it starts a sync and runs callbacks. */
#define KVI_API_THREAD_SLICE_NS (500 * KVI_US_NS)

void kvi_api_runner_init(kvi_api_store *s);
/** Frees the runner, which is closed or was never started. */
void kvi_api_runner_deinit(kvi_api_store *s);
/** Allocates the memory that the runner (which executes submitted requests) needs before its first
 *  request. Fails with KV_ENOMEM. */
int kvi_api_runner_prepare(kvi_api_store *s) KVI_NODISCARD;
/** Starts the runner thread if the store needs one and it is not running. Fails with KV_ENOMEM. */
int kvi_api_runner_start(kvi_api_store *s) KVI_NODISCARD;
/** Runs one iteration of the runner's thread. Returns how many nanoseconds the thread may sleep, or
 *  -1 for no limit. runner.work ends the sleep early. A simulation calls this in place of the
 *  thread. */
int64_t kvi_api_runner_iterate(kvi_api_store *s);
/** Ends the runner's thread, if there is one. */
void kvi_api_runner_stop(kvi_api_store *s);

/* step_worker.c: the requests and watches of a standalone store. */

/** Runs requests and watches until end_ns, a monotonic time, or has a worker run them. */
void kvi_api_step_requests(kvi_api_store *s, uint64_t end_ns);
/** Returns when kvi_api_step_requests() has work, like kvi_api_step_runner_deadline(). */
int64_t kvi_api_step_requests_deadline(kvi_api_store *s);

/** Blocks until the requests up to a ticket have run, except for their syncs. Runs them on this
 *  thread, unless another one does. Their callbacks run later, on the usual thread. */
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
 *  least one if possible. Starts the sync for durable writes. With memory_only, stops at a request
 *  that needs a worker, and then returns true. */
bool kvi_api_step_runner_run(kvi_api_store *s, bool memory_only, uint64_t end_ns);
/** Returns whether all requests up to a ticket are known to have run. Any thread. */
bool kvi_api_step_runner_is_past(kvi_api_store *s, uint64_t ticket);
/** On behalf of a blocking call, runs the submitted requests up to `ticket`, and waits for stalled
 *  and throttled writes. Callbacks may be unable to run meanwhile. So reads whose results would
 *  exceed calls.result_space stay in the queue, each with a snapshot that preserves its answer. */
void kvi_api_step_runner_run_up_to(kvi_api_store *s, uint64_t ticket);
/** Returns a reference to a snapshot that will be taken after all requests submitted so far have
 *  run, and before any later write. Never waits. Any thread. Fails with KV_ENOMEM. */
int kvi_api_step_runner_snapshot(kvi_api_store *s, kv_snap **out) KVI_NODISCARD;
/** Returns the nanoseconds until kvi_api_step_runner_run() has
 *  work; 0: it has some now; -1: not before kvi_api_runner_wake(). */
int64_t kvi_api_step_runner_deadline(kvi_api_store *s);
/** For kv_close(): waits for the worker and for the last sync, and ends all requests. */
void kvi_api_step_runner_close(kvi_api_store *s);

/* step_sync.c: the requests of a standalone store that wait for a sync. */

void kvi_api_step_sync_init(kvi_api_store *s);
/** Makes a call that has already run wait until ordered.sync_seq is on disk. The call then ends
 *  with err and this thread's current error detail. Any thread. */
void kvi_api_step_sync_await(kvi_api_submitted *call, int err);
/** Ends the requests whose sync is complete, and starts the next sync if others need one. The
 *  caller must own the runner (step_worker.c). */
void kvi_api_step_sync_run(kvi_api_store *s);
/** Returns whether kvi_api_step_sync_run() has work. Requires calls.lock. */
bool kvi_api_step_sync_is_due(const kvi_api_store *s);
/** For kv_close(): waits for the last sync, and ends the requests that waited for it. */
void kvi_api_step_sync_close(kvi_api_store *s);

#endif
