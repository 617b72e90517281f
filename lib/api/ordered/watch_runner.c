/*
 * Serves the submitted requests of watches in a standalone store; see ordered_watch.h for the
 * contract.
 */
#include "api/ordered/ordered_watch.h"

#define WATCH_STEPS_MAX 64u /* most watch requests that are served in one go */

static kvi_api_submitted *call_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_api_submitted, link);
}

static kvi_api_ordered_watch *side_of(const kvi_api_submitted *call)
{
    return call->watch->side;
}

bool kvi_api_watch_runner_begin(kvi_api_submitted *call)
{
    kvi_api_watches *ws = &call->space.store->watches;

    side_of(call)->canceled = false;
    atomic_fetch_add(&ws->requests, 1);
    kvi_list_push_back(&ws->ready, &call->link);
    return true;
}

bool kvi_api_watch_runner_cancel(kvi_api_submitted *call)
{
    kvi_api_ordered_watch *ow = side_of(call);

    kvi_heap_remove(&call->space.store->watches.expiries, &ow->expiry);
    ow->canceled = true;
    return !ow->served;
}

void kvi_api_watch_runner_deliver(kvi_api_submitted *call)
{
    kvi_api_store *s = call->space.store;
    bool others_wait;

    kvi_os_mutex_lock(&s->calls.lock);
    s->watches.served -= side_of(call)->served;
    side_of(call)->served = false;
    others_wait = !kvi_list_empty(&s->watches.ready) || !kvi_list_empty(&s->watches.cold);
    atomic_fetch_sub(&s->watches.requests, 1);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (others_wait && kvi_api_results_are_full(s))
        kvi_api_runner_wake(s);
    if (call->ordered.err)
        kvi_error_note("%s", call->ordered.detail);
    kvi_api_watch_call_back(call, call->ordered.err, &call->ordered.result);
}

/* --- timers, under calls.lock ------------------------------------------------------------- */

/** until_expiry() and until_retry() return the nanoseconds until the first request is due for an
 *  expiry or for a retry; UINT64_MAX: there is none. */
static uint64_t until_expiry(const kvi_api_store *s)
{
    const kvi_heap_node *first = kvi_heap_peek(&s->watches.expiries);

    return first ? kvi_api_watch_sleep_ns(s, (int64_t)first->key) : UINT64_MAX;
}

static uint64_t until_retry(const kvi_api_store *s)
{
    uint64_t due_ns;

    if (kvi_list_empty(&s->watches.retrying))
        return UINT64_MAX;
    due_ns = side_of(call_of(s->watches.retrying.next))->retry_ns;
    return due_ns - kvi_min_u64(due_ns, kvi_os_mono_ns(s->env.clock));
}

static void make_ready(kvi_api_watches *ws, kvi_api_submitted *call)
{
    kvi_list_remove(&call->link);
    kvi_list_push_back(&ws->ready, &call->link);
}

static void fire_timers(kvi_api_store *s)
{
    kvi_api_watches *ws = &s->watches;

    while (until_expiry(s) == 0)
        make_ready(ws, KVI_CONTAINER_OF(kvi_heap_pop(&ws->expiries), kvi_api_ordered_watch, expiry)
                           ->watch->call);
    while (until_retry(s) == 0)
        make_ready(ws, call_of(ws->retrying.next));
}

/** Returns the queue of watch requests that the calling thread serves. */
static kvi_list *queue_of(kvi_api_store *s, bool memory_only)
{
    return s->offloads && !memory_only ? &s->watches.cold : &s->watches.ready;
}

/** Returns whether a request of the queue may be served. One event at a time may exceed the memory
 *  limit for undelivered results. Otherwise a stream of gets, which take each freed byte at once,
 *  would starve the watches. */
static bool can_serve(const kvi_api_store *s, const kvi_list *queue)
{
    return !kvi_list_empty(queue) && (s->watches.served == 0 || !kvi_api_results_are_full(s));
}

int64_t kvi_api_watch_runner_deadline(kvi_api_store *s, bool memory_only)
{
    uint64_t ns;

    kvi_os_mutex_lock(&s->calls.lock);
    ns = can_serve(s, queue_of(s, memory_only)) ? 0 : kvi_min_u64(until_expiry(s), until_retry(s));
    kvi_os_mutex_unlock(&s->calls.lock);
    return ns == UINT64_MAX ? -1 : (int64_t)ns;
}

/* --- serving ------------------------------------------------------------------------------ */

static kvi_api_submitted *take_ready(kvi_api_store *s, kvi_list *queue)
{
    kvi_api_watches *ws = &s->watches;
    kvi_api_submitted *call = NULL;

    kvi_os_mutex_lock(&s->calls.lock);
    fire_timers(s);
    if (can_serve(s, queue)) {
        call = call_of(queue->next);
        kvi_list_remove(&call->link);
        kvi_heap_remove(&ws->expiries, &side_of(call)->expiry);
        side_of(call)->served = true;
        ws->served++;
    }
    kvi_os_mutex_unlock(&s->calls.lock);
    return call;
}

/** Makes a request wait until its watch has work again: until a write, an expiry or a retry.
 *  Requires calls.lock. */
static void park(kvi_api_watches *ws, kvi_api_submitted *call)
{
    kvi_api_ordered_watch *ow = side_of(call);
    int64_t expires_ms = kvi_watch_rounds_next_expiry_ms(&ow->rounds);
    int err = KV_OK;

    if (ow->rounds.failing) {
        kvi_list_push_back(&ws->retrying, &call->link);
    } else if (!kvi_api_watch_await(ow)) {
        kvi_list_push_back(&ws->ready, &call->link);
    } else {
        kvi_list_push_back(&ow->follower.feed->parked, &call->link);
        if (expires_ms != KVI_WATCH_NEVER)
            err = kvi_heap_push(&ws->expiries, &ow->expiry, (uint64_t)expires_ms);
        KVI_ASSERT(!err); /* count_watch() has reserved a slot in the heap */
    }
}

/** Puts a request that has found no event back on the queue. If its watch has no work, the request
 *  waits for a write instead. Returns false if the request was canceled meanwhile. */
static bool give_back(kvi_api_store *s, kvi_api_submitted *call, kvi_list *queue, bool has_work)
{
    kvi_api_ordered_watch *ow = side_of(call);
    bool canceled;

    kv_result_free(&call->ordered.result);
    kvi_os_mutex_lock(&s->calls.lock);
    canceled = ow->canceled;
    if (!canceled) {
        ow->served = false;
        s->watches.served--;
        if (has_work)
            kvi_list_push_back(queue, &call->link);
        else
            park(&s->watches, call);
    }
    kvi_os_mutex_unlock(&s->calls.lock);
    return !canceled;
}

static void serve(kvi_api_store *s, kvi_api_submitted *call, bool memory_only)
{
    int err = kvi_api_watch_read(side_of(call), memory_only, &call->ordered.result);

    if (err == KVI_AGAIN || err == KVI_PENDING || err == KV_ENOTFOUND) {
        kvi_list *queue = err == KVI_PENDING ? &s->watches.cold : queue_of(s, memory_only);

        if (give_back(s, call, queue, err != KV_ENOTFOUND))
            return;
        err = kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()");
    }
    call->ordered.sync_seq = err ? 0 : kvi_lsm_unsynced(s->lsm, 0, side_of(call)->unsynced);
    if (call->ordered.sync_seq > 0)
        kvi_api_step_sync_await(call, err);
    else
        kvi_api_submitted_end_ordered(call, err);
}

void kvi_api_watch_runner_run(kvi_api_store *s, bool memory_only, uint64_t end_ns)
{
    kvi_list *queue = queue_of(s, memory_only);
    kvi_api_submitted *call;
    unsigned steps = 0;

    while (steps < WATCH_STEPS_MAX && (call = take_ready(s, queue)) != NULL) {
        serve(s, call, memory_only);
        steps++;
        if (end_ns != KVI_API_NO_DEADLINE && kvi_os_mono_ns(s->env.clock) >= end_ns)
            break;
    }
}
