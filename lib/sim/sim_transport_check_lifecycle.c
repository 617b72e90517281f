/*
 * The checks (clauses) of the lifecycle of a transport: start, flow control, stop, restart, and use
 * by several threads. See sim_transport_check.h.
 */
#include "sim/sim_transport_check.h"

#include <string.h>

#include "system/base/rng.h"
#include "system/os/thread.h"

#define REFUSED_MAX 8u   /* messages that may still be delivered after a KV_EBUSY */
#define THREADS_MS  300u /* the least time that the threads run */
#define RESTART_MS  20u  /* time between two restarts of the endpoint that keeps restarting */

/** Checks that the fields of each endpoint's kv_transport are valid. */
int kvi_tcheck_fields(kvi_tcheck *c)
{
    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        const kv_transport *t = &c->end[i].transport;

        if (t->size != sizeof *t ||
            (t->flags & ~(uint32_t)(KV_TRANSPORT_ANSWERS | KV_TRANSPORT_REPORTS)))
            return kvi_tcheck_fail(c, "size differs from KV_TRANSPORT_INIT, or a flag is unknown");
        if (t->max_message < 1200)
            return kvi_tcheck_fail(c, "max_message is %zu, less than 1,200", t->max_message);
        if (!t->start || !t->send || !t->stop)
            return kvi_tcheck_fail(c, "start, send or stop is missing");
        if (t->step && !t->wake)
            return kvi_tcheck_fail(c, "step is set, but wake is missing");
    }
    return 1;
}

/* Checks that start fails with want. If it succeeds, stops the endpoint again. */
static int must_refuse(kvi_tcheck *c, unsigned i, const char *address, int want, const char *why)
{
    bool was_started = c->end[i].started;
    int err = kvi_tcheck_start(c, i, address);

    if (err == want)
        return 1;
    if (!err || was_started)
        kvi_tcheck_stop(c, i);
    return kvi_tcheck_fail(c, "start %s returned %d, not %d", why, err, want);
}

/** Checks that the transport's start function refuses an address that is in use or invalid, and a
 *  second start. A refused start has no effect. */
int kvi_tcheck_starting(kvi_tcheck *c)
{
    const kv_transport_check_config *config = &c->config;
    int err = kvi_tcheck_start(c, 0, config->addresses[0]);

    if (err)
        return kvi_tcheck_fail(c, "start at \"%s\" returned %d", config->addresses[0], err);
    if (!must_refuse(c, 0, config->addresses[1], KV_EINUSE, "of a started transport") ||
        !must_refuse(c, 2, config->addresses[0], KV_EINUSE, "at an address in use"))
        return 0;
    if (config->invalid && !must_refuse(c, 2, config->invalid, KV_EINVAL, "at an invalid address"))
        return 0;
    return kvi_tcheck_start_all(c) && kvi_tcheck_transfer(c, 0, 1, 100) &&
           kvi_tcheck_transfer(c, 1, 0, 100) && kvi_tcheck_transfer(c, 2, 0, 100);
}

/* --- KV_EBUSY --------------------------------------------------------------------------------- */

/* Sends from endpoint 0 to endpoint 1 until endpoint 1 has refused a message. */
static int provoke_refusal(kvi_tcheck *c, uint32_t *id)
{
    kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1], .len = 600};
    uint64_t begin = kvi_tcheck_now();

    kvi_tcheck_inbox_refuse(&c->end[1].inbox, 0);
    while (kvi_tcheck_inbox_refused(&c->end[1].inbox, id) == 0) {
        if (kvi_tcheck_now() - begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(c, "no message arrived that could be refused");
        letter.id = kvi_tcheck_new_id(c);
        (void)kvi_tcheck_send(c, &letter);
        kvi_tcheck_step_all_times(c, 1, 20);
    }
    return 1;
}

/* Checks that further messages of the refused sender wait in the transport, and that those of
 * other senders arrive. */
static int holds_back(kvi_tcheck *c)
{
    kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1], .len = 600};
    unsigned before = kvi_tcheck_inbox_refused(&c->end[1].inbox, NULL), after;

    for (unsigned i = 0; i < 2 * REFUSED_MAX; i++) {
        letter.id = kvi_tcheck_new_id(c);
        (void)kvi_tcheck_send(c, &letter);
        kvi_tcheck_step_all_times(c, 1, 2);
    }
    if (!kvi_tcheck_transfer(c, 2, 1, 400))
        return 0;
    after = kvi_tcheck_inbox_refused(&c->end[1].inbox, NULL);
    if (c->end[1].transport.resume && after > before + REFUSED_MAX)
        return kvi_tcheck_fail(
            c, "%u more messages of a peer were delivered after KV_EBUSY, before resume",
            after - before);
    return 1;
}

/* Waits until the refused message is delivered, without sending it again. */
static int await_refused(kvi_tcheck *c, uint32_t id)
{
    uint64_t begin = kvi_tcheck_now();

    while (!kvi_tcheck_inbox_has(&c->end[1].inbox, id, 600)) {
        if (kvi_tcheck_now() - begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(c, "the refused message was not delivered after resume");
        kvi_tcheck_step_all(c, 1);
    }
    return 1;
}

/** Checks that when a delivery is refused with KV_EBUSY, the transport stops reading from that one
 *  peer until resume() is called. It must then deliver the refused message. */
int kvi_tcheck_busy(kvi_tcheck *c)
{
    kv_transport *t = &c->end[1].transport;
    char from[KVI_TCHECK_ADDRESS];
    uint32_t id = 0;

    if (!kvi_tcheck_transfer(c, 0, 1, 600))
        return 0;
    kvi_tcheck_inbox_from(&c->end[1].inbox, from);
    if (!provoke_refusal(c, &id) || !holds_back(c))
        return 0;
    kvi_tcheck_inbox_refuse(&c->end[1].inbox, -1);
    if (t->resume && from[0]) {
        t->resume(t->self, from);
        if (!await_refused(c, id))
            return 0;
    }
    return kvi_tcheck_none_damaged(c) && kvi_tcheck_transfer(c, 0, 1, 601);
}

/* --- Stop ------------------------------------------------------------------------------------- */

/* Returns 1 if no message was delivered after stop; otherwise 0, with the reason in c->detail. */
static int none_late(kvi_tcheck *c)
{
    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        kvi_tcheck_inbox *in = &c->end[i].inbox;
        unsigned late;

        kvi_os_mutex_lock(&in->lock);
        late = in->late;
        kvi_os_mutex_unlock(&in->lock);
        if (late)
            return kvi_tcheck_fail(c, "%u messages were delivered after stop had returned", late);
    }
    return 1;
}

/** Checks that no message is delivered after the transport's stop(), whether it was sent before or
 *  after the stop. */
int kvi_tcheck_stopping(kvi_tcheck *c)
{
    kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1], .len = 300};

    for (unsigned i = 0; i < 40; i++) {
        letter.id = kvi_tcheck_new_id(c);
        (void)kvi_tcheck_send(c, &letter);
        if (i == 20)
            kvi_tcheck_stop(c, 1);
        if (i > 20)
            kvi_tcheck_step_all_times(c, 0, 3);
    }
    kvi_tcheck_step_all_times(c, 2, 20);
    return none_late(c) && kvi_tcheck_transfer(c, 0, 2, 300) && kvi_tcheck_no_send_blocked(c);
}

/** Checks that a stopped transport can start again, and that its address is free for others. */
int kvi_tcheck_restart(kvi_tcheck *c)
{
    kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1], .len = 200};
    int err;

    kvi_tcheck_stop(c, 1);
    kvi_tcheck_stop(c, 2);
    err = kvi_tcheck_start(c, 2, c->config.addresses[1]);
    if (err)
        return kvi_tcheck_fail(c, "start at the address of a stopped transport returned %d", err);
    letter.id = kvi_tcheck_new_id(c);
    if (!kvi_tcheck_send_until_received(c, 2, &letter))
        return 0;
    kvi_tcheck_stop(c, 2);
    return kvi_tcheck_start_all(c) && kvi_tcheck_transfer(c, 0, 1, 100) &&
           kvi_tcheck_transfer(c, 1, 0, 1000) && kvi_tcheck_transfer(c, 2, 1, 1000) && none_late(c);
}

/* --- Threads ---------------------------------------------------------------------------------- */

/* An endpoint that runs on a thread of its own. */
typedef struct runner {
    kvi_tcheck *check;
    kvi_os_notifier *done;
    kvi_os_thread thread;
    unsigned end;
    bool restarts;
    int err; /* the result of a failed restart */
} runner;

static void run_end(void *user)
{
    runner *r = user;
    kvi_tcheck *c = r->check;
    kvi_rng rng;
    uint64_t born = kvi_tcheck_now();

    kvi_rng_init(&rng, r->end + 1);
    while (!r->err && !kvi_os_notifier_wait(r->done, 0)) {
        kvi_tcheck_message letter = {.from = r->end, .id = kvi_tcheck_new_id(c)};

        letter.address = c->config.addresses[kvi_rng_below(&rng, KVI_TCHECK_ENDPOINTS)];
        letter.len = KVI_TCHECK_HEADER + (size_t)kvi_rng_below(&rng, 3000);
        letter.len = kvi_min_size(letter.len, c->largest);
        letter.scramble = true;
        (void)kvi_tcheck_send(c, &letter);
        if (c->end[r->end].transport.step)
            (void)kvi_tcheck_step(c, r->end, KVI_TCHECK_NS(1));
        else
            (void)kvi_os_notifier_wait(r->done, KVI_TCHECK_NS(1));
        if (r->restarts && kvi_tcheck_now() - born > KVI_TCHECK_NS(RESTART_MS)) {
            kvi_tcheck_stop(c, r->end);
            r->err = kvi_tcheck_start(c, r->end, c->config.addresses[r->end]);
            born = kvi_tcheck_now();
        }
    }
}

/* Returns whether the two endpoints that do not restart have each heard from the other. */
static bool both_heard(kvi_tcheck *c)
{
    return kvi_tcheck_inbox_count(&c->end[0].inbox, 1) > 0 &&
           kvi_tcheck_inbox_count(&c->end[1].inbox, 0) > 0;
}

/* Calls wake on the two endpoints that do not restart, for at least THREADS_MS. Continues until
 * each has heard from the other, or the check's timeout has passed. */
static void wake_both(kvi_tcheck *c)
{
    uint64_t deadline = kvi_tcheck_now() + kvi_tcheck_patience_ns(c);
    kvi_os_notifier pause;

    kvi_os_notifier_open(&pause);
    for (unsigned i = 0; i < THREADS_MS || (!both_heard(c) && kvi_tcheck_now() < deadline); i++) {
        kv_transport *t = &c->end[i % 2].transport;

        if (t->wake)
            t->wake(t->self);
        (void)kvi_os_notifier_wait(&pause, KVI_TCHECK_NS(1));
    }
    kvi_os_notifier_close(&pause);
}

/** Each endpoint runs on its own thread and sends to all others, while one of them restarts
 *  repeatedly. */
int kvi_tcheck_threads(kvi_tcheck *c)
{
    runner runners[KVI_TCHECK_ENDPOINTS] = {{0}};
    kvi_os_notifier done;
    unsigned started = 0;
    int err = KV_OK;

    kvi_os_notifier_open(&done);
    for (; started < KVI_TCHECK_ENDPOINTS && !err; started += !err) {
        runner *r = &runners[started];

        *r = (runner){.check = c, .done = &done, .end = started, .restarts = started == 2};
        err = kvi_os_thread_start(&r->thread, "kv-test", run_end, r);
    }
    if (!err)
        wake_both(c);
    kvi_os_notifier_set(&done);
    while (started-- > 0)
        kvi_os_thread_join(&runners[started].thread);
    kvi_os_notifier_close(&done);
    if (err)
        return kvi_tcheck_fail(c, "cannot start a thread");
    if (runners[2].err)
        return kvi_tcheck_fail(c, "start after stop returned %d", runners[2].err);
    if (!both_heard(c))
        return kvi_tcheck_fail(c, "no message arrived while each endpoint ran on its own thread");
    if (!kvi_tcheck_none_damaged(c) || !none_late(c) || !kvi_tcheck_no_send_blocked(c))
        return 0;
    kvi_tcheck_begin(c); /* start afresh: the threads may have used up the message ids */
    return kvi_tcheck_transfer(c, 0, 1, 500);
}

/** Checks that a transport with a step function delivers messages only inside that function. Covers
 *  the deliveries during all earlier checks. */
int kvi_tcheck_inside(kvi_tcheck *c)
{
    if (!c->end[0].transport.step)
        return KVI_TCHECK_NOT_APPLIES;
    if (!kvi_tcheck_transfer(c, 0, 1, 500) || !kvi_tcheck_transfer(c, 1, 1, 500))
        return 0;
    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        kvi_tcheck_inbox *in = &c->end[i].inbox;
        unsigned outside;

        kvi_os_mutex_lock(&in->lock);
        outside = in->outside;
        kvi_os_mutex_unlock(&in->lock);
        if (outside)
            return kvi_tcheck_fail(c, "%u messages were delivered while no step was running",
                                   outside);
    }
    return 1;
}
