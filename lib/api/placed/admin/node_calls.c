/*
 * kv_node_stats() and the other calls on a member of the cluster: passes each call to that member
 * (remote/remote.h), waits, and converts the numbers of the report.
 */
#include "api/placed/admin/node_calls.h"

#include "api/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct calling {
    kvi_api_owner_call owner_call;
    kvi_remote_call *calls;
    size_t count, ended;
} calling;

static void done(kvi_remote_call *call)
{
    calling *x = call->user;

    if (++x->ended == x->count)
        kvi_api_owner_call_end(&x->owner_call);
}

static void run(kvi_post *post, kvi_node *n)
{
    calling *x =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), calling, owner_call);

    for (size_t i = 0; i < x->count; i++) {
        x->calls[i].done = done;
        x->calls[i].user = x;
        kvi_remote_begin(kvi_node_remote(n), &x->calls[i]);
    }
}

void kvi_api_node_calls_run(kvi_api_store *s, kvi_remote_call *calls, size_t count)
{
    calling x = {.calls = calls, .count = count};

    kvi_api_owner_call_run(s, &x.owner_call, run);
    for (size_t i = 0; i < count; i++)
        calls[i].user = NULL;
}

/** Checks the arguments that all calls have, and sets up *call. */
static int prepare(const kv *db, uint64_t node, const kv_op *op, uint8_t what,
                   kvi_remote_call *call)
{
    kv_op own;
    int err;

    *call = (kvi_remote_call){.node = node, .what = what};
    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own);
    err = kvi_api_check_cluster_call(db, op, "calls on other nodes");
    if (!err && node == 0)
        err = kvi_error_set(KV_EINVAL, "node is 0, which is not a node id: see kv_members()");
    if (!err && what != KVI_WIRE_CALL_STATS && what != KVI_WIRE_CALL_VERIFY)
        err = kvi_api_check_writable(db->store);
    if (!err)
        call->timeout_ns = kvi_api_timeout_ns(db->store, op);
    return err;
}

/** Makes the remote call to a node. `numbers` receives up to `capacity` results of type
 *  uint64_t. */
static int make(const kv *db, kvi_remote_call *call, void *numbers, size_t capacity)
{
    call->numbers = numbers;
    call->capacity = capacity;
    kvi_api_node_calls_run(db->store, call, 1);
    return call->err ? kvi_error_set(call->err, "%s", call->text) : KV_OK;
}

int kv_node_stats(kv *db, uint64_t node, const kv_op *op, kv_statistics *stats)
{
    kvi_remote_call call;
    kv_statistics *own;
    int err = prepare(db, node, op, KVI_WIRE_CALL_STATS, &call);

    if (!err)
        err = kvi_api_check_not_null(stats, "stats");
    if (err)
        return err;
    /* The statistics are too large for the stacks of some applications. */
    own = kvi_mem_zalloc(db->store->env.mem, 1, sizeof *own);
    if (!own)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for statistics", sizeof *own);
    own->size = kvi_struct_size_valid(stats->size, sizeof *own) ? sizeof *own : stats->size;
    err = kvi_api_check_struct("kv_statistics", own->size, sizeof *own, stats->flags, 0);
    if (!err)
        err = make(db, &call, (char *)own + KVI_REMOTE_STATS_AT, KVI_REMOTE_STATS_NUMBERS);
    if (!err) {
        own->tcp.size = sizeof own->tcp;
        own->tcp.flags = 0;
        kvi_struct_copy_out(stats, own);
    }
    kvi_mem_free(db->store->env.mem, own);
    return err;
}

int kv_node_repair(kv *db, uint64_t node, const kv_op *op, kv_repair_report *given)
{
    kv_repair_report own, *r = KVI_CURRENT_STRUCT(given, &own);
    uint64_t n[KVI_TASK_NUMBERS_MAX] = {0};
    kvi_remote_call call;
    int err = prepare(db, node, op, KVI_WIRE_CALL_REPAIR, &call);

    if (!err && r)
        err = kvi_api_check_struct("kv_repair_report", r->size, sizeof *r, r->flags, 0);
    if (!err)
        err = make(db, &call, n, KVI_TASK_NUMBERS_MAX);
    if (r && call.reported) {
        *r = (kv_repair_report){sizeof *r, 0,    (uint32_t)n[0], (uint32_t)n[1], n[2],
                                n[3],      n[4], n[5],           n[6],           n[7]};
        kvi_struct_copy_out(given, r);
    }
    return err;
}

int kv_node_verify(kv *db, uint64_t node, const kv_op *op, kv_verify_report *given)
{
    kv_verify_report own, *r = KVI_CURRENT_STRUCT(given, &own);
    uint64_t n[KVI_TASK_NUMBERS_MAX] = {0};
    kvi_remote_call call;
    int err = prepare(db, node, op, KVI_WIRE_CALL_VERIFY, &call);

    if (!err && r)
        err = kvi_api_check_struct("kv_verify_report", r->size, sizeof *r, r->flags, 0);
    if (!err)
        err = make(db, &call, n, KVI_TASK_NUMBERS_MAX);
    if (r && call.reported) {
        *r = (kv_verify_report){sizeof *r, 0, n[0], n[1], n[2], n[3], n[4], n[5]};
        kvi_struct_copy_out(given, r);
    }
    return err;
}

int kv_node_compact(kv *db, uint64_t node, const kv_op *op, kv_compact_report *given)
{
    kv_compact_report own, *r = KVI_CURRENT_STRUCT(given, &own);
    uint64_t n[KVI_TASK_NUMBERS_MAX] = {0};
    kvi_remote_call call;
    int err = prepare(db, node, op, KVI_WIRE_CALL_COMPACT, &call);

    if (!err && r)
        err = kvi_api_check_struct("kv_compact_report", r->size, sizeof *r, r->flags, 0);
    if (!err)
        err = make(db, &call, n, KVI_TASK_NUMBERS_MAX);
    if (r && call.reported) {
        *r = (kv_compact_report){sizeof *r, 0, n[0], n[1], n[2]};
        kvi_struct_copy_out(given, r);
    }
    return err;
}

int kv_node_checkpoint(kv *db, uint64_t node, const char *name, const kv_op *op)
{
    kvi_remote_call call;
    int err = prepare(db, node, op, KVI_WIRE_CALL_CHECKPOINT, &call);

    if (!err)
        err = kvi_api_check_not_null(name, "name");
    if (!err)
        err = kvi_remote_check_name(kvi_slice_of(name, strlen(name)));
    if (err)
        return err;
    call.name = name;
    return make(db, &call, NULL, 0);
}
