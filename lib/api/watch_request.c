/*
 * The references of a watch, and its submitted request; see watch.h for the contract.
 */
#include "api/check.h"
#include "api/layout.h"
#include "api/watch.h"

int kvi_api_watch_alloc(kvi_api_store *s, size_t bytes, void **out)
{
    kvi_watch_pool *pool = &s->watches.memory.kept;
    int err = kvi_watch_pool_alloc(pool, bytes, out);

    if (err == KV_ETOOBIG)
        return kvi_error_set(KV_ENOMEM,
                             "cannot open another watch: all watches together have reached their "
                             "limit of %zu bytes; raise kv_options.memory",
                             pool->limit);
    return err ? kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a watch", bytes) : KV_OK;
}

void kvi_api_watch_free(kvi_api_store *s, void *block, size_t bytes)
{
    kvi_watch_pool_free(&s->watches.memory.kept, block, bytes);
}

void kvi_api_watch_ref(kv_watch *w)
{
    atomic_fetch_add(&w->refs, 1);
}

void kvi_api_watch_unref(kv_watch *w)
{
    if (atomic_fetch_sub(&w->refs, 1) > 1)
        return;
    w->ops->free(w);
    kvi_api_watch_free(w->space.store, w, sizeof *w + w->key.len);
}

int kvi_api_watch_check_request(const kv *db, const kv_request *request)
{
    if (request->watch && request->watch->space.store != db->store)
        return kvi_error_set(KV_EINVAL, "kv_request.watch belongs to another store");
    return kvi_api_check_not_null(request->watch, "kv_request.watch");
}

int kvi_api_watch_check_unused(const kv_watch *w)
{
    if (w->closed)
        return kvi_error_set(KV_ECANCELED, "the watch is closed");
    if (w->call)
        return kvi_error_set(KV_EBUSY, "a submitted request is waiting for the same watch");
    if (w->blocking)
        return kvi_error_set(KV_EBUSY, "another thread is waiting for the same watch");
    return KV_OK;
}

/** Creates a call that kvi_api_submitted_free() can free. No memory is allocated for the result
 *  yet, because the request may wait for a long time. */
static int call_new(kv_watch *w, kvi_api_submitted **out)
{
    kvi_api_store *s = w->space.store;
    kvi_api_submitted *call = kvi_mem_zalloc(s->env.mem, 1, sizeof *call);

    if (!call)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a request", sizeof *call);
    kvi_list_init(&call->link);
    call->space = w->space;
    call->ask.call = KV_REQUEST_WATCH;
    call->watch = w;
    call->cost = sizeof *call;
    atomic_init(&call->state, KVI_API_SUBMITTED_WAITING);
    (void)s->layout->call_init(call);
    kvi_budget_charge_reclaiming(&s->budget, KVI_BUDGET_WORK, call->cost);
    *out = call;
    return KV_OK;
}

/** Makes the call the one that reads its watch's next event, and gives it a ticket (submission
 *  number). Requires calls.lock. */
static int admit(kvi_api_store *s, kvi_api_submitted *call)
{
    int err = kvi_api_watch_check_unused(call->watch);

    if (!err)
        err = kvi_api_tickets_issue(&s->calls.tickets, &call->ticket);
    if (err)
        return err;
    call->watch->call = call;
    kvi_api_watch_ref(call->watch);
    kvi_budget_lend(&s->budget, call->cost);
    return KV_OK;
}

/** Returns the error for a request whose memory could not be allocated. An application that has
 *  closed the watch waits for KV_ECANCELED, so that error takes precedence over KV_ENOMEM. */
static int refuse_without_memory(kv_watch *w)
{
    kvi_os_mutex *lock = &w->space.store->calls.lock;
    int err;

    kvi_os_mutex_lock(lock);
    err = kvi_api_watch_check_unused(w);
    kvi_os_mutex_unlock(lock);
    return err ? err : KV_ENOMEM;
}

int kvi_api_watch_submit(kv_watch *w, kv_done_fn *done, void *user, uint64_t *ticket)
{
    kvi_api_store *s = w->space.store;
    kvi_api_submitted *call;
    bool wake = false;
    int err = call_new(w, &call);

    if (err)
        return refuse_without_memory(w);
    call->done = done;
    call->user = user;
    kvi_os_mutex_lock(&s->calls.lock);
    err = admit(s, call);
    if (!err && ticket)
        *ticket = call->ticket;
    if (!err)
        wake = w->ops->begin(call);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (err)
        kvi_api_submitted_free(call);
    else if (wake)
        s->layout->wake(s);
    return err;
}

void kvi_api_watch_call_back(kvi_api_submitted *call, int err, const kv_result *result)
{
    static const kv_result nothing = KV_RESULT_INIT;
    kvi_api_store *s = call->space.store;
    kv_watch *w = call->watch;
    bool closed;

    kvi_os_mutex_lock(&s->calls.lock);
    w->call = NULL;
    closed = w->closed;
    kvi_os_mutex_unlock(&s->calls.lock);
    kvi_budget_end_lend(&s->budget, call->cost);
    if (closed)
        err = kvi_error_set(KV_ECANCELED, "canceled by kv_watch_close()");
    kvi_api_call_done(call, err, err ? &nothing : result);
    kvi_api_watch_unref(w);
}
