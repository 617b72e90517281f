/*
 * The calls of a sharded cluster node: how they pass requests to the node and wait for it. Files
 * that are also in a build without the cluster call these functions only through layout.h.
 *
 * A put takes this path: op.c checks it. placed_request.c converts it to a kvi_request. placed_op.c
 * posts that to the owner thread, which passes it to the coordinator. owner_call.c waits until the
 * request has ended; a submitted one is put on the list of ended calls instead. placed_request.c
 * converts the coordinator's answer to a kv_result.
 *
 * The owner thread is the node's own thread. In a stepped store it is the calling thread, so
 * waiting means stepping the node. The calling thread is also the owner thread while its call has
 * borrowed a client's node (cluster/node/loan.h).
 */
#ifndef KVI_API_PLACED_H
#define KVI_API_PLACED_H

#include "api/layout.h"
#include "system/os/event.h"

/* --- synchronous calls on the owner thread (owner_call.c) ------------------------------------- */

/** A function that the owner thread runs while the caller waits. The struct is on the caller's
 *  stack. */
typedef struct kvi_api_owner_call {
    kvi_post post;
    kvi_api_store *store;
    kvi_os_event event; /* used if the node has its own thread */
    bool done; /* used instead if the application steps the node, so that the caller runs it */
} kvi_api_owner_call;

/** Makes the node's owner thread call the function `run`, and waits until kvi_api_owner_call_end()
 *  is called. The caller holds no lock and is not inside a callback. */
void kvi_api_owner_call_run(kvi_api_store *s, kvi_api_owner_call *t,
                            void (*run)(kvi_post *post, kvi_node *n));
/** Like kvi_api_owner_call_run(), for a caller that has set t->post itself. */
void kvi_api_owner_call_post(kvi_api_store *s, kvi_api_owner_call *t);
/** Wakes the thread that waits for the call t. Called once, on the owner thread. t may be invalid
 *  when this returns. */
void kvi_api_owner_call_end(kvi_api_owner_call *t);

/* --- requests and their answers (placed_request.c) -------------------------------------------- */

/** Initializes a request from ask. The request borrows the bytes of ask. result will receive the
 *  answer; the caller has prepared it, or passes NULL. Allocates nothing. */
void kvi_api_request_init(kvi_request *q, const kv *db, const kvi_api_key_op *ask,
                          const kv_result *result);
/** Like kvi_api_request_init(), for a *q that is already zeroed as a part of another struct. */
void kvi_api_request_init_zeroed(kvi_request *q, const kv *db, const kvi_api_key_op *ask,
                                 const kv_result *result);
/** Returns the time against which the expiry of the values in an answer is checked. */
int64_t kvi_api_expiry_ms(const kvi_api_store *s, const kvi_request *q);

/** Initializes a request of any kind, with the fields of op that all kinds use. */
void kvi_api_request_init_empty(kvi_request *q, const kv *db, enum kvi_request_call call,
                                const kv_op *op, const kvi_mem *mem);

/** The values that a kv_result returns to the application. Their bytes are in the request's object,
 *  or in `merged`. */
typedef struct kvi_api_answer {
    bool shown; /* the result is to return the key's values, even if their number is 0 */
    uint32_t count;
    kv_value first; /* the first value, if count is not 0 */
    /* If count > 1: kv_value[], ordered by their version ids (dots), so that the order is the same
     * on every node. */
    kvi_buf values;
    kvi_buf merged; /* the bytes of the value that the merge callback made */
} kvi_api_answer;

static inline void kvi_api_answer_init(kvi_api_answer *a, const kvi_mem *mem)
{
    a->shown = false;
    a->count = 0;
    kvi_buf_init(&a->values, mem);
    kvi_buf_init(&a->merged, mem);
}

static inline void kvi_api_answer_deinit(kvi_api_answer *a)
{
    kvi_buf_deinit(&a->values);
    kvi_buf_deinit(&a->merged);
}

/** Adds the unexpired values of `encoded` to *a. `encoded` is an object from the answer to q. The
 *  added values point into `encoded`. */
int kvi_api_placed_collect(const kvi_api_store *store, const kvi_request *q, kvi_slice encoded,
                           kvi_api_answer *a) KVI_NODISCARD;

/** Replaces the siblings in *a by one value, if the application's callback can merge them. */
void kvi_api_placed_merge(const kv *db, kvi_slice key, kvi_api_answer *a);

/** Fills result from an ended request, and counts the request. *a must be newly initialized. The
 *  result then points into *q and *a. Returns the code for the caller, and sets this thread's error
 *  detail. ask may point into the old contents of result. */
int kvi_api_placed_show(const kv *db, const kvi_api_key_op *ask, const kvi_request *q,
                        kvi_api_answer *a, kv_result *result) KVI_NODISCARD;

/** Like kvi_api_placed_show(), but result takes over the buffers that it points into. result must
 *  have been prepared, and passed to kvi_api_request_init(). */
int kvi_api_placed_fill_result(const kv *db, const kvi_api_key_op *ask, kvi_request *q,
                               kv_result *result) KVI_NODISCARD;

/** Returns the result code of a completed request, and sets this thread's error detail. The request
 *  must not be a get, and its result must have no siblings. */
int kvi_api_request_code(const kvi_request *q) KVI_NODISCARD;

/** Fills in how many replicas a write has reached, whether it succeeded or not. result may be
 *  NULL. */
void kvi_api_placed_fill_acks(const kvi_request *q, kv_result *result);
/** Frees the values of an ended get, and keeps only their number, which determines the get's result
 *  code. Returns false if the values must be kept, such as for the merge callback. */
bool kvi_api_placed_discard(const kvi_api_store *s, kvi_request *q);

/* --- running requests (placed_op.c) ----------------------------------------------------------- */

/** Passes the request to the coordinator and waits until it has ended. */
void kvi_api_request_run(kvi_api_store *s, kvi_request *q);
/** Implements kvi_api_follow(). */
void kvi_api_placed_follow(kvi_api_store *s, enum kvi_api_access access);
/** Runs many requests, and waits for all of them. Their timeouts count from this call. */
int kvi_api_placed_run_many(const kv *db, kvi_api_many *many) KVI_NODISCARD;

/** Runs a call on one key whose arguments have been checked. result may be NULL,
 *  and otherwise is filled even after an error. */
int kvi_api_placed_run(kv *db, const kvi_api_key_op *ask, kv_result *result) KVI_NODISCARD;

/** Sets the function with which the owner thread starts a submitted call. */
static inline void kvi_api_placed_set_begin(kvi_api_submitted *call,
                                            void (*run)(kvi_post *post, kvi_node *n))
{
    call->placed.begin.run = run;
    call->placed.begin.for_client = true;
}

/** Starts a submitted call: passes placed.request to the coordinator. The call ends with that
 *  request. */
void kvi_api_placed_begin(kvi_post *post, kvi_node *n);
/** Ends a call with err and this thread's error detail. The call must not be running at the
 *  coordinator. On the owner thread. */
void kvi_api_placed_end(kvi_api_submitted *call, int err);
/** Resumes the requests that wait because undelivered results had reached their memory limit. Runs
 *  on the thread that delivers the results. */
void kvi_api_placed_resume(kvi_api_store *s);
/** Cancels a submitted call. The caller holds no lock. */
void kvi_api_placed_cancel(kvi_api_submitted *call);

/* --- opening and closing (placed_open.c) ------------------------------------------------------ */

/** The callbacks that the node's own thread invokes; see kvi_node_config. Each may be NULL. */
typedef struct kvi_api_node_hooks {
    void (*after_step)(void *store);
    bool (*callbacks_due)(void *store);
    int64_t (*after_step_due)(void *store);
} kvi_api_node_hooks;

/** Creates the node on top of the open engine. Starts the node's thread, unless the application
 *  drives the store with kv_step(). */
int kvi_api_node_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits,
                      const kvi_api_node_hooks *hooks) KVI_NODISCARD;
/** Opens the node of a sharded cluster or of a client. s->root becomes the handle of the default
 *  keyspace. */
int kvi_api_placed_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
    KVI_NODISCARD;
/** Stops the node. Requests in flight are ended, and their callbacks run. */
void kvi_api_placed_close(kvi_api_store *s);

/* --- policies (placed_policy.c) --------------------------------------------------------------- */

/** Converts a checked policy, and fills in its defaults; NULL: all defaults. A replica count n of 0
 *  is left as 0, because its default depends on the cluster (ring/policy.h). */
kvi_ring_policy kvi_api_policy_convert(const kv_policy *policy);

/** Logs a warning for each guarantee that the policy does not give. name is that of the keyspace,
 *  or "" for the default one. nodes is the number of nodes that store data. */
void kvi_api_policy_warn(const kvi_os_env *env, const char *name, const kvi_ring_policy *policy,
                         unsigned nodes);

/** Called for a keyspace whose policy was changed after its creation. If the application has passed
 *  another policy (`wanted`), logs the policy that applies. */
void kvi_api_policy_log_ignored(const kvi_os_env *env, const char *name,
                                const kvi_ring_policy *wanted, const kvi_ring_policy *policy);

/* --- other calls ------------------------------------------------------------------------------ */

/** Defined in members.c. Fills up to `capacity` members as kv_members() does, and returns the total
 *  number of members. Runs on the owner thread. */
size_t kvi_api_members_list(const kvi_node *n, kv_member *out, size_t capacity);

/* The keyspace operations of layout.h, implemented in placed_space.c. */
int kvi_api_placed_space_open(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out)
    KVI_NODISCARD;
int kvi_api_placed_space_drop(kvi_api_store *s, const char *name) KVI_NODISCARD;
int kvi_api_placed_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                              void *user) KVI_NODISCARD;

/* Implemented in placed_batch.c; layout.h has the contracts. */
int kvi_api_placed_check_delete_range(const kv_range *range) KVI_NODISCARD;
int kvi_api_placed_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                kv_result *receipt) KVI_NODISCARD;
extern const struct kvi_api_batch_ops kvi_api_placed_batches;
/** Returns the key range of a range delete, which is stored as entries i and i + 1 of a batch. */
kv_range kvi_api_placed_batch_range(const kv_batch *b, size_t i);
/** Checks the entries of a batch by the same rules as when they are added. */
int kvi_api_placed_check_batch(const kv_batch *b) KVI_NODISCARD;

/* placed_layout.c: the operations that a client has in any mode. */
bool kvi_api_placed_enqueue(kvi_api_store *s, kvi_api_submitted *call);
void kvi_api_placed_wake(kvi_api_store *s);
bool kvi_api_placed_cancel_begin(kvi_api_submitted *call);
int kvi_api_placed_outcome(const kvi_api_submitted *call);
void kvi_api_placed_step(kvi_api_store *s, uint64_t slice_ns, uint64_t end_ns);
void kvi_api_placed_after_jobs(kvi_api_store *s);
int64_t kvi_api_placed_deadline(kvi_api_store *s);

#define KVI_API_PLACED_NODE_OPS                                                   \
    .enqueue = kvi_api_placed_enqueue, .wake = kvi_api_placed_wake,               \
    .resume = kvi_api_placed_resume, .cancel_begin = kvi_api_placed_cancel_begin, \
    .cancel = kvi_api_placed_cancel, .outcome = kvi_api_placed_outcome,           \
    .step = kvi_api_placed_step, .after_jobs = kvi_api_placed_after_jobs,         \
    .deadline = kvi_api_placed_deadline, .is_self = kvi_node_is_self,             \
    .has_work = kvi_node_has_work, .set_host_busy = kvi_node_set_host_busy,       \
    .pollfd = kvi_node_pollfd

/** Cancels the watch's pending request. Runs on the owner thread. Defined in placed_watch.c. */
void kvi_api_placed_watch_cancel(kv_watch *w);

extern const kvi_api_placed_iter_ops kvi_api_placed_iterators; /* defined in placed_iter.c */

#endif
