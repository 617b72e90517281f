/*
 * Runs the submitted requests of an ordered store on a thread of its own; see submitted.h for the
 * contract.
 *
 * New requests accumulate while an iteration syncs, so each sync serves many requests.
 */
#include "api/ordered/execute.h"
#include "api/ordered/ordered_watch.h"
#include "api/submitted.h"
#include "api/wait.h"
#include "system/base/error.h"

#define ITERATION_MAX 1024u /* requests in one iteration, before their callbacks run */

void kvi_api_runner_init(kvi_api_store *s)
{
    kvi_list_init(&s->runner.waiting);
    kvi_os_notifier_open(&s->runner.work);
    kvi_api_step_runner_init(s);
}

void kvi_api_runner_deinit(kvi_api_store *s)
{
    kvi_os_notifier_close(&s->runner.work);
}

/* --- one iteration ------------------------------------------------------------------------ */

/** Runs one request except for its sync, and ends it if it needs none. */
static void run(kvi_api_submitted *call, uint64_t *sync_seq)
{
    int err = kvi_api_execute(call, NULL);

    if (!err && call->ordered.sync_seq > 0) {
        *sync_seq = kvi_max_u64(*sync_seq, call->ordered.sync_seq);
        return;
    }
    kvi_list_remove(&call->link);
    kvi_api_execute_end(call, err);
}

/** Runs one iteration. Returns false if no request was waiting. */
static bool iterate(kvi_api_store *s)
{
    uint64_t sync_seq = 0, now;
    kvi_list mine, *next;

    kvi_list_init(&mine);
    kvi_api_runner_take(s, ITERATION_MAX, &mine);
    if (kvi_list_empty(&mine))
        return false;
    now = kvi_os_mono_ns(s->env.clock);
    for (kvi_list *at = mine.next; at != &mine; at = next) {
        uint64_t begin = now;

        next = at->next; /* run may unlink the call */
        run(KVI_CONTAINER_OF(at, kvi_api_submitted, link), &sync_seq);
        now = kvi_os_mono_ns(s->env.clock);
        if (now - begin > KVI_API_SLOW_NS) {
            kvi_api_read_ahead(next, &mine);
            now = kvi_os_mono_ns(s->env.clock);
        }
    }
    if (!kvi_list_empty(&mine))
        kvi_api_execute_end_all(&mine, kvi_api_sync(s, sync_seq));
    return true;
}

/* --- the thread --------------------------------------------------------------------------- */

static void deliver_here(kvi_api_store *s)
{
    if (!s->callbacks_in_step)
        kvi_api_run_callbacks(s, KVI_API_NO_DEADLINE);
}

static uint64_t sleep_ns(kvi_api_store *s)
{
    int64_t ns = kvi_api_watch_runner_is_used(s) ? kvi_api_watch_runner_deadline(s, false) : -1;

    return ns < 0 ? KVI_OS_NOTIFIER_FOREVER : (uint64_t)ns;
}

/** Runs the waiting requests, then some of watches. Returns false if there was none. */
static bool work(kvi_api_store *s)
{
    bool ran = iterate(s);

    if (kvi_api_watch_runner_is_used(s))
        ran |= kvi_api_watch_runner_run(s, false, KVI_API_NO_DEADLINE);
    return ran;
}

static void thread_main(void *user)
{
    kvi_api_store *s = user;

    while (!atomic_load(&s->runner.stop)) {
        (void)kvi_os_notifier_wait(&s->runner.work, sleep_ns(s));
        kvi_os_notifier_clear(&s->runner.work);
        while (!atomic_load(&s->runner.stop) && work(s))
            deliver_here(s);
        deliver_here(s); /* the callbacks of canceled requests */
    }
}

int kvi_api_runner_start(kvi_api_store *s)
{
    kvi_api_runner *r = &s->runner;
    int err = KV_OK;

    if (s->placed || s->stepped)
        return KV_OK;
    kvi_os_mutex_lock(&s->calls.lock);
    if (!r->started && !s->calls.closing) {
        err = kvi_os_thread_start(&r->thread, "kv-requests", thread_main, s);
        r->started = !err;
    }
    kvi_os_mutex_unlock(&s->calls.lock);
    return err;
}

void kvi_api_runner_close(kvi_api_store *s)
{
    kvi_list rest;

    if (s->runner.started) {
        atomic_store(&s->runner.stop, true);
        kvi_os_notifier_set(&s->runner.work);
        kvi_os_thread_join(&s->runner.thread);
    }
    if (s->stepped)
        kvi_api_step_runner_close(s);
    kvi_list_init(&rest);
    kvi_api_runner_take(s, ITERATION_MAX, &rest);
    while (!kvi_list_empty(&rest)) {
        kvi_api_submitted *call = KVI_LIST_FIRST(&rest, kvi_api_submitted, link);

        kvi_list_remove(&call->link);
        kvi_api_submitted_end_ordered(call, kvi_error_set(KV_ECANCELED, "canceled by kv_close()"));
        if (kvi_list_empty(&rest))
            kvi_api_runner_take(s, ITERATION_MAX, &rest);
    }
}
