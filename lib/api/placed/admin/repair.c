/*
 * kv_repair(): makes the node compare its replicas with those of other nodes now (anti-entropy,
 * antientropy/exchange.h), and waits for the result.
 */
#include <stdio.h>

#include "api/check.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct repairing {
    kvi_api_owner_call owner_call;
    kvi_repair repair;
} repairing;

static void end(repairing *x, int err)
{
    x->repair.err = kvi_node_outcome(x->owner_call.store->node, err);
    if (err)
        (void)snprintf(x->repair.detail, sizeof x->repair.detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&x->owner_call);
}

static void done(kvi_repair *repair)
{
    end(KVI_CONTAINER_OF(repair, repairing, repair),
        repair->err ? kvi_error_set(repair->err, "%s", repair->detail) : KV_OK);
}

static void run(kvi_post *post, kvi_node *n)
{
    repairing *x =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), repairing, owner_call);
    int err = kvi_node_repair(n, &x->repair);

    if (err)
        end(x, err);
}

static void fill(kv_repair_report *out, const kvi_repair *repair)
{
    kv_repair_report init = KV_REPAIR_REPORT_INIT;

    *out = init;
    out->nodes = repair->nodes;
    out->nodes_compared = repair->nodes_done;
    out->keys_compared = repair->counts.compared;
    out->keys_different = repair->counts.different;
    out->keys_received = repair->counts.received;
    out->keys_sent = repair->counts.sent;
    out->keys_failed = repair->counts.failed;
    out->root = repair->root;
}

static int check(const kv *db, const kv_op *op, const kv_repair_report *report)
{
    int err = kvi_api_check_may_block(db);

    if (!err && report)
        err = kvi_api_check_struct("kv_repair_report", report->size, sizeof *report, report->flags,
                                   0);
    if (!err && !db->store->traits.in_cluster)
        err = kvi_error_set(KV_ENOTSUP, "the keys of a standalone store have no replicas");
    if (!err)
        err = kvi_api_check_has_data(db->store, "repair", "call kv_node_repair() for each member");
    if (!err)
        err = kvi_api_check_writable(db->store);
    return err ? err : kvi_api_check_op(db, op, KVI_API_OP_TIMEOUT);
}

int kv_repair(kv *db, const kv_op *op, kv_repair_report *given)
{
    kv_repair_report own, *report = KVI_CURRENT_STRUCT(given, &own);
    repairing x = {0};
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own_op);
    err = check(db, op, report);
    if (err)
        return err;
    if (op && op->flags)
        return kvi_error_set(KV_EINVAL, "kv_op.flags has no meaning for kv_repair()");
    x.repair.timeout_ns = kvi_api_timeout_ns(db->store, op);
    x.repair.done = done;
    kvi_api_owner_call_run(db->store, &x.owner_call, run);
    if (report)
        fill(report, &x.repair);
    kvi_struct_copy_out(given, report);
    return x.repair.err ? kvi_error_set(x.repair.err, "%s", x.repair.detail) : KV_OK;
}
