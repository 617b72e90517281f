/*
 * The implementation (layout) of the API for a client (KV_CLIENT). It passes each call that
 * accesses data to the layout for sharded clusters (placed) or, in a KV_SERIALIZABLE cluster, to
 * its channel (cluster/channel/channel.h). Through the channel, a member reads and commits for the
 * client (serial/serve.h). The client runs the standalone code for transactions, keyspaces, dumps
 * and watches on top of these calls to the member.
 *
 *     client_layout.c  the table of the layout, and the mode
 *     client_held.c    the work that waits for the mode
 *     client_fetch.c   one call to the member, and snapshots
 *     client_op.c      calls on keys, and the writes of batches and transactions
 *     client_many.c    many gets at once
 *     client_task.c    submitted requests
 *     client_batch.c   batches and range deletes
 *     client_cursor.h  the pages of a range; client_iter.c makes iterators of them
 *     client_space.c   keyspaces
 *     client_watch.h   watches
 *
 * 1. The *mode* says whether the cluster is KV_SERIALIZABLE. It is unknown until the options or the
 *    first ring document tell it, and never changes afterwards. While the mode is unknown, blocking
 *    calls wait, and the owner thread *holds* the other calls in their order. Batches, iterators
 *    and watches that are created in that time work in either mode.
 * 2. Handles have no key prefix, as in a sharded cluster. kvi_api_prefixed() adds the prefix that
 *    the members use.
 * 3. A snapshot is taken by the first call that reads it, which saves a round trip. If no read is
 *    due yet, a separate call *reserves* the snapshot's place in the order of the calls.
 * 4. A *fetch* is one call to the member. It runs on the owner thread. It may fill the objects of a
 *    blocking call, whose thread waits meanwhile.
 */
#ifndef KVI_API_CLIENT_H
#define KVI_API_CLIENT_H

#include "api/key.h"
#include "api/serial/serial.h"
#include "cluster/channel/channel.h"

typedef struct kvi_api_client {
    kvi_service service;
    kvi_channel channel;
    kvi_api_store *store;
    /* Handles of snapshots that other threads have freed, and that the member has yet to release.
     * Under calls.lock. Adding one does not wake the owner thread. */
    kvi_list releases;
    atomic_bool any_releases;
    /* Only the owner thread uses the rest. */
    bool knows_ring, stopped;
    bool mismatch; /* the options name a policy that the cluster does not have */
    kvi_list held; /* work that waits for the first ring document, by kvi_api_held.link */
    uint64_t held_ns;
    int64_t offset_ms; /* the clock offset of the commit log, as last passed to the engine */
    kvi_list ready;    /* the tasks that are now at the head of their transaction's queue */
    /* The requests for iterator pages that wait until undelivered results take less memory. */
    kvi_list paused;
    bool starts_tasks;
    struct kvi_api_client_watches *watches;
} kvi_api_client;

static inline kvi_api_client *kvi_api_client_of(const kvi_api_store *s)
{
    return s->client_state.impl;
}

/* --- client_held.c ---------------------------------------------------------------------------- */

/** Work that waits until the client has received its first ring document. */
typedef struct kvi_api_held {
    kvi_list link;
    uint64_t end_ns;
    /* Resumes the work that was waiting. After a timeout, or if the store is closing, err is an
     * error and the thread's error detail is set. */
    void (*go)(struct kvi_api_held *self, int err);
} kvi_api_held;

/** Calls held->go as soon as the ring is known, possibly before this call returns. Runs on the
 *  owner thread. */
void kvi_api_client_hold(kvi_api_client *c, kvi_api_held *held, uint64_t timeout_ns);
/** Returns the remaining timeout of work that has waited for the ring document. The result is at
 *  least a millisecond. */
uint64_t kvi_api_held_time_left(const kvi_api_client *c, const kvi_api_held *held);
/** Resumes the work that is held back until the ring is known, if its timeout has passed. Resumes
 *  all such work once the ring is known, the client has stopped, or the client is out of its
 *  cluster. On the owner thread. */
void kvi_api_client_release_held(kvi_api_client *c);
/** Implements kvi_api_layout.await_mode. */
int kvi_api_client_await_mode(kvi_api_store *s, const kv_op *op) KVI_NODISCARD;
/** Waits until the mode of the cluster is known. If the mode is KV_SERIALIZABLE, checks op again,
 *  because other rules apply there. op may be NULL. */
int kvi_api_client_learn(const kv *db, const kv_op *op) KVI_NODISCARD;

/* --- client_fetch.c --------------------------------------------------------------------------- */

typedef struct kvi_api_client_snap kvi_api_client_snap;

/** One call to the member. The struct must not move until the call is done, and may then be used
 *  again. */
typedef struct kvi_api_fetch {
    kvi_channel_call call;
    kvi_api_store *store;
    kvi_api_client_snap *snap; /* the snapshot that the call reads, or NULL; borrowed */
    bool awaits;               /* the fetch sends nothing, and only waits until `snap` is taken */
    /* Processes the member's answer, and returns the code of the fetch. May be NULL. */
    int (*take)(struct kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a);
    void *target; /* for `take` */
    /* Called with the thread's error detail set for err. */
    void (*done)(struct kvi_api_fetch *f, int err);
    void *user; /* for `done` */
    bool takes; /* output: this call has asked the member to take the snapshot `snap` */
    /* private */
    kvi_api_held held; /* held.link is also the link in the list of a snapshot's waiters */
    bool in_channel;
} kvi_api_fetch;

/** Initializes a fetch. `what` is a KVI_WIRE_CHANNEL_… constant. op may be NULL. */
void kvi_api_fetch_init(kvi_api_fetch *f, kvi_api_store *s, uint8_t what, const kv_op *op);
/** These functions begin and cancel a fetch, on the owner thread. f->done may run before they
 *  return. */
void kvi_api_fetch_begin(kvi_api_fetch *f);
void kvi_api_fetch_cancel(kvi_api_fetch *f);
/** Runs a fetch (one call to the member) for a blocking call, and returns its result code. */
int kvi_api_fetch_run(kvi_api_fetch *f) KVI_NODISCARD;

enum kvi_api_snap_state {
    KVI_API_SNAP_NEW,
    KVI_API_SNAP_ASKED,
    KVI_API_SNAP_TAKEN,
    KVI_API_SNAP_FAILED
};

/** A snapshot that the member keeps for this client. Only the owner thread changes the struct. Once
 *  the snapshot is taken, any thread may read it. */
struct kvi_api_client_snap {
    kv_snap snap;
    _Atomic(enum kvi_api_snap_state) state;
    uint8_t keep; /* KVI_WIRE_KEEP_… */
    bool retries; /* after a reported failure, the next read takes the snapshot again */
    /* Key bounds of an iterator's first page, which is fetched together with the snapshot; empty:
     * no page. */
    kvi_buf asked;
    kvi_buf page; /* the entries of the first page */
    bool has_page, more;
    /* private */
    uint64_t channel, handle;
    /* Releases the snapshot at the member; NULL: the member holds none. */
    kvi_channel_release *release;
    kvi_list waiters;
    kvi_post post;
    kvi_api_fetch reservation;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
};

/* The number of entries in an iterator's first page, which is fetched together with the snapshot.
 * Most scans are shorter. */
#define KVI_API_FIRST_PAGE_ENTRIES 32u

static inline kvi_api_client_snap *kvi_api_client_snap_of(const kv_snap *snap)
{
    return snap ? KVI_CONTAINER_OF((kv_snap *)(uintptr_t)snap, kvi_api_client_snap, snap) : NULL;
}

/** Returns a snapshot that is not taken yet, with one reference. If out of memory, returns NULL and
 *  sets the error detail. */
kvi_api_client_snap *kvi_api_client_snap_new(kvi_api_store *s, uint8_t keep, bool retries);
/** Asks the member to take a new snapshot, without waiting for its answer. */
void kvi_api_client_snap_reserve(kvi_api_client_snap *snap);
/** Asks the member to take a snapshot unless that was done, and waits until it is taken. */
int kvi_api_client_snap_await(kvi_api_client_snap *snap) KVI_NODISCARD;
/** Sets *out to the snapshot of a transaction. Creates that snapshot if the transaction has none.
 *  Fails with KV_ENOMEM. */
int kvi_api_client_txn_snap(kv_txn *t, kvi_api_client_snap **out) KVI_NODISCARD;
/** Implements kvi_api_layout.free_snapshot. */
void kvi_api_client_snap_free(kv_snap *snap);
/** Tells the member, through the channel, to release the snapshots that other threads have freed.
 *  Runs on the owner thread. */
void kvi_api_client_take_releases(kvi_api_client *c);

/** Decodes the next entry of an answer. out->seq is the version, or 0 if the key has no value.
 *  Fails with KV_ECORRUPT. */
int kvi_api_entry_next(kvi_field_reader *r, kvi_lsm_entry *out) KVI_NODISCARD;
/** Replaces the contents of body by the encoded key range of a page to read. Fails with
 *  KV_ENOMEM. */
int kvi_api_bounds_encode(kvi_buf *body, kvi_slice from, kvi_slice to) KVI_NODISCARD;

/* --- client_op.c ------------------------------------------------------------------------------ */

/** A call on one key, or a write of several. Its address must not change. */
typedef struct kvi_api_client_call {
    kvi_api_fetch fetch;
    kvi_api_commit commit; /* holds the encoded body of the request */
    /* The requested durability; after a write, the durability that was reached. */
    uint8_t durability;
    /* Only for a call on one key: */
    kv space;
    kvi_api_key key;
    const kvi_api_key_op *ask;
    kv_result *result;
} kvi_api_client_call;

void kvi_api_client_call_init(kvi_api_client_call *c, kvi_api_store *s, const kv_op *op);
void kvi_api_client_call_deinit(kvi_api_client_call *c);
/** Sets c up as a call on one key. ask and result are borrowed; result may be NULL. Fails with
 *  KV_ENOMEM, or with KV_EINVAL if the context belongs to another key. */
int kvi_api_client_call_set_key_op(kvi_api_client_call *c, const kv *db, const kvi_api_key_op *ask,
                                   kv_result *result) KVI_NODISCARD;
/** Prepares c to commit the writes w, which it copies. Fails with KV_ENOMEM. */
int kvi_api_client_call_set_writes(kvi_api_client_call *c, const kvi_api_writes *w) KVI_NODISCARD;
/** Runs a transaction's call on one key locally, if nothing has to be read from the member.
 *  Otherwise returns KVI_AGAIN, and the caller must run c->fetch. */
int kvi_api_client_call_try(kvi_api_client_call *c) KVI_NODISCARD;

/** Fills a prepared result, which may be NULL, with an entry of a physical key. Returns KV_OK,
 *  KV_ENOTFOUND or KV_ENOMEM. */
int kvi_api_client_fill(kv_result *result, const kv *space, kvi_slice key, const kvi_lsm_entry *e)
    KVI_NODISCARD;

/** Runs a call in its transaction, given e, the snapshot's entry for the call's key. */
int kvi_api_client_run_with_entry(kv *space, const kvi_api_key_op *ask, const kvi_lsm_entry *e,
                                  kv_result *result) KVI_NODISCARD;

/* These functions are a client's implementation of the operations in kvi_api_layout. */
int kvi_api_client_run(kv *db, const kvi_api_key_op *ask, kv_result *result) KVI_NODISCARD;
int kvi_api_client_run_many(const kv *db, kvi_api_many *many) KVI_NODISCARD;
int kvi_api_client_write(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                         uint8_t *durability) KVI_NODISCARD;

/* --- client_task.c ---------------------------------------------------------------------------- */

/** The client's part of a submitted request. */
typedef struct kvi_api_client_task {
    kvi_api_submitted *call;
    kvi_api_client_call work;
    kv_result result;                                /* the result, if the call is on a key */
    struct kvi_api_client_iter *iter;                /* the iterator, if the call asks for a page */
    void (*run_page)(struct kvi_api_client_task *t); /* fills the page, and ends the task */
    /* private */
    kvi_api_held held; /* held.link also serves for kvi_api_client.ready and .paused */
    kvi_list link;     /* in the queue of its transaction */
    bool fetches;
} kvi_api_client_task;

/** Allocates the task of a submitted call. If the cluster's mode (sharded or KV_SERIALIZABLE) is
 *  still unknown, the call waits until it is known, and is then prepared again. Fails with
 *  KV_ENOMEM. */
int kvi_api_client_task_add(kvi_api_submitted *call, enum kvi_api_client_mode mode) KVI_NODISCARD;
/** Sends the task's call to the member. In `done`, f->user is the task. */
void kvi_api_client_task_fetch(kvi_api_client_task *t, void (*done)(kvi_api_fetch *f, int err));
/** Ends the call of a task with err and this thread's error detail. */
void kvi_api_client_task_end(kvi_api_client_task *t, int err);

/* These implement kvi_api_layout. */
int kvi_api_client_submitted_init(kvi_api_submitted *call) KVI_NODISCARD;
void kvi_api_client_submitted_deinit(kvi_api_submitted *call);
void kvi_api_client_deliver(kvi_api_submitted *call);
int kvi_api_client_prepare(kvi_api_submitted *call, const kvi_api_writes *w) KVI_NODISCARD;

/* --- client_batch.c, client_iter.c, client_space.c: see layout.h ------------------------------ */

extern const struct kvi_api_batch_ops kvi_api_client_batches;
int kvi_api_client_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                kv_result *receipt) KVI_NODISCARD;

extern const kvi_api_placed_iter_ops kvi_api_client_iterators;
/** Resumes the paused page requests while undelivered results are below their limit. Resumes all if
 *  the client has stopped. */
void kvi_api_client_pages_resume(kvi_api_client *c);

int kvi_api_client_space_open(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out)
    KVI_NODISCARD;
int kvi_api_client_space_drop(kvi_api_store *s, const char *name) KVI_NODISCARD;
int kvi_api_client_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                              void *user) KVI_NODISCARD;

#endif
