/*
 * kv_explain(): shows which nodes hold a key, and what each replica has of it. Combines the replies
 * of the replicas, which the coordinator collects (coordinator/dispatch/explain.h), with what this
 * node knows about those replicas.
 *
 * The owner thread fills in the whole result while the caller waits, as in members.c.
 */
#include "cluster/coordinator/dispatch/explain.h"

#include <stdio.h>

#include "api/check.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct explanation {
    kvi_api_owner_call owner_call;
    kvi_explain ask;
    const kvi_node *node; /* used by the owner thread only */
    kv_replica *replicas;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX + 1]; /* describes err; copied from the owner thread */
} explanation;

static void fill(kv_replica *out, const kvi_node *n, const kvi_explained *found)
{
    const kvi_ring_member *m = kvi_ring_member_of(kvi_node_ring(n), found->node);
    kv_replica shown = KV_REPLICA_INIT;

    shown.node = found->node;
    shown.role = found->primary ? KV_PRIMARY : KV_FALLBACK;
    shown.state = (uint8_t)kvi_node_member_state(n, found->node);
    shown.answer = found->err;
    shown.hints = kvi_hints_kept_for(&kvi_node_replication(n)->replica.hints, found->node);
    if (m)
        (void)snprintf(shown.address, sizeof shown.address, "%s", m->address);
    if (!found->err) {
        shown.values = found->values;
        shown.expired = found->expired;
        shown.version = found->digest;
        shown.bytes = found->bytes;
        shown.written_ms = found->written_ms;
    }
    kvi_struct_copy_out(out, &shown);
}

static void end(explanation *x, int err)
{
    x->err = kvi_node_outcome(x->node, err);
    if (err)
        (void)snprintf(x->detail, sizeof x->detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&x->owner_call);
}

static void done(kvi_explain *ask)
{
    explanation *x = ask->user;

    for (size_t i = 0; !ask->err && i < kvi_min_size(ask->capacity, ask->count); i++)
        fill(kvi_struct_array_at(x->replicas, i), x->node, &ask->replicas[i]);
    end(x, ask->err);
}

static void run(kvi_post *post, kvi_node *n)
{
    explanation *x =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), explanation, owner_call);
    int err;

    x->node = n;
    err = kvi_explain_begin(kvi_node_coordinator(n), &x->ask);
    if (err)
        end(x, err);
}

static int check(const kv *db, kvi_slice key, const kv_op *op, const kv_replica *replicas,
                 const size_t *count)
{
    int err = kvi_api_check_may_block(db);

    if (!err)
        err = kvi_api_check_key(key);
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && replicas)
        err = kvi_api_check_array("kv_replica", replicas, *count, sizeof *replicas);
    if (!err && !db->store->traits.in_cluster)
        err = kvi_error_set(KV_ENOTSUP, "the keys of a standalone store have no replicas");
    return err ? err : kvi_api_check_op(db, op, KVI_API_OP_TIMEOUT);
}

int kv_explain(kv *db, const void *key, size_t key_len, const kv_op *op, kv_replica *replicas,
               size_t *count)
{
    explanation x = {0};
    kv_op own;
    int err;

    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own);
    err = check(db, kvi_slice_of(key, key_len), op, replicas, count);
    if (err)
        return err;
    x.ask.space = db->space;
    x.ask.flags = op ? op->flags : 0;
    x.ask.key = kvi_slice_of(key, key_len);
    x.ask.capacity = replicas ? *count : 0;
    x.ask.timeout_ns = kvi_api_timeout_ns(db->store, op);
    x.ask.done = done;
    x.ask.user = &x;
    x.replicas = replicas;
    kvi_api_owner_call_run(db->store, &x.owner_call, run);
    if (x.err)
        return kvi_error_set(x.err, "%s", x.detail);
    *count = x.ask.count;
    return KV_OK;
}
