/*
 * The table of operations of a layout. A *layout* is one way to run a store, and has a folder of
 * its own: standalone (ordered/), member of a sharded cluster (placed/), member of a
 * KV_SERIALIZABLE cluster (serial/), or client (client/). kv_open() selects one table.
 *
 * 1. Shared files never test which layout a store has. They call an operation of this table, or
 *    read one of its traits (store.h). They reach the cluster in no other way, so a build without
 *    the cluster only lacks three tables, and needs no replacement for their functions.
 * 2. Blocking gets, puts and iterators of a standalone store call the engine directly. They are
 *    inlined, and a static link leaves out those that the program does not use.
 * 3. The public call has checked the arguments of an operation.
 * 4. A KV_SERIALIZABLE member runs the standalone code on its copy of the data (serial/serial.h).
 *    The member does not pass writes to the engine, but turns each into a request to the commit
 *    log.
 * 5. Each read of a KV_SERIALIZABLE member has a snapshot, which the commit log takes in the read's
 *    *turn*. The turn comes after this node's earlier calls and after all writes that other nodes
 *    have acknowledged, but before this node's next write. Until its turn, the snapshot is
 *    *reserved*.
 */
#ifndef KVI_API_LAYOUT_H
#define KVI_API_LAYOUT_H

#include "api/options.h"
#include "api/submitted.h"
#include "engine/lsm/read/read_set.h"

/** A keyspace in a list. */
typedef struct kvi_api_space_info {
    uint32_t id;
    kv_policy policy; /* a standalone store sets only ttl_ms */
    char name[256];   /* "": the default keyspace */
} kvi_api_space_info;

/** Called for each keyspace while the keyspaces are listed. Returning an error stops the
 *  listing. */
typedef int kvi_api_space_visit_fn(void *user, const kvi_api_space_info *info);

/** The implementation of a kv_iter on a cluster node. */
typedef struct kvi_api_placed_iter kvi_api_placed_iter;

typedef struct kvi_api_placed_iter_ops {
    /* Opens an iterator. range is not NULL. */
    int (*open)(const kv *db, const kv_range *range, kvi_api_placed_iter **out);
    void (*close)(kvi_api_placed_iter *w);
    /* If `range` is NULL, the old range stays. */
    int (*renew)(kvi_api_placed_iter *w, const kv_range *range);
    int (*seek)(kvi_api_placed_iter *w, kvi_slice key);
    int (*seek_last)(kvi_api_placed_iter *w);
    int (*move)(kvi_api_placed_iter *w, bool reverse, kv_entry *entry); /* entry may be NULL */
    /* Makes a submitted call fetch the next entries in its direction (page.h). */
    int (*prepare)(kvi_api_submitted *call, kvi_api_placed_iter *w);
    /* Returns the iterator's transaction; NULL: it has none, or the transaction has ended. This
     * function pointer may be NULL. */
    kv_txn *(*txn)(const kvi_api_placed_iter *w);
} kvi_api_placed_iter_ops;

/** The gets or the puts of many keys, which a node runs concurrently. Whenever one request has
 *  ended, the next one begins, so a slow key delays no other. The calling thread runs the
 *  callbacks. */
typedef struct kvi_api_many {
    uint8_t call;         /* KV_REQUEST_GET or KV_REQUEST_PUT */
    size_t count, window; /* total requests, and the limit of concurrent ones; neither is 0 */
    /* One prepared result for each get. If this is NULL, the gets share a temporary result, and
     * values of discard_from bytes or more may be discarded: only the count of the values is
     * kept. */
    kv_result *results;
    size_t discard_from;
    /* Fills in *ask for request i, or returns false to skip it. ask->op may point to *op. */
    bool (*begin)(struct kvi_api_many *self, size_t i, kvi_api_key_op *ask, kv_op *op);
    /* Receives the outcome of request i; the thread's error detail is set. found is NULL for a put,
     * and for a get whose values were discarded. If `end` returns an error, the whole call fails,
     * and `end` is not called again. If `end` is NULL, the first failed request fails the whole
     * call. */
    int (*end)(struct kvi_api_many *self, size_t i, int err, const kv_result *found);
} kvi_api_many;

/** Writes that take effect together, and the conditions that they depend on. Keys are physical. */
typedef struct kvi_api_writes {
    const kvi_lsm_op *ops;
    uint32_t count;
    /* The keys that were read, which must be unchanged at the commit; may be NULL. */
    kvi_lsm_read_set *reads;
    const kv_snap *read_at; /* the snapshot from which `reads` were read */
    /* Conditions: each given key must have its `value`, or no value if that is empty. */
    struct {
        kvi_slice key, value;
    } guards[2];
    bool if_absent; /* condition: none of the written keys has a value yet */
    bool needed;    /* see kvi_lsm_write.needed */
} kvi_api_writes;

typedef struct kvi_api_layout {
    kvi_api_traits traits;

    /* Opens the layer above the engine, and makes s->root the handle of the default keyspace. */
    int (*open)(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits);
    /* Closes the layer above the engine. Ends the requests in flight, and runs the remaining
     * callbacks. */
    void (*close)(kvi_api_store *s);

    int (*space_open)(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out);
    int (*space_drop)(kvi_api_store *s, const char *name);
    /* Calls visit for each keyspace in the order of the names, the default one first. Returns the
     * first error. If snap is not NULL, the keyspace records are read from it, and it must already
     * have been taken. In a node the call waits for the owner thread. KV_EUNAVAILABLE: the node is
     * in no cluster yet. */
    int (*space_list)(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                      void *user);
    int (*watch_open)(kv_watch *w); /* watch.h */
    /* Deletes a range, and waits. receipt gets only the durability and the counts of replicas. */
    int (*delete_range)(const kv *db, const kv_range *range, const kv_op *op, kv_result *receipt);
    const struct kvi_api_batch_ops *batch; /* batch.h */

    /* Snapshots. A node of a sharded cluster has no snapshots. op may be NULL. */
    /* Makes *turn a reference to a reserved snapshot, unless it already refers to one that has not
     * failed. Never waits. Fails with KV_ENOMEM. */
    int (*reserve_snapshot)(kvi_api_store *s, const kv_op *op, kv_snap **turn);
    /* Waits until the snapshot *turn is taken. A store with a commit log first reserves a snapshot
     * if needed, and *turn may then hold a reference even after a failure. In other stores, a NULL
     * *turn stays NULL. */
    int (*await_snapshot)(kvi_api_store *s, const kv_op *op, kv_snap **turn);
    /* Frees a snapshot that has lost its last reference. */
    void (*free_snapshot)(kv_snap *snap);

    /* Initializes the layout-specific fields of a submitted call, which start as zeros. Never fails
     * for a watch. */
    int (*call_init)(kvi_api_submitted *call);
    void (*call_deinit)(kvi_api_submitted *call);
    /* Queues a call for the runner or the node. Requires calls.lock. Returns whether the caller
     * must call `wake` after it has released the lock. */
    bool (*enqueue)(kvi_api_store *s, kvi_api_submitted *call);
    void (*wake)(kvi_api_store *s);
    /* Resumes the requests that wait because undelivered results had reached their memory limit.
     * Runs on the thread that delivers the results. */
    void (*resume)(kvi_api_store *s);
    /* Begins to cancel a waiting call. Requires calls.lock. Returns whether the caller must call
     * `cancel` after it has released the lock. */
    bool (*cancel_begin)(kvi_api_submitted *call);
    void (*cancel)(kvi_api_submitted *call);
    /* Builds the result of a single-key call that has ended, and passes the result to
     * kvi_api_call_back(). */
    void (*deliver)(kvi_api_submitted *call);
    /* Returns the result code of an ended batch, commit or page, and sets this thread's error
     * detail. */
    int (*outcome)(const kvi_api_submitted *call);

    /* Runs the requests of a store that the application drives with kv_step(), for about slice_ns.
     * If slice_ns is 0, runs each ready request once. A standalone store also stops at end_ns, a
     * monotonic time. */
    void (*step)(kvi_api_store *s, uint64_t slice_ns, uint64_t end_ns);
    /* Processes the results of the executor's jobs that kv_step() has just run. */
    void (*after_jobs)(kvi_api_store *s);
    void (*follow)(kvi_api_store *s, enum kvi_api_access access); /* order.h */
    /* Returns the nanoseconds until `step` has work; 0: now; -1: not before a wake-up. */
    int64_t (*deadline)(kvi_api_store *s);

    /* A standalone store has none of the operations below. Of this group, a KV_SERIALIZABLE member
     * has only some. placed.h and node/node.h have the contracts. */
    int (*run)(kv *db, const kvi_api_key_op *ask, kv_result *result);
    int (*run_many)(const kv *db, kvi_api_many *many);
    int (*check_delete_range)(const kvi_api_store *s,
                              const kv_range *range); /* range may be NULL */
    const kvi_api_placed_iter_ops *iter;
    bool (*is_self)(const kvi_node *n);
    bool (*has_work)(kvi_node *n, bool was_busy);
    void (*set_host_busy)(kvi_node *n, bool busy);
    int (*pollfd)(kvi_node *n);

    /* A store with a commit log has the next three operations (kvi_api_has_commit_log()). */
    /* Returns KV_OK if a snapshot was taken, or the error with which it has failed. If it is still
     * reserved, waits if `waits` is set, and otherwise returns KVI_PENDING. */
    int (*snapshot_outcome)(const kv_snap *snap, bool waits);
    /* Commits the writes, and waits. op and durability may be NULL. *durability is lowered to
     * KV_MEMORY if the voters have not synced the commit. */
    int (*log_write)(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                     uint8_t *durability);
    /* Copies the writes into a submitted batch or commit. Fails with KV_ENOMEM. */
    int (*log_prepare)(kvi_api_submitted *call, const kvi_api_writes *w);

    /* The next three operations are set only in a KV_SERIALIZABLE member. */
    /* Steps the node of a stepped store, which first waits for work for at most wait_ns. */
    void (*sleep)(kvi_api_store *s, uint64_t wait_ns);
    /* Returns kvi_commit_log_generation(), which is odd while this member's copy of the data is
     * being replaced. */
    uint64_t (*copy_generation)(const kvi_api_store *s);
    /* Returns the snapshot's position in the commit log. The snapshot must have been taken
     * already. */
    uint64_t (*log_position)(const kv_snap *snap);

    /* Only a client has the next two operations. await_mode waits until the client knows whether
     * its cluster is KV_SERIALIZABLE; op may be NULL. */
    int (*await_mode)(kvi_api_store *s, const kv_op *op);
    int (*estimate)(kvi_api_store *s, const kvi_lsm_bounds *b, kv_size_estimate *out);
} kvi_api_layout;

/** Waits until a client knows whether its cluster is KV_SERIALIZABLE. Other stores return at once.
 *  In a callback, fails instead of waiting. op may be NULL. */
KVI_NODISCARD static inline int kvi_api_learn_mode(kvi_api_store *s, const kv_op *op)
{
    return KVI_LIKELY(s->client_state.mode != KVI_API_MODE_UNKNOWN) ? KV_OK
                                                                    : s->layout->await_mode(s, op);
}

/** Returns whether an application's snapshot was taken (KV_OK), has failed or is pending, as
 *  kvi_api_layout.snapshot_outcome does. Works in any kind of store. */
KVI_NODISCARD static inline int kvi_api_snap_outcome(const kv_snap *snap, bool waits)
{
    const kvi_api_layout *layout = snap->store->layout;

    return KVI_UNLIKELY(layout->snapshot_outcome) ? layout->snapshot_outcome(snap, waits) : KV_OK;
}

const kvi_api_layout *kvi_api_ordered_layout(void);
/** Returns the operations of a sharded cluster's node; NULL in a build without cluster support. */
const kvi_api_layout *kvi_api_placed_layout(void);
const kvi_api_layout *kvi_api_client_layout(void);

/** Sets s->layout for a member whose engine is open. The layout follows from the mode of the
 *  member's cluster, or from the options if the member has no cluster yet. Fails if the ring
 *  document cannot be read. */
int kvi_api_choose_node_layout(kvi_api_store *s, const kvi_api_settings *set) KVI_NODISCARD;

/** Returns whether this build includes cluster support. If not, kv_open() refuses to open a
 *  node. */
static inline bool kvi_api_has_cluster(void)
{
    return kvi_api_placed_layout() != NULL;
}

#endif
