/*
 * kv_cancel() with tickets that kv_submit() is about to return on another thread. Such a request
 * either is not found, or ends once like any other, whichever thread runs the callbacks.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "sim/scale.h"
#include "support/tags.h"
#include "unit/api/fixture.h"

static kv *db;
static _Atomic uint64_t next_ticket;
static _Atomic bool stop;
static _Atomic long ended;

static void note_end(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    atomic_fetch_add(&ended, 1);
}

static void *cancel_next(void *unused)
{
    while (!atomic_load(&stop))
        (void)kv_cancel(db, atomic_load(&next_ticket));
    return unused;
}

static void *step_all_the_time(void *unused)
{
    while (!atomic_load(&stop)) {
        OK(kv_step(db, 20 * KVI_US_NS)); /* so short that it leaves callbacks to the next step */
        if (kv_next_deadline(db) != 0)
            sched_yield();
    }
    return unused;
}

static void submit_while_canceling(const kv_options *o, long count)
{
    bool steps = o->mode == KV_STEPPED || (o->flags & KV_CALLBACKS_IN_STEP);
    kv_request get = KV_REQUEST_INIT;
    pthread_t canceler, stepper;
    long submitted = 0;

    OK(kv_open(NULL, o, &db));
    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){"k", 1};
    atomic_store(&next_ticket, 1);
    atomic_store(&stop, false);
    atomic_store(&ended, 0);
    cr_assert(pthread_create(&canceler, NULL, cancel_next, NULL) == 0);
    if (steps)
        cr_assert(pthread_create(&stepper, NULL, step_all_the_time, NULL) == 0);
    for (long i = 0; i < count; i++) {
        uint64_t ticket;
        int err = kv_submit(db, &get, note_end, NULL, &ticket);

        cr_assert(err == KV_OK || err == KV_EBUSY, "%s", kv_error_detail());
        if (err)
            continue;
        submitted++;
        atomic_store(&next_ticket, ticket + 1);
    }
    while (atomic_load(&ended) < submitted) /* no wake-up is lost */
        sched_yield();
    atomic_store(&stop, true);
    pthread_join(canceler, NULL);
    if (steps)
        pthread_join(stepper, NULL);
    OK(kv_close(db));
    cr_assert_eq(atomic_load(&ended), submitted);
}

Test(api_submit_threads, a_ticket_can_be_canceled_before_it_is_returned, TAGS(clock), .timeout = 60)
{
    const kv_options o = KV_OPTIONS_INIT;

    submit_while_canceling(&o, KVT_SCALED(300000));
}

Test(api_submit_threads, a_node_ends_each_request_once_in_every_mode, TAGS(clock), .timeout = 60)
{
    for (unsigned way = 0; way < 3; way++) {
        kv_options o = KV_OPTIONS_INIT;

        o.layout = KV_PLACED;
        o.mode = way == 1 ? KV_STEPPED : KV_THREADED;
        o.flags = way == 2 ? KV_CALLBACKS_IN_STEP : 0;
        submit_while_canceling(&o, KVT_SCALED(30000));
    }
}
