/*
 * kv_submit() and kv_cancel(). They pass requests to the runner or the node (submitted.h).
 */
#include "api/calls/submit_object.h"
#include "api/check.h"
#include "api/latency.h"
#include "api/layout.h"
#include "api/submitted.h"
#include "api/watch.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/* --- submitting --------------------------------------------------------------------------- */

/* check_request() returns this if the request has a batch, an iterator, a transaction or a
 * watch. */
#define NAMES_OBJECT 1

/** Returns the name of a field that is set although the request's kind of call does not use it, or
 *  NULL. */
static const char *stray_field(const kv_request *q)
{
    bool pages = kvi_api_is_page(q->call);

    if (q->watch && q->call != KV_REQUEST_WATCH)
        return "watch";
    if (q->batch && q->call != KV_REQUEST_BATCH)
        return "batch";
    if (!pages && (q->iter || q->limit > 0))
        return q->iter ? "iter" : "limit";
    if (q->op && (pages || q->call == KV_REQUEST_WATCH))
        return "op";
    return q->key.len > 0 ? "key" : q->value.len > 0 ? "value" : q->delta != 0 ? "delta" : NULL;
}

/** Checks a request that is not a single-key call, or that sets `batch`, `iter`, `watch` or
 *  `limit`. */
KVI_NOINLINE static int check_other(const kv_request *request)
{
    const char *field = stray_field(request);

    if (request->call < KV_REQUEST_GET || request->call > KV_REQUEST_TOUCH)
        return kvi_error_set(KV_EINVAL, "kv_request.call is %u, which is not defined",
                             request->call);
    return field ? kvi_error_set(KV_EINVAL, "kv_request.%s has no meaning for this call", field)
                 : NAMES_OBJECT;
}

static int check_request(const kv *db, const kv_request *request)
{
    kvi_api_key_op ask;
    int err = kvi_api_check_not_null(request, "request");

    if (!err)
        err = kvi_api_check_struct("kv_request", request->size, sizeof *request, request->flags, 0);
    if (err)
        return err;
    if (!kvi_api_is_on_key(request->call) ||
        (request->limit | (uintptr_t)request->watch | (uintptr_t)request->batch |
         (uintptr_t)request->iter) != 0)
        return check_other(request);
    if (request->call == KV_REQUEST_ADD ? request->value.len > 0 : request->delta != 0)
        return kvi_error_set(KV_EINVAL, "kv_request.%s has no meaning for this call",
                             request->call == KV_REQUEST_ADD ? "value" : "delta");
    ask = (kvi_api_key_op){request->call, request->key, request->value, request->op};
    err = kvi_api_check_key_op(db, &ask, 0);
    if (err || !request->op)
        return err;
    if (request->op->txn)
        return NAMES_OBJECT;
    return db->store->traits.node_runs_calls ? KV_OK : kvi_api_ordered_check_context(db, &ask);
}

/* Converts an older program's request and its op to the current layout, like KVI_CURRENT_STRUCT().
 * Invalid structs stay unconverted, and check_request() refuses them. */
static const kv_request *current_request(const kv_request *given, kv_request *own, kv_op *own_op)
{
    const kv_request *request = KVI_CURRENT_STRUCT(given, own);
    const kv_op *op = request && request->size == sizeof *request ? request->op : NULL;

    if (KVI_LIKELY(!op || op->size == sizeof *op))
        return request;
    *own = *request;
    own->op = KVI_CURRENT_STRUCT(op, own_op);
    return own;
}

/* Returns a copy of a KV_REQUEST_ADD whose `value` points to its delta, as in a kvi_api_key_op. */
static const kv_request *with_delta_as_value(const kv_request *request, kv_request *own)
{
    if (request != own)
        *own = *request;
    own->value = kvi_slice_of(&own->delta, sizeof own->delta);
    return own;
}

static int count_refusal(kvi_api_store *s, const kv_request *request, int err)
{
    kvi_api_latency_end(s, kvi_api_latency_kind_of(request->call), KVI_API_UNTIMED, err);
    return err;
}

KVI_NOINLINE static int submit_other(kv *db, const kv_request *request, kv_done_fn *done,
                                     void *user, uint64_t *ticket)
{
    bool watches = request->call == KV_REQUEST_WATCH;
    int err = watches ? kvi_api_watch_check_request(db, request) : KV_OK;
    kv_request own;

    if (!err)
        err = kvi_api_check_not_null((const void *)(uintptr_t)done, "done");
    if (!err && watches)
        err = kvi_api_runner_start(db->store);
    if (err)
        return err;
    if (request->call == KV_REQUEST_ADD)
        request = with_delta_as_value(request, &own);
    return watches ? kvi_api_watch_submit(request->watch, done, user, ticket)
                   : kvi_api_submit_object(db, request, done, user, ticket);
}

int kv_submit(kv *db, const kv_request *request, kv_done_fn *done, void *user, uint64_t *ticket)
{
    kvi_api_submitted *call;
    kvi_api_store *s;
    kv_request own;
    kv_op own_op;
    int err = kvi_api_check_handle(db);

    kvi_os_cancel_point();
    request = current_request(request, &own, &own_op);
    if (!err)
        err = check_request(db, request);
    if (!err)
        err = kvi_api_check_not_null((const void *)(uintptr_t)done, "done");
    if (err)
        return err == NAMES_OBJECT ? submit_other(db, request, done, user, ticket) : err;
    s = db->store;
    if (request->call == KV_REQUEST_ADD)
        request = with_delta_as_value(request, &own);
    if (KVI_UNLIKELY(atomic_load_explicit(&s->calls.refusing, memory_order_relaxed)))
        err = kvi_api_submitted_check(s, request);
    if (err)
        return count_refusal(s, request, err);
    err = kvi_api_runner_start(s);
    if (!err)
        err = kvi_api_submitted_new(db, request, &call);
    if (err)
        return err;
    call->done = done;
    call->user = user;
    call->begin = s->sampled ? kvi_api_latency_begin(s, kvi_api_own_shard(&s->counters),
                                                     kvi_api_latency_kind_of(request->call))
                             : kvi_os_mono_ns(s->env.clock);
    err = kvi_api_submitted_start(s, call, call->cost, ticket);
    if (!err)
        return KV_OK;
    kvi_api_submitted_free(call);
    return count_refusal(s, request, err);
}

/* --- canceling ---------------------------------------------------------------------------- */

/** Returns the call with this ticket if it can be canceled, or NULL. A request that the runner has
 *  started is about to end, and cannot be canceled. Requires calls.lock. */
static kvi_api_submitted *find_cancelable(const kvi_api_store *s, uint64_t ticket)
{
    uint64_t *found = kvi_api_tickets_find(&s->calls.tickets, ticket);
    kvi_api_submitted *call = found ? KVI_CONTAINER_OF(found, kvi_api_submitted, ticket) : NULL;

    return call && call->state == KVI_API_SUBMITTED_WAITING ? call : NULL;
}

int kv_cancel(kv *db, uint64_t ticket)
{
    bool begun;
    kvi_api_submitted *call;
    kvi_api_store *s;
    int err = kvi_api_check_handle(db);

    if (err)
        return err;
    s = db->store;
    kvi_os_mutex_lock(&s->calls.lock);
    call = find_cancelable(s, ticket);
    begun = call && s->layout->cancel_begin(call);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (!call)
        return kvi_error_set(KV_ENOTFOUND, "no request with ticket %llu is in progress",
                             (unsigned long long)ticket);
    if (begun)
        s->layout->cancel(call);
    return KV_OK;
}
