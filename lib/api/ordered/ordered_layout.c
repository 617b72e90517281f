/*
 * The operations of a standalone store; see layout.h for the contract.
 */
#include "api/ordered/execute.h"
#include "api/ordered/ordered.h"
#include "api/ordered/ordered_watch.h"
#include "api/result.h"
#include "api/space_use.h"

static int ordered_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
{
    int err = kvi_api_digests_init(&s->digests, s->env.mem, set->memory);

    (void)ring_bits;
    if (err)
        return err;
    kvi_api_ordered_watches_init(s);
    return kvi_api_space_open_default(s, set->policy);
}

static void ordered_close(kvi_api_store *s)
{
    kvi_api_runner_stop(s);
    kvi_api_step_runner_close(s);
    kvi_api_run_callbacks(s, KVI_API_NO_DEADLINE);
    kvi_api_ordered_watches_close(s);
}

static int ordered_call_init(kvi_api_submitted *call)
{
    kvi_api_store *s = call->space.store;
    kv_result *result = &call->ordered.result;
    int err;

    *result = (kv_result)KV_RESULT_INIT;
    kvi_list_init(&call->ordered.candidate);
    /* A watch may wait long, so its result gets no memory yet. */
    if (call->ask.call == KV_REQUEST_WATCH)
        return KV_OK;
    err = KVI_LIKELY(s->runner.prepared) ? KV_OK : kvi_api_runner_prepare(s);
    if (!err)
        err = kvi_api_result_prepare(result, s);
    if (err)
        return err;
    result->held->submitted = true;
    /* The result may use the store's recycler, because the result does not outlive kv_close(). */
    result->held->mem = *s->env.mem;
    kvi_api_space_use_ref(call->space.use);
    return KV_OK;
}

static void ordered_call_deinit(kvi_api_submitted *call)
{
    kv_result_free(&call->ordered.result);
    if (KVI_UNLIKELY(call->op.snapshot == &call->ordered.own))
        kvi_lsm_snapshot_drop(call->space.store->lsm, &call->ordered.own.view);
    kvi_api_space_use_unref(call->space.use);
}

static bool ordered_enqueue(kvi_api_store *s, kvi_api_submitted *call)
{
    kvi_list_push_back(&s->runner.waiting, &call->link);
    kvi_api_overtake_note(s, call);
    return true;
}

static bool ordered_cancel_begin(kvi_api_submitted *call)
{
    if (call->ask.call == KV_REQUEST_WATCH && !kvi_api_watch_runner_cancel(call))
        return false;
    (void)kvi_api_runner_take_one(call);
    return true;
}

void kvi_api_ordered_cancel(kvi_api_submitted *call)
{
    /* Read first, because another thread may free the call once it has ended. */
    kvi_api_store *s = call->space.store;

    kvi_api_submitted_end_ordered(call, kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()"));
    kvi_api_runner_wake(s);
}

int kvi_api_ordered_outcome(const kvi_api_submitted *call)
{
    if (call->ordered.err && call->ordered.err != KV_ENOTFOUND)
        kvi_error_note("%s", call->ordered.detail);
    return call->ordered.err;
}

void kvi_api_ordered_deliver(kvi_api_submitted *call)
{
    int err = call->ordered.err;

    if (err && err != KV_ENOTFOUND) {
        if (!kvi_api_keeps_result(&call->ask, err))
            kvi_api_result_clear(&call->ordered.result);
        kvi_error_note("%s", call->ordered.detail);
    }
    /* Release the keyspace, because the application may drop it once the callback has run. */
    kvi_api_space_use_unref(call->space.use);
    call->space.use = NULL;
    if (call->op.txn)
        kvi_api_objects_return(call);
    kvi_api_call_back(call, err, &call->ordered.result);
}

static void ordered_step(kvi_api_store *s, uint64_t slice_ns, uint64_t end_ns)
{
    if (slice_ns > 0)
        end_ns = kvi_min_u64(end_ns, kvi_os_mono_ns(s->env.clock) + slice_ns);
    kvi_api_step_requests(s, end_ns);
}

static void ordered_after_jobs(kvi_api_store *s)
{
    if (!s->offloads)
        kvi_api_step_sync_run(s);
}

static void ordered_follow(kvi_api_store *s, enum kvi_api_access access)
{
    kvi_api_step_follow(s, s->runner.newest[access]);
}

static int ordered_reserve_snapshot(kvi_api_store *s, const kv_op *op, kv_snap **turn)
{
    (void)op;
    return *turn ? KV_OK : kvi_api_step_runner_snapshot(s, turn);
}

static int ordered_await_snapshot(kvi_api_store *s, const kv_op *op, kv_snap **turn)
{
    (void)op;
    if (*turn)
        kvi_api_step_follow(s, (*turn)->ticket);
    return KV_OK;
}

static void ordered_free_snapshot(kv_snap *snap)
{
    kvi_lsm_snapshot_drop(snap->store->lsm, &snap->view);
    kvi_mem_free(snap->store->env.mem, snap);
}

const kvi_api_layout *kvi_api_ordered_layout(void)
{
    static const kvi_api_layout layout = {
        .open = ordered_open,
        .close = ordered_close,
        .space_open = kvi_api_ordered_space_open,
        .space_drop = kvi_api_ordered_space_drop,
        .space_list = kvi_api_ordered_space_list,
        .watch_open = kvi_api_ordered_watch_open,
        .delete_range = kvi_api_ordered_delete_range,
        .batch = &kvi_api_ordered_batches,
        .reserve_snapshot = ordered_reserve_snapshot,
        .await_snapshot = ordered_await_snapshot,
        .free_snapshot = ordered_free_snapshot,
        .call_init = ordered_call_init,
        .call_deinit = ordered_call_deinit,
        .enqueue = ordered_enqueue,
        .wake = kvi_api_runner_wake,
        .resume = kvi_api_runner_wake,
        .cancel_begin = ordered_cancel_begin,
        .cancel = kvi_api_ordered_cancel,
        .deliver = kvi_api_ordered_deliver,
        .outcome = kvi_api_ordered_outcome,
        .step = ordered_step,
        .after_jobs = ordered_after_jobs,
        .follow = ordered_follow,
        .deadline = kvi_api_step_requests_deadline,
    };

    return &layout;
}
