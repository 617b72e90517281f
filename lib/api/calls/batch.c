/*
 * The public calls on a batch (api/batch.h). They check their arguments, and call the operations of
 * the store's layout.
 */
#include "api/batch.h"

#include "api/check.h"
#include "api/latency.h"
#include "api/layout.h"
#include "api/range.h"
#include "api/result.h"
#include "api/space_use.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

static const kvi_api_batch_ops *ops_of(const kv_batch *b)
{
    return b->object.store->layout->batch;
}

static int check_batch(const kv_batch *b)
{
    int err = kvi_api_check_not_null(b, "batch");

    if (!err)
        err = kvi_api_check_store(b->object.store);
    return err ? err : kvi_api_object_check_idle(&b->object);
}

int kv_batch_use(kv_batch *batch, kv *space)
{
    int err = check_batch(batch);

    if (!err)
        err = kvi_api_check_not_null(space, "space");
    if (err)
        return err;
    if (space->store != batch->object.store)
        return kvi_error_set(KV_EINVAL, "space belongs to another store than the batch");
    return kvi_api_batch_select(batch, space);
}

int kv_batch_put(kv_batch *batch, const void *key, size_t key_len, const void *value,
                 size_t value_len, const kv_op *op)
{
    kvi_slice user_key = kvi_slice_of(key, key_len), v = kvi_slice_of(value, value_len);
    int err = check_batch(batch);
    kv_op own;

    op = KVI_CURRENT_STRUCT(op, &own);
    if (!err)
        err = kvi_api_check_key(user_key);
    if (!err)
        err = kvi_api_check_value(batch->object.store, v);
    if (!err)
        err = kvi_api_check_op(&batch->space, op, KVI_API_OP_TTL);
    if (!err)
        err = ops_of(batch)->add(batch, KVI_KIND_PUT, user_key, v, op);
    if (!err)
        batch->puts++;
    return err;
}

int kv_batch_delete(kv_batch *batch, const void *key, size_t key_len)
{
    kvi_slice user_key = kvi_slice_of(key, key_len);
    int err = check_batch(batch);

    if (!err)
        err = kvi_api_check_key(user_key);
    if (!err)
        err = ops_of(batch)->add(batch, KVI_KIND_DELETE, user_key, kvi_slice_of(NULL, 0), NULL);
    if (!err)
        batch->deletes++;
    return err;
}

int kv_batch_delete_range(kv_batch *batch, const kv_range *range)
{
    int err = check_batch(batch);
    kv_range own;

    range = KVI_CURRENT_STRUCT(range, &own);
    if (!err)
        err = kvi_api_check_delete_range(batch->object.store, range);
    if (!err)
        err = ops_of(batch)->add_range(batch, range);
    if (!err)
        batch->deletes++;
    return err;
}

/** Commits a batch with at least one entry. result has been cleared. */
static int commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_api_store *s = b->object.store;
    uint64_t begin = kvi_api_latency_begin(s, kvi_api_own_shard(&s->counters), KVI_API_TIME_BATCH);
    int err = ops_of(b)->commit(b, op, result);

    kvi_api_batch_end_commit(b, begin, err);
    return kvi_api_result_end(result, err);
}

static int commit_current(kv_batch *batch, const kv_op *op, kv_result *result)
{
    int err = kvi_api_result_check(result);

    if (err)
        return err;
    err = check_batch(batch);
    if (!err)
        err = kvi_api_check_not_in_callback(batch->object.store);
    if (!err)
        err = kvi_api_check_writable(batch->object.store);
    if (!err)
        err = kvi_api_check_op(&batch->space, op, KVI_API_OP_OF_BATCH);
    kvi_api_result_clear(result);
    if (err)
        return kvi_api_result_end(result, err);
    if (kvi_api_batch_count(batch) > 0)
        return commit(batch, op, result);
    if (result)
        result->durability = kvi_api_durability(batch->object.store, op);
    return KV_OK;
}

int kv_batch_commit(kv_batch *batch, const kv_op *op, kv_result *result)
{
    kv_result own_result, *r = kvi_api_result_current(result, &own_result);
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    err = commit_current(batch, KVI_CURRENT_STRUCT(op, &own_op), r);
    kvi_struct_copy_out(result, r);
    return err;
}

int kv_batch_new(kv *db, kv_batch **out)
{
    const kvi_mem *mem;
    kv_batch *b;
    void *block;
    int err = kvi_api_check_handle(db);

    if (!err)
        err = kvi_api_check_not_null(out, "out");
    if (!err)
        err = kvi_api_object_new(db->store, &db->store->layout->batch->object, KVI_API_LIVE_BATCHES,
                                 sizeof *b, &block);
    if (err)
        return err;
    mem = db->store->env.mem;
    *out = b = block;
    b->space = *db;
    kvi_buf_init(&b->bytes, mem);
    kvi_buf_init(&b->entries, mem);
    kvi_buf_init(&b->ops, mem);
    kvi_buf_init(&b->uses, mem);
    kvi_api_space_use_ref(db->use);
    return KV_OK;
}

void kv_batch_free(kv_batch *batch)
{
    kvi_api_object_release((void *)batch, KVI_API_LIVE_BATCHES);
}
