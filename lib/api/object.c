/*
 * The references and loans of the application's objects; see the header for the contract.
 */
#include "api/object.h"

#include "api/layout.h"
#include "system/base/thread_id.h"

/* Counts a new object of the application. A callback may run while kv_close() checks, under a lock,
 * that the application holds no object. So inside a callback, the count is raised under the same
 * lock. */
static int count_for_host(kvi_api_store *s, enum kvi_api_borrow_kind kind)
{
    bool closing;

    if (atomic_load_explicit(&s->calls.inside, memory_order_relaxed) != kvi_thread_id()) {
        kvi_api_borrow(s, kind);
        return KV_OK;
    }
    kvi_os_mutex_lock(&s->calls.lock);
    closing = s->calls.closing;
    if (!closing)
        kvi_api_borrow(s, kind);
    kvi_os_mutex_unlock(&s->calls.lock);
    return closing ? kvi_error_set(KV_ECANCELED, "the store is being closed") : KV_OK;
}

int kvi_api_object_new(kvi_api_store *s, const kvi_api_object_ops *ops,
                       enum kvi_api_borrow_kind kind, size_t bytes, void **out)
{
    kvi_api_object *o = kvi_mem_zalloc(s->env.mem, 1, bytes);
    int err;

    if (!o)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a new %s", bytes, ops->name);
    err = count_for_host(s, kind);
    if (err) {
        kvi_mem_free(s->env.mem, o);
        return err;
    }
    o->ops = ops;
    o->store = s;
    atomic_init(&o->refs, 1);
    atomic_init(&o->users, 1);
    atomic_init(&o->borrowers, 0);
    *out = o;
    return KV_OK;
}

void kvi_api_object_ref(kvi_api_object *o)
{
    atomic_fetch_add(&o->refs, 1);
}

void kvi_api_object_unref(kvi_api_object *o)
{
    if (atomic_fetch_sub(&o->refs, 1) > 1)
        return;
    o->ops->deinit(o);
    kvi_mem_free(o->store->env.mem, o);
}

static void end_use(kvi_api_object *o)
{
    if (atomic_fetch_sub(&o->users, 1) == 1 && o->ops->abandon)
        o->ops->abandon(o);
}

void kvi_api_object_release(kvi_api_object *o, enum kvi_api_borrow_kind kind)
{
    kvi_api_store *s = o ? o->store : NULL;

    if (!s || kvi_os_forked(&s->fork))
        return;
    o->freed = true;
    end_use(o);
    kvi_api_object_unref(o);
    kvi_api_end_borrow(s, kind);
}

int kvi_api_object_busy_error(const kvi_api_object *o)
{
    return kvi_error_set(KV_EBUSY, "a submitted request is using the %s: wait for its callback",
                         o->ops->name);
}

static void begin_loan(kvi_api_object *o, uint32_t borrowers)
{
    atomic_fetch_add(&o->borrowers, borrowers);
    atomic_fetch_add(&o->users, 1);
    kvi_api_object_ref(o);
}

static void end_loan(kvi_api_object *o, uint32_t borrowers)
{
    /* Must precede the decrement, because iterators may use their transaction once it is idle. */
    end_use(o);
    atomic_fetch_sub(&o->borrowers, borrowers);
    kvi_api_object_unref(o);
}

int kvi_api_objects_borrow(kvi_api_submitted *call)
{
    kvi_api_object *txn = (void *)call->op.txn;

    if (txn) {
        if (txn->freed)
            return kvi_error_set(KV_EINVAL, "the transaction of this request was freed");
        if (txn->borrowers == KVI_API_OBJECT_EXCLUSIVE)
            return kvi_api_object_busy_error(txn);
        begin_loan(txn, 1);
    }
    if (kvi_api_has_object(call))
        begin_loan(kvi_api_object_of(call), KVI_API_OBJECT_EXCLUSIVE);
    return KV_OK;
}

void kvi_api_objects_return(kvi_api_submitted *call)
{
    if (kvi_api_has_object(call))
        end_loan(kvi_api_object_of(call), KVI_API_OBJECT_EXCLUSIVE);
    if (call->op.txn)
        end_loan((void *)call->op.txn, 1);
}

void kvi_api_snap_init(kv_snap *snap, kvi_api_store *s)
{
    snap->store = s;
    snap->view.seq = KVI_LSM_SEQ_LATEST;
    atomic_init(&snap->refs, 1);
    atomic_fetch_add(&s->snapshots, 1);
}

kv_snap *kvi_api_snap_new(kvi_api_store *s)
{
    kv_snap *snap = kvi_mem_zalloc(s->env.mem, 1, sizeof *snap);

    if (!snap) {
        kvi_error_note("cannot allocate %zu bytes for a snapshot", sizeof *snap);
        return NULL;
    }
    kvi_api_snap_init(snap, s);
    return snap;
}

void kvi_api_snap_ref(kv_snap *snap)
{
    uint32_t before = atomic_fetch_add(&snap->refs, 1);

    KVI_ASSERT(before > 0);
}

void kvi_api_snap_unref(kv_snap *snap)
{
    kvi_api_store *s = snap->store;
    uint32_t before = atomic_fetch_sub(&snap->refs, 1);

    KVI_ASSERT(before > 0);
    if (before > 1)
        return;
    s->layout->free_snapshot(snap);
    atomic_fetch_sub(&s->snapshots, 1);
}
