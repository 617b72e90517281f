/*
 * A watch in a standalone store: its lifetime, and the wait of kv_watch_next(); see the header for
 * the contract.
 */
#include "api/ordered/ordered_watch.h"

#include <stdio.h>

#include "api/order.h"
#include "api/step.h"
#include "api/wait.h"

/* --- waiting ------------------------------------------------------------------------------ */

/** Reads until there is an event, or until a round (one pass over the watch's changed keys) that
 *  began in this call has found no event. */
static int read_until_idle(kvi_api_ordered_watch *ow, kv_result *result)
{
    bool began_earlier = kvi_watch_rounds_step(&ow->rounds) != KVI_WATCH_IDLE;

    for (;;) {
        int err = kvi_api_watch_read(ow, false, result);

        if (err == KV_ENOTFOUND && began_earlier)
            began_earlier = false;
        else if (err != KVI_AGAIN)
            return err;
    }
}

/** Returns the nanoseconds until the watch has work to do even if no write arrives; UINT64_MAX:
 *  never. */
static uint64_t until_due(const kvi_api_ordered_watch *ow, uint64_t now_ns)
{
    int64_t expires_ms = kvi_watch_rounds_next_expiry_ms(&ow->rounds);

    if (ow->rounds.failing)
        return ow->retry_ns - kvi_min_u64(ow->retry_ns, now_ns);
    if (expires_ms == KVI_WATCH_NEVER)
        return UINT64_MAX;
    return kvi_api_watch_sleep_ns(ow->watch->space.store, expires_ms);
}

/** Sleeps until the next write to the range, for at most ns. Returns whether the time ran out. */
static bool sleep_on_feed(kvi_api_store *s, kvi_api_ordered_watch *ow, uint64_t ns)
{
    kvi_api_feed_sleeper me;
    bool sleeps, ran_out;

    kvi_list_init(&me.link);
    kvi_os_notifier_open(&me.woken);
    kvi_os_mutex_lock(&s->calls.lock);
    sleeps = ow->rounds.failing || kvi_api_watch_await(ow);
    if (!ow->rounds.failing)
        kvi_list_push_back(&ow->follower.feed->sleepers, &me.link);
    kvi_os_mutex_unlock(&s->calls.lock);
    ran_out = sleeps && !kvi_os_notifier_wait(&me.woken, ns);
    kvi_os_mutex_lock(&s->calls.lock);
    kvi_list_remove(&me.link);
    kvi_os_mutex_unlock(&s->calls.lock);
    kvi_os_notifier_close(&me.woken);
    return ran_out;
}

/** Lets a blocking call in a stepped store wait. Runs requests and jobs for a moment, or sleeps for
 *  at most wait_ns until there are some. Leaves callbacks to kv_step(). Does not sleep if f is not
 *  NULL and its feed has changed keys that f has not taken yet. Returns the time slept if the sleep
 *  timed out, and otherwise 0. */
static uint64_t step_or_sleep(kvi_api_store *s, const kvi_api_follower *f, uint64_t wait_ns)
{
    uint64_t slept_ns = 0;
    int64_t due_ns;

    /* Queued reads cannot run, because undelivered results are at their limit. The watch may be
     * waiting for a write that is queued behind these reads, so run the writes. */
    if (kvi_api_results_are_full(s)) {
        kvi_api_step_round_once(s, kvi_api_step_quantum_end(s, KVI_API_NO_DEADLINE));
        kvi_api_follow(s, KVI_API_READS);
    }
    kvi_os_notifier_clear(&s->calls.wake);
    due_ns = kvi_api_earlier(kvi_api_step_job_deadline(s), s->layout->deadline(s));
    /* A worker's write came before the notifier was cleared, so do not sleep. */
    if (f && kvi_api_feed_has_news(f))
        due_ns = 0;
    if (due_ns > 0)
        wait_ns = kvi_min_u64(wait_ns, (uint64_t)due_ns);
    if (due_ns == 0)
        kvi_api_step_round_once(s, kvi_api_step_quantum_end(s, KVI_API_NO_DEADLINE));
    else if (s->idle)
        s->idle(s->idle_user, wait_ns);
    else if (s->layout->sleep)
        s->layout->sleep(s, wait_ns);
    else if (!kvi_os_notifier_wait(&s->calls.wake, wait_ns))
        slept_ns = wait_ns;
    if (kvi_api_step_next_deadline(s) == 0)
        kvi_api_wake_host(s);
    return slept_ns;
}

/** Waits until the watch may have work, for at most wait_ns. Returns the time that has passed. A
 *  sleep counts in full, even if the store's clock is not the real one. */
static uint64_t wait_for_work(kvi_api_ordered_watch *ow, uint64_t wait_ns)
{
    kvi_api_store *s = ow->watch->space.store;
    uint64_t begin_ns = kvi_os_mono_ns(s->env.clock), slept_ns;
    uint64_t ns = kvi_min_u64(wait_ns, until_due(ow, begin_ns));

    if (s->stepped) /* during this wait, only submitted requests and the node can write */
        slept_ns = step_or_sleep(s, ow->rounds.failing ? NULL : &ow->follower, ns);
    else
        slept_ns = sleep_on_feed(s, ow, ns) ? ns : 0;
    return kvi_max_u64(slept_ns, kvi_os_mono_ns(s->env.clock) - begin_ns);
}

static int ordered_next(kv_watch *w, uint64_t wait_ns, kv_result *result)
{
    const kvi_api_ordered_watch *ow = w->side;

    /* Only between rounds, because a round of reads keeps one snapshot. */
    if (kvi_watch_rounds_step(&ow->rounds) == KVI_WATCH_IDLE)
        kvi_api_follow(w->space.store, KVI_API_READS);
    for (;;) {
        int err = read_until_idle(w->side, result);

        if (!err)
            (void)!kvi_api_answer_after_sync(w->space.store, KV_OK, ow->unsynced, NULL);
        if (err != KV_ENOTFOUND || wait_ns == 0)
            return err;
        wait_ns -= kvi_min_u64(wait_ns, wait_for_work(w->side, wait_ns));
    }
}

void kvi_api_ordered_watches_set_outage(kvi_api_store *s, int err, const char *detail)
{
    kvi_api_watches *ws = &s->watches;
    bool begins;

    kvi_os_mutex_lock(&s->calls.lock);
    begins = err && !ws->outage;
    ws->outage = err;
    (void)snprintf(ws->outage_detail, sizeof ws->outage_detail, "%s", err ? detail : "");
    kvi_os_mutex_unlock(&s->calls.lock);
    if (begins)
        kvi_api_feeds_wake(s);
}

/* --- opening and freeing ------------------------------------------------------------------ */

/** Counts a new watch, and reserves a slot for it in the heap of expiry times. */
static int count_watch(kvi_api_store *s)
{
    kvi_api_watches *ws = &s->watches;
    int err;

    kvi_os_mutex_lock(&s->calls.lock);
    err = kvi_heap_reserve(&ws->expiries, ws->count + 1 - kvi_heap_count(&ws->expiries));
    ws->count += !err;
    kvi_os_mutex_unlock(&s->calls.lock);
    return err;
}

static void uncount_watch(kvi_api_store *s)
{
    kvi_os_mutex_lock(&s->calls.lock);
    if (--s->watches.count == 0)
        kvi_heap_deinit(&s->watches.expiries);
    kvi_os_mutex_unlock(&s->calls.lock);
}

static void ordered_free(kv_watch *w)
{
    kvi_api_store *s = w->space.store;
    kvi_api_ordered_watch *ow = w->side;

    kvi_api_watch_stop_reading(ow);
    if (ow->follower.feed)
        kvi_api_feed_leave(s, &ow->follower);
    uncount_watch(s);
    kvi_api_watch_free(s, ow, sizeof *ow);
}

int kvi_api_ordered_watch_open(kv_watch *w)
{
    static const kvi_api_watch_ops ops = {
        .next = ordered_next,
        .begin = kvi_api_watch_runner_begin,
        .deliver = kvi_api_watch_runner_deliver,
        .free = ordered_free,
    };
    kvi_api_store *s = w->space.store;
    kvi_api_ordered_watch *ow;
    int err = count_watch(s);

    if (err)
        return err;
    err = kvi_api_watch_alloc(s, sizeof *ow, &w->side);
    if (err) {
        uncount_watch(s);
        return err;
    }
    w->ops = &ops;
    ow = w->side;
    ow->watch = w;
    ow->round_ms = INT64_MIN;
    kvi_watch_rounds_init(&ow->rounds, &s->watches.memory, w->key, w->flags, w->memory);
    kvi_buf_init(&ow->next_listed, s->env.mem);
    err = kvi_api_feed_follow(s, &ow->follower, w->key, (w->flags & KV_WATCH_PREFIX) != 0);
    if (err)
        ordered_free(w);
    return err;
}

void kvi_api_ordered_watches_init(kvi_api_store *s)
{
    kvi_api_watches *ws = &s->watches;

    kvi_list_init(&ws->ready);
    kvi_list_init(&ws->retrying);
    kvi_list_init(&ws->cold);
    kvi_heap_init(&ws->expiries, s->env.mem);
    kvi_api_feeds_init(s);
    kvi_api_watch_snapshots_init(s);
}

void kvi_api_ordered_watches_close(kvi_api_store *s)
{
    KVI_ASSERT(s->watches.count == 0);
    kvi_api_watch_snapshots_close(s);
}
