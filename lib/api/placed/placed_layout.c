/*
 * The operations of a cluster node; see layout.h for the contract.
 */
#include "api/placed/placed.h"
#include "api/watch.h"

static int placed_call_init(kvi_api_submitted *call)
{
    /* Calls on objects and watches set another function later. */
    kvi_api_placed_set_begin(call, kvi_api_placed_begin);
    kvi_api_request_init_zeroed(&call->placed.request, &call->space, &call->ask, NULL);
    return KV_OK;
}

static void placed_call_deinit(kvi_api_submitted *call)
{
    kvi_request_deinit(&call->placed.request);
}

bool kvi_api_placed_enqueue(kvi_api_store *s, kvi_api_submitted *call)
{
    return kvi_node_post_locked(s->node, &call->placed.begin);
}

void kvi_api_placed_wake(kvi_api_store *s)
{
    kvi_node_wake(s->node);
}

bool kvi_api_placed_cancel_begin(kvi_api_submitted *call)
{
    if (call->cancel_posted)
        return false;
    call->cancel_posted = true;
    return true;
}

int kvi_api_placed_outcome(const kvi_api_submitted *call)
{
    return kvi_api_request_code(&call->placed.request);
}

static void placed_deliver(kvi_api_submitted *call)
{
    kv_result result = KV_RESULT_INIT;
    kvi_api_answer a;
    int err;

    kvi_api_answer_init(&a, call->space.store->env.mem);
    err = kvi_api_placed_show(&call->space, &call->ask, &call->placed.request, &a, &result);
    kvi_api_call_back(call, err, &result);
    kvi_api_answer_deinit(&a);
}

void kvi_api_placed_step(kvi_api_store *s, uint64_t slice_ns, uint64_t end_ns)
{
    (void)end_ns;
    kvi_node_step(s->node, 0, slice_ns);
}

void kvi_api_placed_after_jobs(kvi_api_store *s)
{
    kvi_node_step(s->node, 0, 0);
}

int64_t kvi_api_placed_deadline(kvi_api_store *s)
{
    return s->node ? kvi_node_deadline(s->node) : -1; /* a callback may ask during kv_close() */
}

static int placed_check_delete_range(const kvi_api_store *s, const kv_range *range)
{
    (void)s;
    return kvi_api_placed_check_delete_range(range);
}

const kvi_api_layout *kvi_api_placed_layout(void)
{
    static const kvi_api_layout layout = {
        .traits = {.in_cluster = true, .node_runs_calls = true},
        .open = kvi_api_placed_open,
        .close = kvi_api_placed_close,
        .space_open = kvi_api_placed_space_open,
        .space_drop = kvi_api_placed_space_drop,
        .space_list = kvi_api_placed_space_list,
        .watch_open = kvi_api_placed_watch_open,
        .delete_range = kvi_api_placed_delete_range,
        .batch = &kvi_api_placed_batches,
        .call_init = placed_call_init,
        .call_deinit = placed_call_deinit,
        .deliver = placed_deliver,
        .follow = kvi_api_placed_follow,
        .run = kvi_api_placed_run,
        .run_many = kvi_api_placed_run_many,
        .check_delete_range = placed_check_delete_range,
        .iter = &kvi_api_placed_iterators,
        KVI_API_PLACED_NODE_OPS,
    };

    return &layout;
}
