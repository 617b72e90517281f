/*
 * kv_compact(): flushes, then asks the engine for one compaction after another, and calls the
 * application in between.
 */
#include "api/check.h"
#include "api/order.h"
#include "api/range.h"
#include "api/wait.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct compaction {
    kvi_api_store *store;
    kv_compact_fn *progress;
    void *user;
    kv_compact_report report;
} compaction;

static int check(const kv *db, const kv_range *range, const kv_compact_report *report)
{
    int err = kvi_api_check_may_block(db);

    if (!err && report)
        err = kvi_api_check_struct("kv_compact_report", report->size, sizeof *report, report->flags,
                                   0);
    if (!err)
        err = kvi_api_check_range(db->store, range);
    if (!err && range && range->snapshot)
        err = kvi_error_set(KV_EINVAL, "kv_range.snapshot is set, but a compaction has none");
    if (!err)
        err =
            kvi_api_check_has_data(db->store, "compact", "call kv_node_compact() for each member");
    if (!err)
        err = kvi_api_check_stored_range(db->store, range, "compact");
    return err ? err : kvi_api_check_writable(db->store);
}

static int step(compaction *c, kvi_lsm_request *r)
{
    int err = kvi_api_compact_step(c->store, r);

    c->report.bytes_read = r->read;
    c->report.bytes_written = r->written;
    c->report.bytes_left = r->left;
    return err;
}

static int compact(compaction *c, kvi_lsm_bounds keys)
{
    kvi_lsm_request r = {.keys = keys, .seq = kvi_lsm_last_seq(c->store->lsm)};
    int err;

    kvi_lsm_request_hold(c->store->lsm);
    err = kvi_api_flush(c->store);
    if (!err)
        err = step(c, &r);
    kvi_lsm_request_release(c->store->lsm);
    while (!err && !r.done) {
        if (c->progress && c->progress(c->user, &c->report) != KV_OK)
            return kvi_error_set(KV_ECANCELED, "the progress callback has canceled the compaction");
        err = step(c, &r);
    }
    return err;
}

static int compact_range(compaction *c, const kv *db, const kv_range *range)
{
    /* A copy, to add the keyspace's key prefix; in a sharded cluster, handles lack it. */
    kv space = *db;
    kvi_api_bounds b;
    int err;

    kvi_api_set_prefix(&space);
    err = kvi_api_bounds_init(&b, &space, range);
    if (err)
        return err;
    if (kvi_slice_cmp(b.physical.from, b.physical.to) < 0)
        err = compact(c, b.physical);
    kvi_api_bounds_deinit(&b, &space);
    return err;
}

int kv_compact(kv *db, const kv_range *range, kv_compact_fn *progress, void *user,
               kv_compact_report *report)
{
    kv_compact_report own, *r = KVI_CURRENT_STRUCT(report, &own);
    compaction c = {.progress = progress, .user = user, .report = KV_COMPACT_REPORT_INIT};
    kv_range own_range;
    int err, cancel;

    kvi_os_cancel_point();
    range = KVI_CURRENT_STRUCT(range, &own_range);
    err = check(db, range, r);
    if (err)
        return err;
    c.store = db->store;
    kvi_api_follow(c.store, KVI_API_READS);
    kvi_api_borrow(c.store, KVI_API_LIVE_CALLS);
    /* The thread must not be canceled inside the progress callback. */
    cancel = kvi_os_cancel_defer();
    err =
        range ? compact_range(&c, db, range) : compact(&c, (kvi_lsm_bounds){{NULL, 0}, {NULL, 0}});
    kvi_os_cancel_restore(cancel);
    kvi_api_end_borrow(c.store, KVI_API_LIVE_CALLS);
    if (r) {
        *r = c.report;
        kvi_struct_copy_out(report, r);
    }
    return err;
}
