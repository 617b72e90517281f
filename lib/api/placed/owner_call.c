/*
 * Synchronous calls on the owner thread; see placed.h for the contract.
 *
 * In a stepped store only the calling thread makes progress. That thread steps the node, and also
 * runs the executor's jobs if there are no workers. The node sleeps only if neither it nor the
 * executor has work. Submitting a job wakes the node, so no job waits while the node sleeps.
 */
#include "api/placed/placed.h"

static void sleep_or_step(kvi_api_store *s, uint64_t wait_ns)
{
    if (wait_ns > 0 && s->idle) {
        /* The simulated wait ends at the node's deadline. Like a real wait, it ignores work that
         * only kv_step() does. The cast turns a deadline of -1 into no limit. */
        s->idle(s->idle_user, kvi_min_u64(wait_ns, (uint64_t)kvi_node_deadline(s->node)));
        wait_ns = 0;
    }
    kvi_node_step(s->node, wait_ns, 0);
}

static void step_until(kvi_api_store *s, const bool *done)
{
    sleep_or_step(s, 0);
    while (!*done)
        sleep_or_step(s, kvi_api_run_one_job(s) ? 0 : UINT64_MAX);
    if (kvi_api_has_callbacks(s) || (!s->traits.node_runs_calls && s->layout->deadline(s) == 0))
        /* Callbacks and the runner wait for the next kv_step(), so wake the application's loop. */
        kvi_api_wake_host(s);
}

void kvi_api_owner_call_post(kvi_api_store *s, kvi_api_owner_call *t)
{
    kvi_list_init(&t->post.link);
    t->store = s;
    t->done = false;
    if (s->stepped) {
        kvi_node_post(s->node, &t->post);
        step_until(s, &t->done);
        return;
    }
    kvi_os_event_init(&t->event);
    kvi_node_call(s->node, &t->post, &t->event);
    kvi_os_event_deinit(&t->event);
}

void kvi_api_owner_call_run(kvi_api_store *s, kvi_api_owner_call *t,
                            void (*run)(kvi_post *post, kvi_node *n))
{
    t->post = (kvi_post){.run = run};
    kvi_api_owner_call_post(s, t);
}

void kvi_api_owner_call_end(kvi_api_owner_call *t)
{
    if (t->store->stepped)
        t->done = true;
    else
        kvi_os_event_set(&t->event, KV_OK);
}
