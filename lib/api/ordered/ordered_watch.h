/*
 * The implementation of a watch (watch.h) in a standalone store.
 *
 *     ordered_watch.c   opens and frees it, and waits in kv_watch_next()
 *     watch_runner.c    serves submitted requests, as a part of the runner (submitted.h)
 *     watch_read.c      drives the rounds (watch/rounds.h) until there is an event
 *     watch_snapshot.c  the snapshot of a round
 *     watch_feed.c      the keys that writers have changed
 *
 * 1. A watch works only while it has a reader, on that reader's thread. It holds no value and no
 *    iterator in between.
 * 2. A round reads one snapshot, and judges expiry by the time at which it took the snapshot. So a
 *    slow application gets no expiry event for a value that was renewed in time.
 * 3. A request without an event is *parked* at its feed (watch_feed.h), and also in
 *    watches.expiries if a key that the watch knows has an expiry. A write or the expiry timer
 *    moves the request to watches.ready. If the watch cannot read, the request waits on
 *    watches.retrying instead.
 * 4. A request is *served* from when the runner takes it until it is parked again or delivered.
 *    While undelivered results are at their limit (submitted.h), only one request is served at a
 *    time.
 * 5. In a store with workers, the stepping thread (step_worker.c) serves watches.ready from memory,
 *    even while a worker runs other requests. It moves a request that may need the disk to
 *    watches.cold, which only the worker serves.
 * 6. No event is reported before the durable writes in the round's snapshot are on disk, unless
 *    their sync has failed.
 * 7. A KV_SERIALIZABLE member watches its copy. While a transfer refills the copy, a watch waits as
 *    if it could not read, but reports no error of its own. After the transfer, the watch lists its
 *    keys again.
 * 8. During an *outage*, a KV_SERIALIZABLE member cannot tell whether its copy is current
 *    (serial/serial_watch.c). No round begins then, and each watch fails as if it could not read.
 */
#ifndef KVI_API_ORDERED_WATCH_H
#define KVI_API_ORDERED_WATCH_H

#include "api/ordered/watch_feed.h"
#include "api/ordered/watch_snapshot.h"
#include "api/watch.h"

/* Pause before a watch's next round of reads, after two rounds have failed. */
#define KVI_API_WATCH_RETRY_NS     KVI_SECOND_NS
/* The longest sleep while a watch waits for a value to expire. The limit is needed because timers
 * stop while the machine is suspended. */
#define KVI_API_WATCH_SLEEP_MAX_MS 10000

typedef struct kvi_api_ordered_watch {
    kv_watch *watch;
    /* Only the call that waits for the watch's next event uses these fields. Their keys include the
     * keyspace prefix. */
    kvi_api_follower follower;
    kvi_watch_rounds rounds;
    kvi_api_watch_snapshot *snapshot; /* NULL: the watch's current round has nothing left to read */
    kvi_buf next_listed;              /* the user key at which the listing goes on */
    int64_t round_ms;                 /* the wall clock when the last round began */
    uint64_t unsynced; /* events wait for a sync up to this sequence number; 0: no sync needed */
    uint64_t retry_ns; /* while rounds.failing: no round begins before this time */
    int ended;         /* the error that has ended the watch, or KV_OK */
    bool paused;       /* `snapshot` is paused (watch_snapshot.h) */
    bool checks_space; /* the current round of reads has yet to check that its keyspace exists */
    /* A round of reads has failed without reporting an error, so the next error is reported. */
    bool owes_error;
    /* The remaining fields describe the watch's request, and are under calls.lock. */
    bool served;
    bool canceled;        /* the request was canceled while it was being served */
    kvi_heap_node expiry; /* in watches.expiries */
} kvi_api_ordered_watch;

/* ordered_watch.c */

/** Initializes the watches of a store whose engine is open. Nothing needs to be freed before the
 *  first watch. */
void kvi_api_ordered_watches_init(kvi_api_store *s);
/** Stops the background task of the watches. kv_close() calls this after the last callback. */
void kvi_api_ordered_watches_close(kvi_api_store *s);

/** Makes all watches fail with err and detail, because the member cannot tell whether its copy is
 *  current. KV_OK ends this outage, which each watch notices at its next retry. Any thread, without
 *  locks. */
void kvi_api_ordered_watches_set_outage(kvi_api_store *s, int err, const char *detail);

/** Works like kvi_api_feed_await(), but also returns false if the watch has to report an outage. */
static inline bool kvi_api_watch_await(kvi_api_ordered_watch *ow)
{
    return !ow->watch->space.store->watches.outage && kvi_api_feed_await(&ow->follower);
}

/* Implemented in watch_read.c: */

/** Does a limited amount of work towards the next event. `result` must be cleared on entry. KV_OK:
 *  `result` has an event. KVI_AGAIN: call again. KV_ENOTFOUND: no round is running. Any other code
 *  is an error for the application. A result whose `held` is NULL belongs to a submitted request.
 *  With memory_only, returns KVI_PENDING instead of waiting for the disk. */
int kvi_api_watch_read(kvi_api_ordered_watch *ow, bool memory_only, kv_result *result)
    KVI_NODISCARD;

/** Frees the keys and the snapshot of a watch. */
void kvi_api_watch_stop_reading(kvi_api_ordered_watch *ow);

/** Returns the nanoseconds to sleep until a value expires at expires_ms. */
uint64_t kvi_api_watch_sleep_ns(const kvi_api_store *s, int64_t expires_ms);

/* watch_runner.c */

/** These two implement kvi_api_watch_ops.begin and .deliver. */
bool kvi_api_watch_runner_begin(kvi_api_submitted *call);
void kvi_api_watch_runner_deliver(kvi_api_submitted *call);

/** Cancels a waiting request. Returns false if the runner will end the request. Otherwise the
 *  caller must end it, like any other request. Requires calls.lock. */
bool kvi_api_watch_runner_cancel(kvi_api_submitted *call);

/** Returns whether the store has submitted watch requests in flight. If not,
 *  kvi_api_watch_runner_run() has no work and no deadline. */
static inline bool kvi_api_watch_runner_is_used(const kvi_api_store *s)
{
    return atomic_load_explicit(&s->watches.requests, memory_order_relaxed) > 0;
}

/** Serves a limited number of watch requests that are ready. Always serves the first, but begins no
 *  other after end_ns (a monotonic time, or KVI_API_NO_DEADLINE). memory_only is set on the
 *  stepping thread, which must not wait for the disk. */
void kvi_api_watch_runner_run(kvi_api_store *s, bool memory_only, uint64_t end_ns);

/** Returns the nanoseconds until kvi_api_watch_runner_run() has work; 0: it has some now; -1: not
 *  before the runner is woken. */
int64_t kvi_api_watch_runner_deadline(kvi_api_store *s, bool memory_only);

#endif
