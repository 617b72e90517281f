/*
 * Submits requests that borrow an object; see the header for the contract.
 */
#include "api/calls/submit_object.h"

#include "api/check.h"
#include "api/latency.h"
#include "api/object.h"

/** Checks the op of a request, and finds its batch, iterator or transaction. */
static int find_object(const kv *db, const kv_request *q, kvi_api_object **out)
{
    const char *field = "kv_request.iter";
    kvi_api_object *o = (void *)q->iter;
    int err = KV_OK;

    if (q->call == KV_REQUEST_BATCH) {
        field = "kv_request.batch";
        o = (void *)q->batch;
        err = kvi_api_check_writable(db->store);
        if (!err)
            err = kvi_api_check_op(db, q->op, KVI_API_OP_OF_BATCH);
    } else if (q->call == KV_REQUEST_COMMIT) {
        field = "kv_op.txn";
        err = kvi_api_hashes_keys(db->store) ? kvi_api_no_txn_error()
                                             : kvi_api_check_op(db, q->op, KVI_API_OP_OF_COMMIT);
        o = !err && q->op ? (void *)q->op->txn : NULL;
    }
    if (!err)
        err = kvi_api_check_not_null(o, field);
    if (err)
        return err;
    if (o->store != db->store)
        return kvi_error_set(KV_EINVAL, "%s belongs to another store", field);
    *out = o;
    return kvi_api_object_check_idle(o);
}

/** Creates the call. It is allocated as a put without a key, so that its kvi_api_object_call is
 *  stored in place of the value. */
static int object_call_new(const kv *db, const kv_request *request, kvi_api_submitted **out)
{
    kvi_api_object_call c = {.result = KV_RESULT_INIT,
                             .limit = request->limit > 0 ? request->limit : UINT64_MAX};
    const kv_request put = {.call = KV_REQUEST_PUT, .value = {&c, sizeof c}, .op = request->op};
    kvi_api_submitted *call;
    int err = find_object(db, request, &c.object);

    if (!err)
        err = kvi_api_submitted_new(&db->store->root, &put, &call);
    if (err)
        return err;
    call->ask.call = request->call;
    /* A commit holds its transaction exclusively through `object`, not op.txn. */
    call->op.txn = NULL;
    err = c.object->ops->prepare ? c.object->ops->prepare(call) : KV_OK;
    if (err)
        kvi_api_submitted_free(call);
    else
        *out = call;
    return err;
}

static int start_borrowing(kvi_api_store *s, kvi_api_submitted *call, uint64_t *ticket)
{
    size_t more = kvi_api_has_object(call) ? kvi_api_object_call_of(call)->batch_bytes : 0;
    int err = kvi_api_runner_start(s);

    if (!err)
        err = kvi_api_objects_borrow(call);
    if (err)
        return err;
    err = kvi_api_submitted_start(s, call, call->cost + more, ticket);
    if (err) {
        kvi_api_objects_return(call);
        kvi_api_latency_end(s, KVI_API_TIME_BATCH, KVI_API_UNTIMED, err);
    }
    return err;
}

int kvi_api_submit_object(kv *db, const kv_request *request, kv_done_fn *done, void *user,
                          uint64_t *ticket)
{
    bool on_key = kvi_api_is_on_key(request->call);
    kvi_api_submitted *call = NULL;
    int err =
        on_key ? kvi_api_submitted_new(db, request, &call) : object_call_new(db, request, &call);

    if (err)
        return err;
    call->done = done;
    call->user = user;
    call->begin = on_key ? KVI_API_UNTIMED : kvi_os_mono_ns(db->store->env.clock);
    err = start_borrowing(db->store, call, ticket);
    if (err)
        kvi_api_submitted_free(call);
    return err;
}
