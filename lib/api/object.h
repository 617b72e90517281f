/*
 * The application's objects that submitted requests can use: batches, iterators and transactions.
 *
 * 1. A request borrows its object from kv_submit() until its callback begins. Meanwhile only the
 *    runner or the node uses the object, and the application's calls with it fail.
 * 2. A batch, an iterator and a transaction that is being committed belong to one request at a
 *    time. All other requests in a transaction, including those of its iterators, may borrow the
 *    transaction at the same time, because they run one after the other.
 * 3. The application and each request hold a reference, so the application may free an object at
 *    any time. kv_close() fails while the application holds its reference, but not because of a
 *    request's reference.
 * 4. The application and the requests are the object's users. A transaction ends with its last
 *    user, even if its iterators still have references. It gets no new user once the application
 *    has freed it.
 *
 * Any thread.
 */
#ifndef KVI_API_OBJECT_H
#define KVI_API_OBJECT_H

#include "api/submitted.h"

typedef struct kvi_api_object kvi_api_object;

typedef struct kvi_api_object_ops {
    const char *name;
    /* Finishes the set-up of a call before the call is admitted. If the node runs the call, this
     * function sets placed.begin.run. May be NULL. */
    int (*prepare)(kvi_api_submitted *call);
    /* In a standalone store: runs the call without its final sync, like kvi_api_ordered_write(). */
    int (*run)(kvi_api_submitted *call, kvi_api_deferred_write *later);
    /* In a standalone store: prefetches blocks for a call that will run soon, like
     * kvi_lsm_iter_prefetch(). May be NULL. */
    bool (*prefetch)(kvi_api_submitted *call);
    /* Standalone store only: adds to filter f the keys that committing this object writes. NULL for
     * an iterator. */
    void (*list_writes)(const kvi_api_object *o, kvi_api_write_filter *f);
    /* Runs before the callback of a call that has ended with err. */
    void (*end)(kvi_api_submitted *call, int err);
    /* Runs when the application has freed the object and no request has it. May be NULL. */
    void (*abandon)(kvi_api_object *o);
    void (*deinit)(kvi_api_object *o);
} kvi_api_object_ops;

/** The first member of kv_batch, kv_iter and kv_txn. */
struct kvi_api_object {
    const kvi_api_object_ops *ops;
    kvi_api_store *store;
    _Atomic uint32_t refs;
    _Atomic uint32_t users;
    _Atomic uint32_t borrowers; /* number of requests, or KVI_API_OBJECT_EXCLUSIVE */
    /* The application has freed the object; only the application's calls use this field. */
    bool freed;
};

#define KVI_API_OBJECT_EXCLUSIVE UINT32_MAX

/** The arguments and the result of a request for a batch, a commit or a page. A submitted call
 *  stores this struct where other calls store their key and value. */
typedef struct kvi_api_object_call {
    kvi_api_object *object;
    kv_result result;
    size_t batch_bytes; /* these bytes count against the limit of the requests in flight */
    /* The remaining fields are for pages (page.h). */
    uint64_t limit;
    bool skipped;  /* the iterator has moved past an entry that was not added to the page */
    bool canceled; /* used only in a cluster node */
    struct kvi_api_placed_iter *placed;
} kvi_api_object_call;

static inline bool kvi_api_has_object(const kvi_api_submitted *call)
{
    return call->ask.call >= KV_REQUEST_BATCH && call->ask.call <= KV_REQUEST_PREV;
}

static inline kvi_api_object_call *kvi_api_object_call_of(kvi_api_submitted *call)
{
    return (kvi_api_object_call *)(void *)(call + 1);
}

/** Returns the batch, iterator or transaction on which a call operates, or NULL. */
static inline kvi_api_object *kvi_api_object_of(kvi_api_submitted *call)
{
    return kvi_api_has_object(call) ? kvi_api_object_call_of(call)->object : (void *)call->op.txn;
}

/** Allocates a zeroed struct that begins with a kvi_api_object. The object starts with one
 *  reference, the application's. Fails with KV_ENOMEM. KV_ECANCELED: the caller is a callback, and
 *  the store is being closed. */
int kvi_api_object_new(kvi_api_store *s, const kvi_api_object_ops *ops,
                       enum kvi_api_borrow_kind kind, size_t bytes, void **out) KVI_NODISCARD;
/** Drops the application's reference. o may be NULL. */
void kvi_api_object_release(kvi_api_object *o, enum kvi_api_borrow_kind kind);

void kvi_api_object_ref(kvi_api_object *o);
void kvi_api_object_unref(kvi_api_object *o);

int kvi_api_object_busy_error(const kvi_api_object *o) KVI_NODISCARD;

/** Checks that no request has borrowed the object. KV_EBUSY: one has. */
KVI_NODISCARD static inline int kvi_api_object_check_idle(const kvi_api_object *o)
{
    return KVI_LIKELY(o->borrowers == 0) ? KV_OK : kvi_api_object_busy_error(o);
}

/** Lends a call its batch, iterator or committed transaction, which must be idle. Also shares
 *  op.txn with the call. KV_EBUSY: op.txn is being committed. KV_EINVAL: op.txn was freed. */
int kvi_api_objects_borrow(kvi_api_submitted *call) KVI_NODISCARD;
/** Gives back the batch, iterator or transaction that a call has borrowed. This may free those
 *  objects. */
void kvi_api_objects_return(kvi_api_submitted *call);

#endif
