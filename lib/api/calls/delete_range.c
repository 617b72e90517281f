/*
 * kv_delete_range(): checks its arguments, and passes the range to the transaction or to the
 * store's layout.
 */
#include "api/check.h"
#include "api/latency.h"
#include "api/layout.h"
#include "api/range.h"
#include "api/result.h"
#include "api/txn/txn_op.h"
#include "system/os/cancel.h"

/** Deletes the range. The arguments have been checked. */
static int run(kv *db, const kv_range *range, const kv_op *op, kv_result *receipt)
{
    kvi_api_store *s = db->store;
    uint64_t begin = kvi_api_latency_begin(s, kvi_api_own_shard(&s->counters), KVI_API_TIME_DELETE);
    int err = s->layout->delete_range(db, range, op, receipt);

    kvi_api_latency_end(s, KVI_API_TIME_DELETE, begin, err);
    if (err)
        return err;
    kvi_api_count(&s->counters, KVI_API_DELETES, 1);
    if (range)
        kvi_api_count(&s->counters, KVI_API_USER_BYTES,
                      (uint64_t)range->from.len + range->to.len + range->prefix.len);
    return KV_OK;
}

static int delete_current(kv *db, const kv_range *range, const kv_op *op, kv_result *result)
{
    kv_result receipt = KV_RESULT_INIT;
    int err = kvi_api_result_check(result);

    if (err)
        return err;
    err = kvi_api_check_handle(db);
    if (!err)
        err = kvi_api_check_delete_range(db->store, range);
    if (!err)
        err = kvi_api_check_op(db, op, KVI_API_OP_OF_DELETE & ~(unsigned)KVI_API_OP_CONDITION);
    if (!err && op && op->txn) {
        err = kvi_api_txn_delete_range(op->txn, db, range);
    } else if (!err) {
        err = kvi_api_check_not_in_callback(db->store);
        if (!err && db->store->traits.in_cluster)
            err = kvi_api_check_writable(db->store);
        if (!err)
            err = run(db, range, op, &receipt);
    }
    kvi_api_result_clear(result); /* cleared only now, because the range may point into it */
    if (result) {
        result->durability = receipt.durability;
        result->acks = receipt.acks;
        result->primaries = receipt.primaries;
        result->fallbacks = receipt.fallbacks;
    }
    return kvi_api_result_end(result, err);
}

int kv_delete_range(kv *db, const kv_range *range, const kv_op *op, kv_result *result)
{
    kv_result own_result, *r = kvi_api_result_current(result, &own_result);
    kv_range own_range;
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    err = delete_current(db, KVI_CURRENT_STRUCT(range, &own_range), KVI_CURRENT_STRUCT(op, &own_op),
                         r);
    kvi_struct_copy_out(result, r);
    return err;
}
