/*
 * kv_range_size(): asks the engine for an estimate, in the caller's thread. A client of a
 * KV_SERIALIZABLE cluster asks its member.
 */
#include "api/check.h"
#include "api/order.h"
#include "api/range.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

static int check(const kv *db, const kv_range *range, const kv_size_estimate *estimate)
{
    int err = kvi_api_check_may_block(db);

    if (!err)
        err = kvi_api_check_not_null(estimate, "estimate");
    if (!err)
        err = kvi_api_check_struct("kv_size_estimate", estimate->size, sizeof *estimate,
                                   estimate->flags, 0);
    if (!err)
        err = kvi_api_check_range(db->store, range);
    if (!err && range && range->snapshot)
        err = kvi_error_set(KV_EINVAL,
                            "kv_range.snapshot is set, but only the current data can be estimated");
    if (!err)
        err = kvi_api_learn_mode(db->store, NULL);
    if (!err && !kvi_api_has_commit_log(db->store))
        err = kvi_api_check_has_data(db->store, "estimate a size",
                                     "ask a node, or count the keys with an iterator");
    return err ? err : kvi_api_check_stored_range(db->store, range, "estimate");
}

int kv_range_size(kv *db, const kv_range *range, kv_size_estimate *estimate)
{
    kv_size_estimate own, *e = KVI_CURRENT_STRUCT(estimate, &own);
    kv_range own_range;
    kvi_api_bounds b;
    kv space;
    int err;

    kvi_os_cancel_point();
    range = KVI_CURRENT_STRUCT(range, &own_range);
    err = check(db, range, e);
    if (err)
        return err;
    kvi_api_follow(db->store, KVI_API_READS);
    space = kvi_api_prefixed(db);
    err = kvi_api_bounds_init(&b, &space, range);
    if (err)
        return err;
    err = db->store->layout->estimate
              ? db->store->layout->estimate(db->store, &b.physical, e)
              : kvi_lsm_estimate(db->store->lsm, &b.physical, &e->keys, &e->bytes);
    kvi_api_bounds_deinit(&b, &space);
    if (!err)
        kvi_struct_copy_out(estimate, e);
    return err;
}
