/*
 * When kv_step() of a node wakes the host's event loop: for all work that it leaves, and not for
 * work that it does itself.
 */
#include "support/has_cluster.h"
#include "support/readable.h"
#include "unit/api/fixture.h"

#define CHAIN 20u

static kv_loop *loop;
static kv *db;
static kv_request get;
static void (*real_wake)(void *self);
static unsigned wakes, ended;

static void counted_wake(void *self)
{
    wakes++;
    real_wake(self);
}

/* Opens a node that is alone, without workers, and steps it until it has no work. */
static void begin(void)
{
    kv_transport t = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    OK(kv_loop_new(NULL, &loop));
    OK(kv_loop_transport(loop, &t));
    real_wake = t.wake;
    t.wake = counted_wake;
    policy.n = 1;
    o.policy = &policy;
    o.mode = KV_STEPPED;
    o.transport = &t;
    o.listen = "a";
    o.start = KV_CREATE;
    OK(kv_open(NULL, &o, &db));
    cr_assert_eq(kv_get(db, "key", 3, NULL, NULL), KV_ENOTFOUND);
    while (kv_next_deadline(db) == 0)
        OK(kv_step(db, 0));
    get = (kv_request)KV_REQUEST_INIT;
    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){"key", 3};
    wakes = ended = 0;
}

static void end(void)
{
    OK(kv_close(db));
    kv_loop_free(loop);
}

static void submit_next(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    cr_assert_eq(err, KV_ENOTFOUND);
    if (++ended < CHAIN)
        OK(kv_submit(db, &get, submit_next, user, NULL));
}

Test(api_step, a_request_of_a_callback_shows_in_the_descriptor, .fini = end)
{
    NEEDS_CLUSTER();
    begin();
    OK(kv_submit(db, &get, submit_next, NULL, NULL));
    while (ended < CHAIN) {
        cr_assert(readable(kv_pollfd(db)));
        OK(kv_step(db, 0));
    }
}

Test(api_step, requests_that_the_same_step_runs_wake_no_transport, .fini = end)
{
    NEEDS_CLUSTER();
    begin();
    OK(kv_submit(db, &get, submit_next, NULL, NULL));
    while (ended < CHAIN)
        OK(kv_step(db, 60 * KVI_SECOND_NS));
    cr_assert_lt(wakes, CHAIN / 2);
    OK(kv_submit(db, &get, submit_next, NULL, NULL));
    cr_assert(readable(kv_pollfd(db)), "callbacks were the last work of the step");
    while (ended == CHAIN)
        OK(kv_step(db, 0));
}
