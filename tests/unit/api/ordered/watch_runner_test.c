/*
 * KV_REQUEST_WATCH in a stepped, ordered store.
 */
#include <stdlib.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "support/readable.h"
#include "support/rot.h"
#include "unit/api/watch_fixture.h"

#define MANY 10000u

/** A host whose callback submits the next request. */
typedef struct host {
    kv_watch *watch;
    uint64_t ticket;
    kvt_events events;
    uint8_t closes_at; /* the event at which the callback closes the watch */
} host;

static kvt_store t;
static host h;

static void begin(void)
{
    kv_options o = KV_OPTIONS_INIT;

    o.mode = KV_STEPPED;
    memset(&h, 0, sizeof h);
    kvt_store_start(&t, &o);
}

static void end(void)
{
    kv_watch_close(h.watch);
    kvt_store_end(&t);
}

static void on_event(void *user, uint64_t ticket, int err, const kv_result *r)
{
    host *me = user;

    cr_assert_eq(ticket, me->ticket);
    kvt_events_add(&me->events, err, r);
    if (err == KV_ECANCELED || err == KV_ENOENT)
        return;
    if (!err && r->event == me->closes_at) {
        kv_watch_close(me->watch);
        me->watch = NULL;
    } else {
        OK(kvt_submit_watch(t.db, me->watch, on_event, me, &me->ticket));
    }
}

static void follow(host *me, kv *db, const char *key, uint32_t flags)
{
    me->watch = kvt_watch(db, key, flags);
    OK(kvt_submit_watch(db, me->watch, on_event, me, &me->ticket));
}

/** Steps the store for as long as it asks for that. */
static void settle(void)
{
    for (unsigned steps = 0; kv_next_deadline(t.db) == 0; steps++) {
        cr_assert_lt(steps, 100000, "the store does not come to rest");
        OK(kv_step(t.db, 0));
    }
}

#define HEARD(expected)                                                               \
    do {                                                                              \
        settle();                                                                     \
        cr_assert_str_eq(h.events.text, (expected), "events: \"%s\"", h.events.text); \
        h.events.text[0] = '\0';                                                      \
    } while (0)

Test(api_watch_runner, a_write_wakes_the_loop_and_an_idle_store_has_no_timer, .init = begin,
     .fini = end)
{
    int fd = kv_pollfd(t.db);

    kvt_put(t.db, "k1", "1");
    follow(&h, t.db, "k", KV_WATCH_PREFIX);
    cr_assert(readable(fd));
    HEARD("k1=1 . ");
    cr_assert(!readable(fd) && kv_next_deadline(t.db) == -1);
    kvt_put(t.db, "other", "1");
    cr_assert_eq(kv_next_deadline(t.db), -1);
    kvt_put(t.db, "k2", "2");
    cr_assert(readable(fd));
    HEARD("k2=2 . ");
    kvt_delete(t.db, "k3");
    HEARD("");
    cr_assert_eq(kvt_stats(t.db).delete_latency.count, 1, "events are not timed");
}

Test(api_watch_runner, the_deadline_is_the_next_expiry, .init = begin, .fini = end)
{
    kvt_put_for(t.db, "a", "1", 700);
    kvt_put_for(t.db, "b", "1", 3600000);
    follow(&h, t.db, "", KV_WATCH_PREFIX);
    HEARD("a=1 b=1 . ");
    cr_assert_eq(kv_next_deadline(t.db), 700 * KVI_MS_NS);
    kvt_pass_ms(&t, 699);
    HEARD("");
    kvt_pass_ms(&t, 1);
    HEARD("-a . ");
    cr_assert_eq(kv_next_deadline(t.db), 10 * KVI_SECOND_NS, "the machine may be suspended");
    kvt_pass_ms(&t, 3600000);
    HEARD("-b . ");
    kvt_pass_ms(&t, 1000); /* the store records that the value has expired */
    HEARD("");
    cr_assert_eq(kv_next_deadline(t.db), -1);
}

Test(api_watch_runner, a_canceled_request_loses_no_event, .init = begin, .fini = end)
{
    kv_result r = KV_RESULT_INIT;

    kvt_put_for(t.db, "k", "1", 700);
    follow(&h, t.db, "k", 0);
    HEARD("k=1 . ");
    FAILS(kv_watch_next(h.watch, 0, &r), KV_EBUSY, "same watch");
    FAILS(kvt_submit_watch(t.db, h.watch, on_event, &h, NULL), KV_EBUSY, "same watch");
    kvt_put(t.db, "k", "2");
    OK(kv_cancel(t.db, h.ticket));
    HEARD("!24 ");
    cr_assert_eq(kv_next_deadline(t.db), -1);
    EVENTS(h.watch, "k=2 . ");
    kv_result_free(&r);
}

Test(api_watch_runner, closing_cancels_the_request_and_its_event, .init = begin, .fini = end)
{
    kv_result r = KV_RESULT_INIT;
    kv_watch *other = kvt_watch(t.db, "other", 0);

    follow(&h, t.db, "k", 0);
    HEARD(". ");
    kv_watch_close(h.watch);
    HEARD("!24 ");
    follow(&h, t.db, "k", 0);
    EVENTS(other, ". ");
    /* The wait ends the request, and leaves its callback to kv_step(). */
    cr_assert_eq(kv_watch_next(other, 1, &r), KV_ENOTFOUND);
    cr_assert_eq(kv_cancel(t.db, h.ticket), KV_ENOTFOUND);
    cr_assert(readable(kv_pollfd(t.db)));
    kv_watch_close(h.watch);
    kv_watch_close(other);
    h.watch = NULL;
    kv_result_free(&r);
    kvt_store_reopen(&t, NULL);
    cr_assert_str_eq(h.events.text, "!24 ");
}

Test(api_watch_runner, a_callback_may_close_its_watch, .init = begin, .fini = end)
{
    kvt_put(t.db, "a", "1");
    kvt_put(t.db, "b", "1");
    h.closes_at = KV_EVENT_VALUE;
    follow(&h, t.db, "", KV_WATCH_PREFIX);
    HEARD("a=1 ");
    cr_assert_eq(t.db->store->watches.memory.kept.used, 0);
    cr_assert(kvi_list_empty(&t.db->store->lsm->snapshots));
}

static void block_in_callback(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_watch *w;

    o.flags = KV_WATCH_PREFIX;
    cr_assert(ticket != 0 && err == KV_OK);
    cr_assert_eq(kv_watch_open(t.db, &o, &w), KV_EDEADLK);
    cr_assert_eq(kv_watch_next(h.watch, 0, &r), KV_EDEADLK);
    kvt_events_add(user, err, result);
}

Test(api_watch_runner, invalid_requests_are_refused, .init = begin, .fini = end)
{
    kv_request q = KV_REQUEST_INIT;
    kvt_store elsewhere;

    h.watch = kvt_watch(t.db, "k", 0);
    FAILS(kvt_submit_watch(t.db, NULL, on_event, &h, NULL), KV_EINVAL, "kv_request.watch is NULL");
    FAILS(kvt_submit_watch(t.db, h.watch, NULL, &h, NULL), KV_EINVAL, "done is NULL");
    q.call = KV_REQUEST_GET;
    q.key = kvi_slice_of("k", 1);
    q.watch = h.watch;
    FAILS(kv_submit(t.db, &q, on_event, &h, NULL), KV_EINVAL, "kv_request.watch has no meaning");
    q.call = KV_REQUEST_WATCH;
    FAILS(kv_submit(t.db, &q, on_event, &h, NULL), KV_EINVAL, "kv_request.key has no meaning");
    kvt_store_start(&elsewhere, NULL);
    FAILS(kvt_submit_watch(elsewhere.db, h.watch, on_event, &h, NULL), KV_EINVAL, "another store");
    kvt_store_end(&elsewhere);
    OK(kvt_submit_watch(t.db, h.watch, block_in_callback, &h.events, NULL));
    HEARD(". ");
}

static void ignore_end(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user, (void)ticket, (void)r;
    OK(err);
}

Test(api_watch_runner, a_blocking_wait_runs_submitted_writes, .init = begin, .fini = end)
{
    kv_request put = KV_REQUEST_INIT;
    kv_result r = KV_RESULT_INIT;

    h.watch = kvt_watch(t.db, "k", 0);
    EVENTS(h.watch, ". ");
    put.call = KV_REQUEST_PUT;
    put.key = put.value = kvi_slice_of("k", 1);
    OK(kv_submit(t.db, &put, ignore_end, NULL, NULL));
    OK(kv_watch_next(h.watch, 5000, &r));
    cr_assert_eq(r.event, KV_EVENT_VALUE);
    kv_result_free(&r);
}

Test(api_watch_runner, a_waiting_request_does_not_keep_its_keyspace, .init = begin, .fini = end)
{
    kv *space;

    OK(kv_space(t.db, "s", NULL, &space));
    follow(&h, space, "k", 0);
    OK(kv_close(space));
    HEARD(". ");
    OK(kv_space_drop(t.db, "s"));
    HEARD("!9 ");
}

Test(api_watch_runner, a_watch_that_cannot_read_tries_again_by_a_timer, .init = begin, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;

    o.mode = KV_STEPPED;
    kvt_put_numbered(t.db, 0, 2000, "a value that fills some blocks");
    OK(kv_flush(t.db));
    kvt_rot_first(t.env.fs, "store", 100);
    kvt_store_reopen(&t, &o);
    follow(&h, t.db, "k00000", 0);
    HEARD("!7 ");
    cr_assert_eq(kv_next_deadline(t.db), KVI_SECOND_NS);
    kvt_pass_ms(&t, 1000);
    HEARD("");
    kvt_put(t.db, "k00000", "1");
    kvt_pass_ms(&t, 1000);
    HEARD("k00000=1 . ");
}

Test(api_watch_runner, a_listing_ends_although_each_step_loses_its_snapshot, .init = begin,
     .fini = end)
{
    kv_range last = KV_RANGE_INIT;

    kvt_put_numbered(t.db, 0, 1000, "v");
    follow(&h, t.db, "k", KV_WATCH_PREFIX);
    settle();
    h.events.text[0] = '\0';
    last.prefix = kvi_slice_of("k00999", 6);
    OK(kv_delete_range(t.db, &last, NULL, NULL));
    t.env.clock.step_ns = 1000; /* a step has time for one page */
    for (unsigned steps = 0; steps < 20; steps++) {
        OK(kv_step(t.db, 1));
        for (unsigned i = 0; i < 3; i++) {
            (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
            kvt_pass_ms(&t, 1000);
        }
        cr_assert(kvi_list_empty(&t.db->store->lsm->snapshots));
    }
    cr_assert_str_eq(h.events.text, "-k00999 . ", "the listing does not end");
}

Test(api_watch_runner, many_waiting_requests_leave_space_for_others, .init = begin, .fini = end)
{
    host *all = calloc(MANY, sizeof *all);
    kv_request put = KV_REQUEST_INIT;
    kv_statistics s = kvt_stats(t.db);
    size_t uncharged = t.env.alloc.bytes + (1 << 20) - s.memory_used;

    t.env.alloc.peak = 0;
    for (unsigned i = 0; i < MANY; i++)
        follow(&all[i], t.db, "k", 0);
    settle();
    put.call = KV_REQUEST_PUT;
    put.key = put.value = kvi_slice_of("k", 1);
    OK(kv_submit(t.db, &put, ignore_end, NULL, NULL));
    settle();
    s = kvt_stats(t.db);
    cr_assert_leq(s.memory_used, s.memory_limit);
    cr_assert_leq(t.env.alloc.peak, s.memory_used + uncharged);
    for (unsigned i = 0; i < MANY; i++) {
        cr_assert_str_eq(all[i].events.text, ". k=k . ");
        kv_watch_close(all[i].watch);
    }
    settle();
    cr_assert_str_eq(all[MANY - 1].events.text, ". k=k . !24 ");
    free(all);
}

static void close_and_submit(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket, (void)err, (void)r;
    kv_watch_close(h.watch);
    kvi_sim_alloc_reset(&t.env.alloc, 0, true);
    *(int *)user = kvt_submit_watch(t.db, h.watch, close_and_submit, user, NULL);
    kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
    h.watch = NULL;
}

static void count_event(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    cr_assert(err == KV_OK && r->event == KV_EVENT_VALUE);
    ++*(unsigned *)user;
}

Test(api_watch_runner, the_values_of_many_events_keep_the_budget)
{
    static const char value[200000];
    kv_options o = KV_OPTIONS_INIT;
    kv_watch *watches[100];
    unsigned events = 0;

    o.mode = KV_STEPPED;
    o.memory = (size_t)4 << 20;
    kvt_store_start(&t, &o);
    OK(kv_put(t.db, "k", 1, value, sizeof value, NULL, NULL));
    for (size_t i = 0; i < 100; i++) {
        watches[i] = kvt_watch(t.db, "k", 0);
        OK(kvt_submit_watch(t.db, watches[i], count_event, &events, NULL));
    }
    t.env.alloc.peak = 0;
    settle();
    cr_assert_eq(events, 100);
    cr_assert_leq(t.env.alloc.peak, o.memory);
    for (size_t i = 0; i < 100; i++)
        kv_watch_close(watches[i]);
    kvt_store_end(&t);
}

Test(api_watch_runner, a_closed_watch_cancels_a_request_without_memory, .init = begin, .fini = end)
{
    int err = KV_OK;

    h.watch = kvt_watch(t.db, "k", 0);
    OK(kvt_submit_watch(t.db, h.watch, close_and_submit, &err, NULL));
    settle();
    cr_assert_eq(err, KV_ECANCELED);
}
