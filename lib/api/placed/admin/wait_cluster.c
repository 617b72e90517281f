/*
 * kv_wait_cluster(): waits until the store has its cluster's ring document
 * (coordinator/dispatch/await_ring.h).
 */
#include <stdio.h>

#include "api/check.h"
#include "api/placed/placed.h"
#include "cluster/coordinator/dispatch/await_ring.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct cluster_wait {
    kvi_api_owner_call owner_call;
    kvi_await_ring await;
} cluster_wait;

static void end(cluster_wait *w, int err)
{
    w->await.err = kvi_node_outcome(w->owner_call.store->node, err);
    if (err)
        (void)snprintf(w->await.detail, sizeof w->await.detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&w->owner_call);
}

static void done(kvi_await_ring *a)
{
    end(KVI_CONTAINER_OF(a, cluster_wait, await),
        a->err ? kvi_error_set(a->err, "%s", a->detail) : KV_OK);
}

static void run(kvi_post *post, kvi_node *n)
{
    cluster_wait *w = KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post),
                                       cluster_wait, owner_call);
    int err = kvi_await_ring_begin(kvi_node_coordinator(n), &w->await);

    if (err)
        end(w, err);
}

int kv_wait_cluster(kv *db, const kv_op *op)
{
    cluster_wait w = {0};
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own_op);
    err = kvi_api_check_cluster_call(db, op, "kv_wait_cluster()");
    if (err)
        return err;
    w.await.timeout_ns = kvi_api_timeout_ns(db->store, op);
    w.await.done = done;
    kvi_api_owner_call_run(db->store, &w.owner_call, run);
    return w.await.err ? kvi_error_set(w.await.err, "%s", w.await.detail) : KV_OK;
}
