/*
 * The layout of a client (KV_CLIENT). It passes each call on data to the placed layout or, in a
 * KV_SERIALIZABLE cluster, to its channel (cluster/channel/channel.h). There a member reads and
 * commits for it (serial/serve.h). The standalone code for transactions, keyspaces, dumps and
 * watches runs here, above those calls.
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
 * 1. The *mode* is unknown until the first ring document, or the options, tell it. It never changes
 *    afterwards. Meanwhile, blocking calls wait for it, and the owner thread *holds* the others in
 *    their order. Batches, iterators and watches of that time work in either mode.
 * 2. Handles have no prefix, as in a placed store. kvi_api_prefixed() adds that of the copy.
 * 3. A snapshot is taken by the first call that reads it, which saves a round trip. If none is due
 *    yet, a call of its own *reserves* its place in the order.
 * 4. A *fetch* runs on the owner thread. It may fill the objects of a blocking call, whose thread
 *    waits meanwhile.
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
    /* Handles that other threads have given up; under calls.lock. They wake nobody. */
    kvi_list releases;
    atomic_bool any_releases;
    /* Only the owner thread uses the rest. */
    bool knows_ring, stopped;
    bool mismatch; /* the options name a policy that the cluster does not have */
    kvi_list held; /* kvi_api_held.link */
    uint64_t held_ns;
    int64_t offset_ms; /* of the log's time, as the engine has it */
    kvi_list ready;    /* the tasks whose turn in their transaction has come */
    kvi_list paused;   /* the pages that wait until results have space */
    bool starts_tasks;
    struct kvi_api_client_watches *watches;
} kvi_api_client;

static inline kvi_api_client *kvi_api_client_of(const kvi_api_store *s)
{
    return s->client_state.impl;
}

/* --- client_held.c ---------------------------------------------------------------------------- */

/** Work that waits for the first ring document. */
typedef struct kvi_api_held {
    kvi_list link;
    uint64_t end_ns;
    /* err: the time is over, or the store closes. The detail is set. */
    void (*go)(struct kvi_api_held *self, int err);
} kvi_api_held;

/** Calls held->go when the ring is known, which may be at once. On the owner thread. */
void kvi_api_client_hold(kvi_api_client *c, kvi_api_held *held, uint64_t timeout_ns);
/** Returns what is left of the timeout of work that was held, at least a millisecond. */
uint64_t kvi_api_held_time_left(const kvi_api_client *c, const kvi_api_held *held);
/** Lets the work go whose time is over, or all if it need not wait. On the owner thread. */
void kvi_api_client_release_held(kvi_api_client *c);
/** Implements kvi_api_layout.await_mode. */
int kvi_api_client_await_mode(kvi_api_store *s, const kv_op *op) KVI_NODISCARD;
/** Waits for the mode, and checks op, which may be NULL, again if that has changed its rules. */
int kvi_api_client_learn(const kv *db, const kv_op *op) KVI_NODISCARD;

/* --- client_fetch.c --------------------------------------------------------------------------- */

typedef struct kvi_api_client_snap kvi_api_client_snap;

/** One call to the member. It stays in place until it is done, and may then begin again. */
typedef struct kvi_api_fetch {
    kvi_channel_call call;
    kvi_api_store *store;
    kvi_api_client_snap *snap; /* NULL, or the snapshot that it reads; borrowed */
    bool awaits;               /* it sends nothing, and only waits until `snap` is taken */
    /* Takes an answer, and returns the code of the fetch. May be NULL. */
    int (*take)(struct kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a);
    void *target;                                   /* for `take` */
    void (*done)(struct kvi_api_fetch *f, int err); /* the detail is set */
    void *user;                                     /* for `done` */
    bool takes;                                     /* out: its call was to take `snap` */
    /* private */
    kvi_api_held held; /* its link is also among the waiters of a snapshot */
    bool in_channel;
} kvi_api_fetch;

/** what: KVI_WIRE_CHANNEL_…. op, which may be NULL, has the timeout. */
void kvi_api_fetch_init(kvi_api_fetch *f, kvi_api_store *s, uint8_t what, const kv_op *op);
/** These two run on the owner thread. `done` may run inside them. */
void kvi_api_fetch_begin(kvi_api_fetch *f);
void kvi_api_fetch_cancel(kvi_api_fetch *f);
/** Runs a fetch for a blocking call, and returns its code. */
int kvi_api_fetch_run(kvi_api_fetch *f) KVI_NODISCARD;

enum kvi_api_snap_state {
    KVI_API_SNAP_NEW,
    KVI_API_SNAP_ASKED,
    KVI_API_SNAP_TAKEN,
    KVI_API_SNAP_FAILED
};

/** Only the owner thread changes it. Any thread may read one that is taken. */
struct kvi_api_client_snap {
    kv_snap snap;
    _Atomic(enum kvi_api_snap_state) state;
    uint8_t keep;  /* KVI_WIRE_KEEP_… */
    bool retries;  /* after a failure that was reported, the next read takes it anew */
    kvi_buf asked; /* empty, or the bounds of a page that comes with its reservation */
    kvi_buf page;  /* the entries of that page */
    bool has_page, more;
    /* private */
    uint64_t channel, handle;
    kvi_channel_release *release; /* NULL: the member keeps nothing */
    kvi_list waiters;
    kvi_post post;
    kvi_api_fetch reservation;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
};

/* The entries that come with a reservation. Most scans are shorter. */
#define KVI_API_FIRST_PAGE_ENTRIES 32u

static inline kvi_api_client_snap *kvi_api_client_snap_of(const kv_snap *snap)
{
    return snap ? KVI_CONTAINER_OF((kv_snap *)(uintptr_t)snap, kvi_api_client_snap, snap) : NULL;
}

/** Returns a snapshot that is not taken yet, with one reference. NULL: KV_ENOMEM, whose detail is
 *  set. */
kvi_api_client_snap *kvi_api_client_snap_new(kvi_api_store *s, uint8_t keep, bool retries);
/** Reserves a new snapshot without waiting. */
void kvi_api_client_snap_reserve(kvi_api_client_snap *snap);
/** Reserves a snapshot if it is new, and waits until it is taken. */
int kvi_api_client_snap_await(kvi_api_client_snap *snap) KVI_NODISCARD;
/** Gives *out the snapshot of a transaction, which gets a new one if it has none. KV_ENOMEM. */
int kvi_api_client_txn_snap(kv_txn *t, kvi_api_client_snap **out) KVI_NODISCARD;
/** Implements kvi_api_layout.free_snapshot. */
void kvi_api_client_snap_free(kv_snap *snap);
/** Passes the handles that other threads have given up to the channel. On the owner thread. */
void kvi_api_client_take_releases(kvi_api_client *c);

/** Reads the next entry of an answer; its seq is the version, or 0 without a value. KV_ECORRUPT. */
int kvi_api_entry_next(kvi_field_reader *r, kvi_lsm_entry *out) KVI_NODISCARD;
/** Replaces the contents of body by the bounds of a page. KV_ENOMEM. */
int kvi_api_bounds_encode(kvi_buf *body, kvi_slice from, kvi_slice to) KVI_NODISCARD;

/* --- client_op.c ------------------------------------------------------------------------------ */

/** A call on one key, or a write of several. Its address must not change. */
typedef struct kvi_api_client_call {
    kvi_api_fetch fetch;
    kvi_api_commit commit; /* has the body */
    uint8_t durability;    /* that the caller has asked for; after a write, that which it has */
    /* Of a call on one key: */
    kv space;
    kvi_api_key key;
    const kvi_api_key_op *ask;
    kv_result *result;
} kvi_api_client_call;

void kvi_api_client_call_init(kvi_api_client_call *c, kvi_api_store *s, const kv_op *op);
void kvi_api_client_call_deinit(kvi_api_client_call *c);
/** Makes it a call on one key. ask and result, which may be NULL, are borrowed. KV_ENOMEM;
 *  KV_EINVAL: the context is not one of this key. */
int kvi_api_client_call_set_key_op(kvi_api_client_call *c, const kv *db, const kvi_api_key_op *ask,
                                   kv_result *result) KVI_NODISCARD;
/** Makes it a commit of the writes, which are copied. KV_ENOMEM. */
int kvi_api_client_call_set_writes(kvi_api_client_call *c, const kvi_api_writes *w) KVI_NODISCARD;
/** Runs a call on a key in its transaction, if that needs no read of the member. Otherwise returns
 *  KVI_AGAIN, and the fetch has to run. */
int kvi_api_client_call_try(kvi_api_client_call *c) KVI_NODISCARD;

/** Fills a prepared result, which may be NULL, with an entry of a physical key. Returns KV_OK,
 *  KV_ENOTFOUND or KV_ENOMEM. */
int kvi_api_client_fill(kv_result *result, const kv *space, kvi_slice key, const kvi_lsm_entry *e)
    KVI_NODISCARD;

/** Runs a call in its transaction, with the entry that the snapshot has for its key. */
int kvi_api_client_run_with_entry(kv *space, const kvi_api_key_op *ask, const kvi_lsm_entry *e,
                                  kv_result *result) KVI_NODISCARD;

/* These implement kvi_api_layout. */
int kvi_api_client_run(kv *db, const kvi_api_key_op *ask, kv_result *result) KVI_NODISCARD;
int kvi_api_client_run_many(const kv *db, kvi_api_many *many) KVI_NODISCARD;
int kvi_api_client_write(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                         uint8_t *durability) KVI_NODISCARD;

/* --- client_task.c ---------------------------------------------------------------------------- */

/** The client's part of a submitted request. */
typedef struct kvi_api_client_task {
    kvi_api_submitted *call;
    kvi_api_client_call work;
    kv_result result;                                /* of a call on a key */
    struct kvi_api_client_iter *iter;                /* of a page */
    void (*run_page)(struct kvi_api_client_task *t); /* fills that page, and ends the task */
    /* private */
    kvi_api_held held; /* its link is also on kvi_api_client.ready or .paused */
    kvi_list link;     /* in the queue of its transaction */
    bool fetches;
} kvi_api_client_task;

/** Gives a submitted call its task. If the mode was unknown to the caller, the call is held, and is
 *  prepared again afterwards. KV_ENOMEM. */
int kvi_api_client_task_add(kvi_api_submitted *call, enum kvi_api_client_mode mode) KVI_NODISCARD;
/** Begins the fetch of a task. It calls `done` with that task as its `user`. */
void kvi_api_client_task_fetch(kvi_api_client_task *t, void (*done)(kvi_api_fetch *f, int err));
/** Ends the call of a task with err and this thread's detail. */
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
/** Runs the paused pages while results have space, or all if the client has stopped. */
void kvi_api_client_pages_resume(kvi_api_client *c);

int kvi_api_client_space_open(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out)
    KVI_NODISCARD;
int kvi_api_client_space_drop(kvi_api_store *s, const char *name) KVI_NODISCARD;
int kvi_api_client_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                              void *user) KVI_NODISCARD;

#endif
