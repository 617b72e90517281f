/*
 * The calls on data of a KV_SERIALIZABLE member. Its copy of the data has the layout of a
 * standalone store, so the standalone code reads it (api/layout.h). This folder connects that code
 * with the commit log (cluster/commits/commit_log.h).
 *
 *     serial_layout.c  opens, steps and closes the store
 *     serial_turn.c    the snapshots of reads
 *     serial_request.c converts writes to requests
 *     serial_op.c      blocking and submitted calls
 *     serial_watch.c   tells the watches when their node is cut off
 *     serve.h          runs the calls of clients
 *
 * 1. Each call is posted to the node, and the log keeps the order of the posts. That is the order
 *    which api/order.h requires. So no call overtakes another, and no blocking call has to run
 *    submitted requests.
 * 2. A submitted write ends on the owner thread. A submitted read is *parked* at its reserved
 *    snapshot, and then passes to the runner, which runs only reads in this layout. The requests of
 *    a transaction are parked behind its first read, so that they keep their order.
 * 3. The owner thread is also the runner's stepping thread (ordered/step_worker.c).
 */
#ifndef KVI_API_SERIAL_H
#define KVI_API_SERIAL_H

#include <stdio.h>

#include "api/placed/placed.h"

/* All members and clients use the same seed, so that each accepts the causal contexts that the
 * others have issued. */
#define KVI_API_SERIAL_CONTEXT_SEED UINT64_C(0x6c61697265737bd1)

/** If a call that has just ended was canceled, replaces its KV_ECANCELED by the error that the
 *  application should see. Runs on the owner thread. */
static inline void kvi_api_commit_settle(const kvi_api_store *s, kvi_commit_call *call)
{
    int err = call->err == KV_ECANCELED ? kvi_node_outcome(s->node, call->err) : call->err;

    if (err != call->err)
        (void)snprintf(call->detail, sizeof call->detail, "%s", kvi_error_detail());
    call->err = err;
}

/** Returns the code of a call after kvi_api_commit_settle(), and sets this thread's error
 *  detail. */
KVI_NODISCARD static inline int kvi_api_commit_code(const kvi_commit_call *call)
{
    return call->err ? kvi_error_set(call->err, "%s", call->detail) : KV_OK;
}

/* --- serial_turn.c ---------------------------------------------------------------------------- */

/* These implement kvi_api_layout. */
int kvi_api_turn_reserve(kvi_api_store *s, const kv_op *op, kv_snap **turn) KVI_NODISCARD;
int kvi_api_turn_await(kvi_api_store *s, const kv_op *op, kv_snap **turn) KVI_NODISCARD;
int kvi_api_turn_outcome(const kv_snap *snap, bool waits) KVI_NODISCARD;
void kvi_api_turn_free(kv_snap *snap);

/** Returns the snapshot's position in the commit log. The snapshot must have been taken already. */
uint64_t kvi_api_turn_position(const kv_snap *snap);

/** Passes a submitted call that writes nothing to the runner, which executes requests, or lets the
 *  call wait until its snapshot is taken. Returns whether the caller must call `wake`, as
 *  kvi_api_layout.enqueue does. Requires calls.lock. */
bool kvi_api_turn_enqueue(kvi_api_store *s, kvi_api_submitted *call);

/** Adds a call to the runner's queue. Requires calls.lock. */
void kvi_api_serial_hand_to_runner(kvi_api_store *s, kvi_api_submitted *call);

/* --- serial_request.c ------------------------------------------------------------------------- */

/** A call by which the API submits writes to the commit log. */
typedef struct kvi_api_commit {
    kvi_commit_call call;
    kvi_api_store *store;
    kvi_buf ops;
    size_t charged;          /* bytes charged to the budget */
    kvi_lsm_read_set *reads; /* the read set that call.validate checks, or NULL */
} kvi_api_commit;

/** Initializes a call without operations, which only waits for the earlier calls. op may be
 *  NULL. */
void kvi_api_commit_init(kvi_api_commit *c, kvi_api_store *s, const kv_op *op);
void kvi_api_commit_deinit(kvi_api_commit *c);

/** These two set the operations of the call, which are copied. They fail with KV_ENOMEM, or with
 *  KV_EINVAL if the context belongs to another key. */
int kvi_api_commit_set_writes(kvi_api_commit *c, const kvi_api_writes *w) KVI_NODISCARD;
int kvi_api_commit_set_key_op(kvi_api_commit *c, const kv *db, kvi_slice key,
                              const kvi_api_key_op *ask) KVI_NODISCARD;

/* --- serial_op.c ------------------------------------------------------------------------------ */

/* These implement kvi_api_layout. */
int kvi_api_serial_write(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                         uint8_t *durability) KVI_NODISCARD;
int kvi_api_serial_prepare(kvi_api_submitted *call, const kvi_api_writes *w) KVI_NODISCARD;
int kvi_api_serial_run(kv *db, const kvi_api_key_op *ask, kv_result *result) KVI_NODISCARD;
void kvi_api_serial_follow(kvi_api_store *s, enum kvi_api_access access);
int kvi_api_serial_call_init(kvi_api_submitted *call) KVI_NODISCARD;
void kvi_api_serial_call_deinit(kvi_api_submitted *call);
bool kvi_api_serial_enqueue(kvi_api_store *s, kvi_api_submitted *call);
bool kvi_api_serial_cancel_begin(kvi_api_submitted *call);

/* --- serial_watch.c --------------------------------------------------------------------------- */

/** Implements kvi_api_layout.watch_open. */
int kvi_api_serial_watch_open(kv_watch *w) KVI_NODISCARD;

/** If it is due, begins the periodic read that tells the watches whether the cluster is reachable.
 *  On the owner thread. */
void kvi_api_serial_watches_step(kvi_api_store *s);
/** Returns the nanoseconds until kvi_api_serial_watches_step() has work; -1: not before the node is
 *  woken. */
int64_t kvi_api_serial_watches_deadline(const kvi_api_store *s);

#endif
