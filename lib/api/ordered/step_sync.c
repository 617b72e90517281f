/*
 * The submitted requests of a standalone store that wait for a sync; see submitted.h for the
 * contract.
 *
 * 1. Syncs are jobs of the executor. A worker runs them or, without workers, kv_step() itself. One
 *    sync serves all requests that have waited when it began.
 * 2. A failed sync is KV_EIO, because other codes would imply that nothing was written. A failed
 *    sync does not change the outcome of iterator pages and watch events, because they cannot be
 *    repeated.
 */
#include <stdio.h>

#include "api/ordered/execute.h"
#include "api/wait.h"

static void submit_job(kvi_api_store *s)
{
    s->env.exec->ops->submit(s->env.exec, &s->runner.syncs.job);
}

/* KVI_LEAD means that another thread's sync began too early to cover the requests, so the sync job
 * must sync the log itself. The job is submitted again from here, and not by the owner of the
 * runner, because blocking calls may be waiting for that sync. */
static void sync_ended(kvi_lsm_waiter *waiter, int result)
{
    kvi_api_deferred_wait *end = KVI_CONTAINER_OF(waiter, kvi_api_deferred_wait, waiter);

    if (result == KVI_LEAD)
        submit_job(end->store);
    else
        kvi_api_deferred_wait_end(end, result);
}

static void sync_run(void *user)
{
    kvi_api_store *s = user;
    kvi_api_step_syncs *y = &s->runner.syncs;
    int r = kvi_lsm_sync(s->lsm, y->seq, &y->end.waiter);

    if (r != KVI_PENDING)
        kvi_api_deferred_wait_end(&y->end, r);
}

void kvi_api_step_sync_init(kvi_api_store *s)
{
    kvi_api_step_syncs *y = &s->runner.syncs;

    kvi_list_init(&y->calls);
    y->job = (kvi_os_job){.fn = sync_run, .user = s, .urgent = true};
    kvi_list_init(&y->job.link);
    kvi_api_deferred_wait_init(&y->end, s);
    y->end.waiter.wake = sync_ended;
}

static ptrdiff_t result_bytes(const kvi_api_submitted *call)
{
    return (ptrdiff_t)(call->result_bytes + kvi_api_ordered_result_bytes(call));
}

void kvi_api_step_sync_await(kvi_api_submitted *call, int err)
{
    kvi_api_store *s = call->space.store;

    call->ordered.err = err;
    if (err)
        (void)snprintf(call->ordered.detail, sizeof call->ordered.detail, "%s", kvi_error_detail());
    s->calls.result_space -= result_bytes(call);
    kvi_os_mutex_lock(&s->calls.lock);
    kvi_list_push_back(&s->runner.syncs.calls, &call->link);
    s->runner.syncs.wanted = true;
    kvi_os_mutex_unlock(&s->calls.lock);
}

static void end_call(kvi_api_submitted *call, bool failed)
{
    kvi_api_store *s = call->space.store;
    bool watches = call->ask.call == KV_REQUEST_WATCH;
    int err = call->ordered.err;

    s->calls.result_space += result_bytes(call);
    call->ordered.sync_seq = 0;
    if (failed && !watches && !kvi_api_is_page(call->ask.call))
        err = kvi_lsm_restore_failure_detail(s->lsm, KV_EIO);
    else if (err)
        kvi_error_note("%s", call->ordered.detail);
    if (watches)
        kvi_api_submitted_end_ordered(call, err);
    else
        kvi_api_execute_end(call, err);
}

/** Moves each waiting call that needs a sync no further than seq to the list `served`. Returns the
 *  highest sequence number that the other calls need; 0: there are none. */
static uint64_t take_served(kvi_api_store *s, uint64_t seq, kvi_list *served)
{
    kvi_api_step_syncs *y = &s->runner.syncs;
    uint64_t next = 0;

    kvi_os_mutex_lock(&s->calls.lock);
    KVI_LIST_EACH_SAFE(l, &y->calls) {
        uint64_t needed = KVI_CONTAINER_OF(l, kvi_api_submitted, link)->ordered.sync_seq;

        if (needed > seq) {
            next = kvi_max_u64(next, needed);
            continue;
        }
        kvi_list_remove(l);
        kvi_list_push_back(served, l);
    }
    y->wanted = next > 0;
    kvi_os_mutex_unlock(&s->calls.lock);
    return next;
}

void kvi_api_step_sync_run(kvi_api_store *s)
{
    kvi_api_step_syncs *y = &s->runner.syncs;
    int result = KV_OK;
    kvi_list served;

    if (!y->wanted || (y->running && kvi_api_deferred_wait_pending(&y->end, &result)))
        return;
    kvi_list_init(&served);
    y->seq = take_served(s, y->running ? y->seq : 0, &served);
    while (!kvi_list_empty(&served)) {
        kvi_api_submitted *call = KVI_LIST_FIRST(&served, kvi_api_submitted, link);

        kvi_list_remove(&call->link);
        end_call(call, result < 0);
    }
    y->running = y->seq > 0;
    if (y->seq == 0)
        return;
    kvi_api_deferred_wait_begin(&y->end);
    submit_job(s);
}

bool kvi_api_step_sync_is_due(const kvi_api_store *s)
{
    return s->runner.syncs.wanted && !s->runner.syncs.end.pending;
}

void kvi_api_step_sync_close(kvi_api_store *s)
{
    while (s->runner.syncs.wanted) {
        (void)kvi_api_deferred_wait_join(&s->runner.syncs.end);
        kvi_api_step_sync_run(s);
    }
}
