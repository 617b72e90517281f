/*
 * The batches (api/batch.h) and range deletes of a cluster, each of which is one request.
 *
 * All keys of a batch have the same hash tag, and so the same replicas. A range delete is not
 * atomic, so it has a batch of its own, with two entries. Both entries have the range's prefix as
 * their key. Their values are `from` and `to`.
 */
#include "api/batch.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

/* --- range deletes ---------------------------------------------------------------------------- */

/** The keys that a range delete selects. The prefix has a hash tag. */
typedef struct tag_range {
    uint32_t space;
    kvi_slice prefix, from, to;
} tag_range;

int kvi_api_placed_check_delete_range(const kv_range *range)
{
    if (!range || kvi_ring_hash_tag(range->prefix).len == range->prefix.len)
        return kvi_error_set(
            KV_ENOTSUP, "a range delete in a cluster needs a kv_range.prefix with a whole "
                        "hash tag, such as \"{user7}\": other keys have different replicas, so "
                        "delete them one by one");
    return KV_OK;
}

static void range_request_init(kvi_request *q, const kv *db, tag_range range, const kv_op *op)
{
    kvi_api_request_init_empty(q, db, KVI_REQUEST_DELETE_RANGE, op, db->store->env.mem);
    q->space = range.space;
    q->key = range.from;
    q->scan.prefix = range.prefix;
    q->scan.until = range.to;
}

static int delete_range(const kv *db, tag_range range, const kv_op *op, kv_result *result)
{
    kvi_request q;
    int err;

    range_request_init(&q, db, range, op);
    kvi_api_request_run(db->store, &q);
    err = kvi_api_request_code(&q);
    kvi_api_placed_fill_acks(&q, result);
    kvi_request_deinit(&q);
    return err;
}

int kvi_api_placed_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                kv_result *receipt)
{
    return delete_range(db, (tag_range){db->space, range->prefix, range->from, range->to}, op,
                        receipt);
}

/* --- adding to a batch ------------------------------------------------------------------------ */

static int mixed_error(void)
{
    return kvi_error_set(KV_ENOTSUP, "a range delete in a cluster is not atomic, so it must be the "
                                     "only operation of its batch");
}

KVI_NOINLINE static int hash_tag_error(kvi_slice key, kvi_slice first_key)
{
    char one[KVI_KEY_TEXT_MAX], first[KVI_KEY_TEXT_MAX];

    return kvi_error_set(KV_EINVAL,
                         "key %s has another hash tag than the batch's first key, %s: "
                         "keys with different hash tags may be on different nodes",
                         kvi_name_text(key, one, sizeof one),
                         kvi_name_text(first_key, first, sizeof first));
}

/** Checks that `key` has the same hash tag as the batch's first entry, unless the batch is
 *  empty. */
static int check_hash_tag(const kv_batch *b, kvi_slice key)
{
    kvi_slice first = key;

    if (kvi_api_batch_count(b) > 0)
        first = kvi_slice_of(b->bytes.data, kvi_api_batch_entries(b)->key_len);
    return kvi_slice_eq(kvi_ring_hash_tag(first), kvi_ring_hash_tag(key))
               ? KV_OK
               : hash_tag_error(key, first);
}

static int add(kv_batch *b, enum kvi_kind kind, kvi_slice key, kvi_slice value, const kv_op *op)
{
    int err = b->ranges > 0 ? mixed_error() : check_hash_tag(b, key);

    if (err)
        return err;
    /* The coordinator applies the keyspace's default time to live. */
    return kvi_api_batch_add(b, kind, key, value, op ? op->ttl_ms : 0);
}

static int add_range(kv_batch *b, const kv_range *range)
{
    int err = kvi_api_batch_count(b) > 0
                  ? mixed_error()
                  : kvi_api_batch_add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->from, 0);

    if (!err &&
        (err = kvi_api_batch_add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->to, 0)) != KV_OK)
        kvi_api_batch_empty(b);
    b->ranges += err == KV_OK;
    return err;
}

kv_range kvi_api_placed_batch_range(const kv_batch *b, size_t i)
{
    const kvi_api_batch_entry *e = kvi_api_batch_entries(b) + i;
    kv_range range = KV_RANGE_INIT;

    if (b->bytes.len == 0) /* the range is a whole keyspace */
        return range;
    range.prefix = kvi_slice_of(b->bytes.data + e[0].key_at, e[0].key_len);
    range.from = kvi_slice_of(b->bytes.data + e[0].key_at + e[0].key_len, e[0].value_len);
    range.to = kvi_slice_of(b->bytes.data + e[1].key_at + e[1].key_len, e[1].value_len);
    return range;
}

/** Returns the range that a batch deletes. */
static tag_range range_of(const kv_batch *b)
{
    kv_range range = kvi_api_placed_batch_range(b, 0);

    return (tag_range){kvi_api_batch_entries(b)->space, range.prefix, range.from, range.to};
}

int kvi_api_placed_check_batch(const kv_batch *b)
{
    const kvi_api_batch_entry *e = kvi_api_batch_entries(b);
    kv_range range;
    int err = KV_OK;

    if (b->ranges == 0) {
        for (size_t i = 1; !err && i < kvi_api_batch_count(b); i++)
            err = check_hash_tag(b, kvi_slice_of(b->bytes.data + e[i].key_at, e[i].key_len));
        return err;
    }
    if (kvi_api_batch_count(b) > 2)
        return mixed_error();
    range = kvi_api_placed_batch_range(b, 0);
    return kvi_api_placed_check_delete_range(&range);
}

/* --- committing a batch ----------------------------------------------------------------------- */

/** Encodes the entries of the batch as wire operations for the coordinator. */
static int make_wire_ops(kv_batch *b, kvi_wire_items *out)
{
    const kvi_api_batch_entry *entries = kvi_api_batch_entries(b);
    int err = KV_OK;

    kvi_buf_clear(&b->ops);
    for (size_t i = 0; i < kvi_api_batch_count(b) && !err; i++) {
        const kvi_api_batch_entry *e = &entries[i];
        const uint8_t *key = b->bytes.data + e->key_at;
        kvi_wire_op op = {e->kind == KVI_KIND_DELETE ? KVI_WIRE_DELETE : KVI_WIRE_PUT,
                          e->space,
                          e->ttl_ms,
                          {key, e->key_len},
                          {key + e->key_len, e->value_len}};

        err = kvi_wire_ops_put(&b->ops, &op);
    }
    kvi_api_batch_settle(b);
    *out = (kvi_wire_items){(uint32_t)kvi_api_batch_count(b), kvi_buf_slice(&b->ops)};
    return err;
}

typedef struct batch {
    kvi_api_owner_call owner_call;
    kvi_request request;
} batch;

static void batch_done(kvi_request *q)
{
    batch *b = KVI_CONTAINER_OF(q, batch, request);

    kvi_api_owner_call_end(&b->owner_call);
}

/** Checks that all keyspaces of the batch have the same number of replicas, so that the same nodes
 *  store the whole batch. On the owner thread, which knows the ring. */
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

static int batch_prepare(kvi_api_submitted *call)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    kvi_wire_items ops;
    int err;

    kvi_api_object_call_of(call)->batch_bytes = b->bytes.len + b->entries.len;
    if (b->ranges > 0) {
        range_request_init(&call->placed.request, &call->space, range_of(b), &call->op);
        kvi_api_placed_set_begin(call, kvi_api_placed_begin);
        kvi_api_object_call_of(call)->batch_bytes += KVI_REQUEST_RANGE_BYTES;
        return KV_OK;
    }
    err = make_wire_ops(b, &ops);
    if (err)
        return err;
    batch_request_init(&call->placed.request, &call->space, ops, &call->op);
    kvi_api_placed_set_begin(call, submitted_batch_begin);
    return KV_OK;
}

static void batch_end(kvi_api_submitted *call, int err)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    kv_result *result = &kvi_api_object_call_of(call)->result;

    if (kvi_api_batch_count(b) > 0) {
        kvi_api_placed_fill_acks(&call->placed.request, result);
        kvi_api_batch_end_commit(b, call->begin, err);
    } else if (!err) {
        result->durability = kvi_api_durability(b->object.store, &call->op);
    }
}

static int commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_wire_items ops;
    batch waited;
    int err;

    if (b->ranges > 0)
        return delete_range(&b->space, range_of(b), op, result);
    err = make_wire_ops(b, &ops);
    if (err)
        return err;
    batch_request_init(&waited.request, &b->space, ops, op);
    waited.request.done = batch_done;
    kvi_api_owner_call_run(b->object.store, &waited.owner_call, batch_begin);
    err = kvi_api_request_code(&waited.request);
    kvi_api_placed_fill_acks(&waited.request, result);
    kvi_request_deinit(&waited.request);
    return err;
}

const kvi_api_batch_ops kvi_api_placed_batches = {
    .object =
        {
            .name = "batch",
            .prepare = batch_prepare,
            .end = batch_end,
            .deinit = kvi_api_batch_deinit,
        },
    .add = add,
    .add_range = add_range,
    .commit = commit,
};
