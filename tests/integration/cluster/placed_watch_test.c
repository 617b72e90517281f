/*
 * Watches of a placed store without a network, with real threads: each way in which a host runs the
 * store and takes events. tests/sim/cluster/watches/events_test.c has clusters.
 */
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "support/awaited.h"
#include "support/check.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/base.h"

#define PUTS        300u
#define PATIENCE_MS 20000

static kv *open_placed(const char *path, uint8_t mode, uint32_t flags)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.layout = KV_PLACED;
    o.mode = mode;
    o.flags = flags;
    OK(kv_open(path, &o, &db));
    return db;
}

static kv_watch *watch_key(kv *db)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_watch *watch;

    o.key = (kv_slice){"k", 1};
    OK(kv_watch_open(db, &o, &watch));
    return watch;
}

static int put_number(kv *db, unsigned number)
{
    return kv_put(db, "k", 1, &number, sizeof number, NULL, NULL);
}

static unsigned number_in(const kv_result *result)
{
    unsigned number = 0;

    if (result->event == KV_EVENT_VALUE && result->values[0].len == sizeof number)
        memcpy(&number, result->values[0].data, sizeof number);
    return number;
}

static void *count_up(void *db)
{
    for (unsigned i = 1; i <= PUTS; i++)
        if (put_number(db, i))
            abort();
    return NULL;
}

Test(placed_watch, a_thread_that_waits_follows_the_writes_of_another, TAGS(clock), .timeout = 120)
{
    kv *db = open_placed(NULL, KV_THREADED, 0);
    kv_watch *watch = watch_key(db);
    kv_result result = KV_RESULT_INIT;
    pthread_t writer;

    cr_assert_eq(pthread_create(&writer, NULL, count_up, db), 0);
    for (unsigned last = 0; last < PUTS;) {
        OK(kv_watch_next(watch, PATIENCE_MS, &result));
        if (result.event == KV_EVENT_CURRENT)
            continue;
        cr_assert_gt(number_in(&result), last);
        last = number_in(&result);
    }
    cr_assert_eq(pthread_join(writer, NULL), 0);
    cr_assert_eq(kv_close(db), KV_EBUSY);
    kv_watch_close(watch);
    OK(kv_close(db));
    cr_assert_eq(number_in(&result), PUTS); /* the result outlives the store */
    kv_result_free(&result);
}

/** A host whose callback asks again, and closes the watch at the last number. */
typedef struct host {
    kv *db;
    kv_watch *watch;
    unsigned last;
    atomic_uint wrong;
    _Atomic uint64_t ticket;
    sem_t closed;
} host;

static void take_event(void *user, uint64_t ticket, int err, const kv_result *result);

static void ask_host(host *h)
{
    kv_request q = KV_REQUEST_INIT;
    uint64_t ticket = 0;

    q.call = KV_REQUEST_WATCH;
    q.watch = h->watch;
    h->wrong += kv_submit(h->db, &q, take_event, h, &ticket) != KV_OK;
    h->ticket = ticket;
}

static void take_event(void *user, uint64_t ticket, int err, const kv_result *result)
{
    host *h = user;

    (void)ticket;
    h->wrong += err != KV_OK && err != KV_ECANCELED;
    if (!err && result->event != KV_EVENT_CURRENT) {
        h->wrong += number_in(result) <= h->last;
        h->last = number_in(result);
    }
    if (h->last < PUTS) {
        ask_host(h);
        return;
    }
    kv_watch_close(h->watch);
    h->wrong += number_in(result) != PUTS;
    (void)sem_post(&h->closed);
}

/* Runs the host's loop until the callback has closed the watch. */
static void step_until_closed(host *h)
{
    while (sem_trywait(&h->closed) != 0) {
        struct pollfd p = {.fd = kv_pollfd(h->db), .events = POLLIN};
        int64_t left_ns = kv_next_deadline(h->db);

        cr_assert_geq(poll(&p, 1, left_ns < 0 ? -1 : 1 + (int)((uint64_t)left_ns / KVI_MS_NS)), 0);
        OK(kv_step(h->db, 0));
    }
}

/* A cancellation follows each put. It may hit any request, and loses no event. */
static void follow_by_callbacks(uint8_t mode, uint32_t flags)
{
    host h = {.db = open_placed(NULL, mode, flags)};
    bool steps = mode == KV_STEPPED || flags != 0;

    cr_assert_eq(sem_init(&h.closed, 0, 0), 0);
    h.watch = watch_key(h.db);
    ask_host(&h);
    for (unsigned i = 1; i <= PUTS; i++) {
        int err;

        OK(put_number(h.db, i));
        err = kv_cancel(h.db, h.ticket);
        cr_assert(err == KV_OK || err == KV_ENOTFOUND);
        if (steps)
            OK(kv_step(h.db, 0));
    }
    if (steps)
        step_until_closed(&h);
    else
        cr_assert_eq(sem_wait(&h.closed), 0);
    OK(kv_close(h.db));
    cr_assert_eq(h.wrong, 0);
    (void)sem_destroy(&h.closed);
}

Test(placed_watch, callbacks_follow_the_writes_on_the_thread_of_the_store, TAGS(clock),
     .timeout = 120)
{
    follow_by_callbacks(KV_THREADED, 0);
}

Test(placed_watch, callbacks_follow_the_writes_in_the_loop_of_the_host, TAGS(clock), .timeout = 120)
{
    follow_by_callbacks(KV_THREADED, KV_CALLBACKS_IN_STEP);
    follow_by_callbacks(KV_STEPPED, 0);
}

Test(placed_watch, a_read_only_store_reports_its_keys_and_closing_cancels, TAGS(clock),
     .timeout = 120)
{
    kv_result result = KV_RESULT_INIT;
    kv_request q = KV_REQUEST_INIT;
    char dir[256];
    int code = KV_OK;
    kv *db;

    kvt_tmpdir(dir, sizeof dir);
    db = open_placed(dir, KV_THREADED, 0);
    OK(put_number(db, 7));
    OK(kv_close(db));
    db = open_placed(dir, KV_THREADED, KV_READ_ONLY);
    q.call = KV_REQUEST_WATCH;
    q.watch = watch_key(db);
    OK(kv_watch_next(q.watch, PATIENCE_MS, &result));
    cr_assert_eq(number_in(&result), 7);
    OK(kv_watch_next(q.watch, PATIENCE_MS, &result));
    cr_assert_eq(result.event, KV_EVENT_CURRENT);
    cr_assert_eq(kv_watch_next(q.watch, 1, &result), KV_ENOTFOUND);
    OK(kv_submit(db, &q, kvt_keep_code, &code, NULL));
    cr_assert_eq(kv_watch_next(q.watch, 0, &result), KV_EBUSY);
    kv_watch_close(q.watch);
    kv_result_free(&result);
    OK(kv_close(db));
    cr_assert_eq(code, KV_ECANCELED);
    kvt_rmtree(dir);
}
