/*
 * The part of a watch that all layouts share: its arguments, its lifetime, and its one request. The
 * part that a layout implements is the watch's *side*.
 *
 *     watch.c          the public calls: check their arguments, and call the watch's side
 *     watch_request.c  KV_REQUEST_WATCH, from kv_submit() to its callback
 *     ordered_watch.c  the side of a standalone store
 *     placed_watch.c   the side of a sharded cluster
 *     client_watch.c   the side of a client of a KV_SERIALIZABLE cluster
 *
 * 1. A watch has references: the application's until kv_watch_close(), that of a request until its
 *    callback has returned, and any that its side takes. So a callback may still pass its watch to
 *    kv_submit() while another thread closes it.
 * 2. A watch has one reader at a time: kv_watch_next(), or a request until its callback begins.
 * 3. A callback that begins after kv_watch_close() gets KV_ECANCELED, even if it had an event.
 * 4. A request may wait for ever, so it does not count towards the limits of submitted requests,
 *    and is not timed. Neither a watch nor its request keeps the keyspace from being dropped
 *    (space_use.h).
 */
#ifndef KVI_API_WATCH_H
#define KVI_API_WATCH_H

#include "api/submitted.h"

/** The functions by which each kind of store (layout) implements a watch. */
typedef struct kvi_api_watch_ops {
    /* Does the work of kv_watch_next(). result is prepared and cleared; it is cleared again after a
     * failure. */
    int (*next)(kv_watch *w, uint64_t wait_ns, kv_result *result);
    /* Starts a request for the watch's next event. The request has its ticket already. Requires
     * calls.lock. Returns whether the node or the runner must be woken. In a sharded cluster,
     * call->placed.request is initialized as a get without a key. */
    bool (*begin)(kvi_api_submitted *call);
    /* Makes the result of an ended request, and passes it to kvi_api_watch_call_back(). Runs on the
     * thread that delivers callbacks. */
    void (*deliver)(kvi_api_submitted *call);
    /* May be NULL. kv_watch_close() calls this function after canceling the request. The function
     * may run on any thread, also in a callback, so it must not wait. The store is still open. */
    void (*close)(kv_watch *w);
    /* Frees the watch's layout-specific state, `side`, when the last reference is dropped. May run
     * on any thread, even after the node has ended. */
    void (*free)(kv_watch *w);
    /* Takes over a request that the code for sharded clusters has refused because the cluster is
     * KV_SERIALIZABLE, and returns true. Otherwise returns false. Runs on the owner thread. May be
     * NULL. */
    bool (*redirect)(kvi_api_submitted *call);
} kvi_api_watch_ops;

/** The fields before `refs` do not change after kv_watch_open(). */
struct kv_watch {
    kv space; /* a copy of the keyspace handle, which may be closed before the watch */
    const kvi_api_watch_ops *ops;
    void *side, *client_side;
    /* Stored after this struct; includes the keyspace prefix in a standalone store. */
    kvi_slice key;
    size_t memory; /* most bytes that the watch may use to remember the keys that it has reported */
    uint32_t flags; /* KV_WATCH_… */
    _Atomic uint32_t refs;
    /* Under calls.lock: */
    kvi_api_submitted *call; /* the request, until its callback begins; NULL: none */
    bool blocking;           /* a thread is in kv_watch_next() */
    bool closed;
};

/* watch_request.c */

void kvi_api_watch_ref(kv_watch *w);
/** Drops a reference. The last one frees the watch. The caller holds no lock. */
void kvi_api_watch_unref(kv_watch *w);

/** Allocates zeroed memory for a watch, or for its layout-specific part, from the pool
 *  watches.memory.kept. Fails with KV_ENOMEM. */
int kvi_api_watch_alloc(kvi_api_store *s, size_t bytes, void **out) KVI_NODISCARD;
/** Frees a block of kvi_api_watch_alloc(), given its size. NULL is allowed. */
void kvi_api_watch_free(kvi_api_store *s, void *block, size_t bytes);

/** Returns KV_ECANCELED if the watch is closed, and KV_EBUSY if a call is already reading it.
 *  Requires calls.lock. */
int kvi_api_watch_check_unused(const kv_watch *w) KVI_NODISCARD;

/** Checks the fields of a request that names a watch, or whose `call` is KV_REQUEST_WATCH. */
int kvi_api_watch_check_request(const kv *db, const kv_request *request) KVI_NODISCARD;
/** Submits a validated request for the watch's next event. In a standalone store, the runner of
 *  requests must have been started. */
int kvi_api_watch_submit(kv_watch *w, kv_done_fn *done, void *user, uint64_t *ticket) KVI_NODISCARD;

/** Runs the callback of a request, and drops the request's reference to the watch. The watch may be
 *  gone afterwards. */
void kvi_api_watch_call_back(kvi_api_submitted *call, int err, const kv_result *result);

/* These functions open a watch in each kind of store (layout), and set w->ops and w->side. They may
 * block. After a failure there is nothing to free. */

int kvi_api_ordered_watch_open(kv_watch *w) KVI_NODISCARD;
int kvi_api_placed_watch_open(kv_watch *w) KVI_NODISCARD;

/** The watch functions for a sharded cluster. A client also uses them until it knows whether its
 *  cluster is sharded or KV_SERIALIZABLE. */
extern const kvi_api_watch_ops kvi_api_placed_watches;

#endif
