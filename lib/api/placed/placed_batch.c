/*
 * Batches and range deletes of a placed store; see placed.h for the contract.
 */
#include "api/object.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

typedef struct batch {
    kvi_api_owner_call owner_call;
    kvi_request request;
} batch;

static void batch_done(kvi_request *q)
{
    batch *b = KVI_CONTAINER_OF(q, batch, request);

    kvi_api_owner_call_end(&b->owner_call);
}

/** Checks that all spaces of the batch have the same number of replicas, so that the same nodes
 *  store all of it. On the owner thread, which knows the ring. */
static int check_spaces(const kvi_node *n, const kvi_request *q)
{
    char one[KVI_KEY_TEXT_MAX], other[KVI_KEY_TEXT_MAX];
    const kvi_ring *ring = kvi_node_ring(n);
    const kvi_ring_space *first = ring ? kvi_ring_space_of(ring, q->space) : NULL;
    kvi_wire_items_iter it;
    kvi_wire_op op;

    kvi_wire_items_begin(&it, q->items);
    while (first && kvi_wire_ops_next(&it, &op)) {
        const kvi_ring_space *space = kvi_ring_space_of(ring, op.space);

        if (space && space->policy.n != first->policy.n)
            return kvi_error_set(
                KV_EINVAL,
                "a batch cannot write to keyspaces with different numbers of "
                "replicas: %s has n %u, and %s has n %u",
                kvi_name_text(kvi_slice_of(first->name, strlen(first->name)), one, sizeof one),
                first->policy.n,
                kvi_name_text(kvi_slice_of(space->name, strlen(space->name)), other, sizeof other),
                space->policy.n);
    }
    return KV_OK;
}

static void batch_begin(kvi_post *post, kvi_node *n)
{
    batch *b =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), batch, owner_call);
    kvi_request *q = &b->request;
    int err = check_spaces(n, q);

    if (!err) {
        kvi_node_begin(n, q);
        return;
    }
    q->err = err;
    memcpy(q->detail, kvi_error_detail(), strlen(kvi_error_detail()) + 1);
    kvi_api_owner_call_end(&b->owner_call);
}

static void batch_request_init(kvi_request *q, const kv *db, kvi_wire_items ops, const kv_op *op)
{
    kvi_wire_op first;

    kvi_api_request_init_empty(q, db, KVI_REQUEST_BATCH, op, db->store->env.mem);
    q->items = ops;
    first = kvi_request_first_op(q);
    q->space = first.space;
    q->key = first.key; /* all keys have the same replicas as the first */
}

static void submitted_batch_begin(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin);
    int err = check_spaces(n, &call->placed.request);

    if (err || call->placed.request.items.count == 0)
        kvi_api_placed_end(call, err);
    else
        kvi_api_placed_begin(post, n);
}

void kvi_api_placed_batch_prepare(kvi_api_submitted *call, kvi_wire_items ops)
{
    batch_request_init(&call->placed.request, &call->space, ops, &call->op);
    kvi_api_placed_set_begin(call, submitted_batch_begin);
}

int kvi_api_placed_batch(const kv *db, kvi_wire_items ops, const kv_op *op, kv_result *result)
{
    batch b;
    int err;

    batch_request_init(&b.request, db, ops, op);
    b.request.done = batch_done;
    kvi_api_owner_call_run(db->store, &b.owner_call, batch_begin);
    err = kvi_api_request_code(&b.request);
    kvi_api_placed_fill_acks(&b.request, result);
    kvi_api_request_deinit(&b.request);
    return err;
}

/* --- range deletes ---------------------------------------------------------------------------- */

static void range_request_init(kvi_request *q, const kv *db, kvi_api_tag_range range,
                               const kv_op *op)
{
    kvi_api_request_init_empty(q, db, KVI_REQUEST_DELETE_RANGE, op, db->store->env.mem);
    q->space = range.space;
    q->key = range.from;
    q->scan.prefix = range.prefix;
    q->scan.until = range.to;
}

void kvi_api_placed_delete_range_prepare(kvi_api_submitted *call, kvi_api_tag_range range)
{
    range_request_init(&call->placed.request, &call->space, range, &call->op);
    kvi_api_placed_set_begin(call, kvi_api_placed_begin);
    kvi_api_object_call_of(call)->batch_bytes += KVI_REQUEST_RANGE_BYTES;
}

int kvi_api_placed_delete_range(const kv *db, kvi_api_tag_range range, const kv_op *op,
                                kv_result *result)
{
    kvi_request q;
    int err;

    range_request_init(&q, db, range, op);
    kvi_api_request_run(db->store, &q);
    err = kvi_api_request_code(&q);
    kvi_api_placed_fill_acks(&q, result);
    kvi_api_request_deinit(&q);
    return err;
}
