/*
 * kv_delete_range(): writes one range tombstone to the engine, in the caller's thread. A cluster
 * node passes the range to its coordinator instead.
 */
#include "api/calls/delete_range.h"

#include "api/check.h"
#include "api/latency.h"
#include "api/layout.h"
#include "api/result.h"
#include "api/txn/txn_op.h"
#include "api/wait.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

int kvi_api_check_delete_range(const kvi_api_store *s, const kv_range *range)
{
    int err = kvi_api_check_range(s, range);

    if (err)
        return err;
    if (range && range->snapshot)
        return kvi_error_set(
            KV_EINVAL, "kv_range.snapshot is set, but data cannot be deleted from a snapshot");
    if (s->placed && (!range || s->layout->hash_tag(range->prefix).len == range->prefix.len))
        return kvi_error_set(
            KV_ENOTSUP, "a range delete in a cluster needs a kv_range.prefix with a whole "
                        "hash tag, such as \"{user7}\": other keys have different replicas, so "
                        "delete them one by one");
    return KV_OK;
}

/** Writes the range tombstone, unless the range is empty. */
static int write_range(kv *db, const kvi_lsm_bounds *b, uint8_t durability)
{
    const kvi_lsm_op entry = {KVI_KIND_DELETE_RANGE, b->from, b->to, 0};
    kvi_lsm_write w = {.ops = &entry, .count = 1, .synced = durability == KV_DISK};
    int err;

    if (kvi_slice_eq(b->from, b->to))
        return KV_OK;
    err = kvi_api_write(db->store, &w);
    return !err && durability == KV_DISK ? kvi_api_sync(db->store, w.last_seq) : err;
}

static int delete_ordered(kv *db, const kv_range *range, const kv_op *op, kv_result *receipt)
{
    uint8_t durability = kvi_api_durability(db->store, op);
    kvi_api_bounds b;
    int err = kvi_api_bounds_init(&b, db, range);

    if (err)
        return err;
    kvi_api_follow_begun(db->store, KVI_API_WRITES);
    err = write_range(db, &b.physical, durability);
    kvi_api_bounds_deinit(&b, db);
    if (!err)
        receipt->durability = durability;
    return err;
}

static int delete_placed(kv *db, const kv_range *range, const kv_op *op, kv_result *receipt)
{
    const kvi_api_tag_range keys = {db->space, range->prefix, range->from, range->to};

    return db->store->layout->delete_range(db, keys, op, receipt);
}

/** Deletes the range. The arguments have been checked. */
static int run(kv *db, const kv_range *range, const kv_op *op, kv_result *receipt)
{
    kvi_api_store *s = db->store;
    uint64_t begin = kvi_api_latency_begin(s, kvi_api_own_shard(&s->counters), KVI_API_TIME_DELETE);
    int err =
        s->placed ? delete_placed(db, range, op, receipt) : delete_ordered(db, range, op, receipt);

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
        if (!err && db->store->placed)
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
    return err;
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
