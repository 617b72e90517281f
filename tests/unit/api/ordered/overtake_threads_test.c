/*
 * Gets overtake on one thread while a worker runs the other requests. Each must still return the
 * value of the last put that was submitted before it. Pages and durable puts keep the runner with
 * the worker. The values of one key are large, so results reach their limit and memtables fill.
 * Some calls block, and so compete with those threads for the runner.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "support/rng.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

#define REQUESTS  6000u
#define KEYS      8u
#define IN_FLIGHT 32u
#define MEMORY    (4u << 20)
#define LARGE_LEN (MEMORY / 32)

static _Atomic unsigned ended, wrong;

/** expected: the value of a get; NULL for other requests. */
static void check(void *expected, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    if (err != KV_OK)
        wrong += !expected || err != KV_ECANCELED;
    else if (expected)
        wrong += memcmp(r->values[0].data, expected, sizeof(unsigned)) != 0;
    ended++;
}

static void await(kv *db, unsigned count)
{
    while (ended < count)
        if (kv_step(db, 0) != KV_OK || kv_next_deadline(db) != 0)
            sched_yield();
}

/** Submits request number i, again whenever an earlier one has ended. Cancels some gets. */
static void submit(kv *db, const kv_request *q, unsigned i, unsigned *expected)
{
    uint64_t ticket;
    int err;

    while ((err = kv_submit(db, q, check, expected, &ticket)) == KV_EBUSY) {
        unsigned next = ended + 1;

        await(db, next < i ? next : i);
    }
    OK(err);
    if (expected && i % 16 == 0)
        (void)kv_cancel(db, ticket);
}

static void call_blocking(kv *db, const kv_request *q, unsigned *expected)
{
    kv_result r = KV_RESULT_INIT;
    int err = expected
                  ? kv_get(db, q->key.data, q->key.len, NULL, &r)
                  : kv_put(db, q->key.data, q->key.len, q->value.data, q->value.len, q->op, &r);

    check(expected, 0, err, &r);
    kv_result_free(&r);
}

static void run(uint8_t mode, uint32_t flags)
{
    const kv_options o = {.size = sizeof o,
                          .flags = flags,
                          .memory = MEMORY,
                          .mode = mode,
                          .workers = 2,
                          .durability = KV_OS};
    const kv_op durable = {.size = sizeof durable, .durability = KV_DISK};
    static unsigned expected[REQUESTS], value[LARGE_LEN / sizeof(unsigned)];
    unsigned values[KEYS] = {0};
    char dir[256];
    kvt_rng rng;
    kv *db;

    kvt_rng_init(&rng, mode + flags);
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, &o, &db));
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(db, &key, sizeof key, &values[key], sizeof values[key], NULL, NULL));
    ended = 0;
    for (unsigned i = 0; i < REQUESTS; i++) {
        unsigned key = (unsigned)kvt_rng_below(&rng, KEYS), dice = (unsigned)kvt_rng_below(&rng, 8);
        kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = {&key, sizeof key}};

        if (dice == 0) {
            q = (kv_request){.size = sizeof q, .call = KV_REQUEST_NEXT};
            OK(kv_iter_open(db, NULL, &q.iter));
        } else if (dice < 3) {
            values[key] = value[0] = i;
            q.call = KV_REQUEST_PUT;
            q.value = (kv_slice){value, key == 0 ? sizeof value : sizeof i};
            q.op = kvt_rng_below(&rng, 16) == 0 ? &durable : NULL;
        }
        expected[i] = values[key];
        if (!q.iter && kvt_rng_below(&rng, 16) == 0)
            call_blocking(db, &q, q.call == KV_REQUEST_GET ? &expected[i] : NULL);
        else
            submit(db, &q, i, q.call == KV_REQUEST_GET ? &expected[i] : NULL);
        kv_iter_close(q.iter);
        await(db, i > IN_FLIGHT ? i - IN_FLIGHT : 0);
    }
    await(db, REQUESTS);
    OK(kv_close(db));
    kvt_rmtree(dir);
    cr_assert_eq(wrong, 0, "mode %u, flags %u", mode, (unsigned)flags);
}

Test(api_overtake_threads, gets_see_exactly_the_earlier_puts, TAGS(clock), .timeout = 60)
{
    run(KV_THREADED, 0);
    run(KV_THREADED, KV_CALLBACKS_IN_STEP);
    run(KV_STEPPED, 0);
}

/* --- several threads -------------------------------------------------------------------------- */

#define THREADS 4u

static atomic_bool may_return;

static void hold_up(void *user, uint64_t ticket, int err, const kv_result *r)
{
    check(user, ticket, err, r);
    while (!may_return)
        sched_yield();
}

/** Submits a put of its own key, and then reads or deletes that key by a blocking call. */
static void *follow_own_puts(void *db)
{
    static _Atomic unsigned last_key;
    unsigned key = ++last_key;

    for (unsigned i = 0; i < 100; i++) {
        kv_request q = {.size = sizeof q, .call = KV_REQUEST_PUT, .key = {&key, sizeof key}};

        q.value = (kv_slice){&i, sizeof i};
        wrong += kv_submit(db, &q, check, NULL, NULL) != KV_OK;
        if (i % 2) {
            call_blocking(db, &q, &i);
        } else {
            wrong += kv_delete(db, &key, sizeof key, NULL, NULL) != KV_OK;
            wrong += kv_get(db, &key, sizeof key, NULL, NULL) != KV_ENOTFOUND;
        }
    }
    return NULL;
}

/* A callback may wait for a lock that the thread of a blocking call holds. */
Test(api_overtake_threads, blocking_calls_wait_for_no_callback, TAGS(clock), .timeout = 60)
{
    const kv_request first = {.size = sizeof first, .call = KV_REQUEST_PUT, .key = {"first", 5}};
    const kv_options o = {.size = sizeof o, .durability = KV_OS};
    char dir[256];
    kv *db;

    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, &o, &db));
    ended = 0;
    OK(kv_submit(db, &first, hold_up, NULL, NULL));
    await(db, 1);
    for (unsigned round = 0; round < 2; round++) {
        pthread_t threads[THREADS];

        for (unsigned i = 0; i < THREADS; i++)
            cr_assert_eq(pthread_create(&threads[i], NULL, follow_own_puts, db), 0);
        for (unsigned i = 0; i < THREADS; i++)
            cr_assert_eq(pthread_join(threads[i], NULL), 0);
        may_return = true; /* in the second round, the store's thread runs requests, too */
    }
    OK(kv_close(db));
    kvt_rmtree(dir);
    cr_assert_eq(wrong, 0);
}
