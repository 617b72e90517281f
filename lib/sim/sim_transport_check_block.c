/*
 * The checks (clauses) of a transport's blocking step, which must end after its timeout, at a wake,
 * and when a message arrives. See sim_transport_check.h. Time measurements are repeated, because a
 * busy machine can spoil one.
 */
#include "sim/sim_transport_check.h"

#include "system/os/thread.h"

#define TIMEOUT_MS 100u /* timeout of a step */
#define STEPS_MAX  200u /* more steps within TIMEOUT_MS mean that step does not block */
#define TRIES      3u
#define DELAY_NS   KVI_TCHECK_NS(30)

/* Returns a long timeout for a step that a wake or a message should end early. Such a step passes
 * if it takes less than half of this timeout. */
static uint64_t long_wait_ns(const kvi_tcheck *c)
{
    return 4 * kvi_tcheck_slack_ns(c);
}

/* Steps endpoint 0 until TIMEOUT_MS have passed. Returns the number of steps. Sets *answer to the
 * last result of a step that was not KV_OK. */
static unsigned wait_it_out(kvi_tcheck *c, uint64_t *took_ns, int *answer)
{
    uint64_t begin = kvi_tcheck_now(), passed = 0;
    unsigned steps = 0;

    while (passed < KVI_TCHECK_NS(TIMEOUT_MS) && steps <= STEPS_MAX) {
        int err = kvi_tcheck_step(c, 0, KVI_TCHECK_NS(TIMEOUT_MS) - passed);

        if (err)
            *answer = err;
        steps++;
        passed = kvi_tcheck_now() - begin;
    }
    *took_ns = passed;
    return steps;
}

/** Checks that the transport's step() blocks for about its timeout and then returns KV_OK. With a
 *  timeout of 0, step() must not block. */
int kvi_tcheck_timeout(kvi_tcheck *c)
{
    uint64_t took_ns = 0;
    unsigned tries;
    int answer = KV_OK;

    if (!c->end[0].transport.step)
        return KVI_TCHECK_NOT_APPLIES;
    kvi_tcheck_step_all_times(c, 0, 20);
    for (tries = 0; tries < TRIES; tries++) {
        uint64_t begin = kvi_tcheck_now();

        (void)kvi_tcheck_step(c, 0, 0);
        if (kvi_tcheck_now() - begin < kvi_tcheck_slack_ns(c))
            break;
    }
    if (tries == TRIES)
        return kvi_tcheck_fail(c, "a step that must not block took more than %u ms",
                               (unsigned)c->config.slack_ms);
    for (tries = 0; tries < TRIES; tries++) {
        if (wait_it_out(c, &took_ns, &answer) > STEPS_MAX)
            return kvi_tcheck_fail(
                c, "without messages, a step that may block returns at once, repeatedly");
        if (answer)
            return kvi_tcheck_fail(c, "a step without messages returned %d, not KV_OK", answer);
        if (took_ns < KVI_TCHECK_NS(TIMEOUT_MS) + kvi_tcheck_slack_ns(c))
            return 1;
    }
    return kvi_tcheck_fail(c, "a step with a timeout of %u ms took %u ms", TIMEOUT_MS,
                           (unsigned)(took_ns / KVI_TCHECK_NS(1)));
}

/* --- Wake ------------------------------------------------------------------------------------- */

/* The state of a thread that wakes endpoint 0 after a moment. If the step has no timeout, the
 * thread repeats the wake-up until the step has ended, so that the check itself never hangs. */
typedef struct waker {
    kvi_tcheck *check;
    kvi_os_notifier done;
    bool again;
} waker;

static void wake_later(void *user)
{
    waker *w = user;
    kv_transport *t = &w->check->end[0].transport;

    if (kvi_os_notifier_wait(&w->done, DELAY_NS))
        return;
    t->wake(t->self);
    while (w->again && !kvi_os_notifier_wait(&w->done, long_wait_ns(w->check)))
        t->wake(t->self);
}

/* Measures how long a step of endpoint 0 takes if another thread calls wake. The step may return
 * early spuriously, but not again and again. */
static int woken_step(kvi_tcheck *c, uint64_t timeout_ns, uint64_t *took_ns)
{
    waker w = {.check = c, .again = timeout_ns == UINT64_MAX};
    kvi_os_thread thread;
    unsigned steps = 0;
    uint64_t begin;
    int err;

    kvi_os_notifier_open(&w.done);
    begin = kvi_tcheck_now(); /* before the thread's delay begins, so its wake is never early */
    err = kvi_os_thread_start(&thread, "kv-test", wake_later, &w);
    if (!err) {
        do {
            (void)kvi_tcheck_step(c, 0, timeout_ns);
            *took_ns = kvi_tcheck_now() - begin;
        } while (*took_ns < DELAY_NS && ++steps < STEPS_MAX);
        kvi_os_notifier_set(&w.done);
        kvi_os_thread_join(&thread);
    }
    kvi_os_notifier_close(&w.done);
    (void)kvi_tcheck_step(c, 0, 0); /* consumes a wakeup that arrived late */
    if (steps == STEPS_MAX)
        return kvi_tcheck_fail(c, "a step that may block%s returns at once, repeatedly",
                               w.again ? " without a timeout" : "");
    return err ? kvi_tcheck_fail(c, "cannot start a thread") : 1;
}

static int wake_before(kvi_tcheck *c)
{
    kv_transport *t = &c->end[0].transport;

    for (unsigned i = 0; i < TRIES; i++) {
        uint64_t begin;

        kvi_tcheck_step_all_times(c, 0, 5);
        t->wake(t->self);
        begin = kvi_tcheck_now();
        (void)kvi_tcheck_step(c, 0, long_wait_ns(c));
        if (kvi_tcheck_now() - begin < long_wait_ns(c) / 2)
            return 1;
    }
    return kvi_tcheck_fail(c, "a step that starts after a wake still blocks");
}

/** Checks that a wake-up ends the transport's current step, or the next one if none is blocking. */
int kvi_tcheck_wake(kvi_tcheck *c)
{
    const uint64_t timeouts[] = {long_wait_ns(c), UINT64_MAX};

    if (!c->end[0].transport.step)
        return KVI_TCHECK_NOT_APPLIES;
    if (!wake_before(c))
        return 0;
    for (unsigned i = 0; i < 2; i++) {
        uint64_t took_ns = UINT64_MAX;

        for (unsigned tries = 0; took_ns > long_wait_ns(c) / 2; tries++) {
            if (tries == TRIES)
                return kvi_tcheck_fail(c, "a wake from another thread does not end a step that %s",
                                       i == 0 ? "blocks" : "blocks without a timeout");
            if (!woken_step(c, timeouts[i], &took_ns))
                return 0;
        }
    }
    return 1;
}

/* --- Messages --------------------------------------------------------------------------------- */

/* The state of a thread that runs endpoint 1, and sends from there to endpoint 0. */
typedef struct sender {
    kvi_tcheck *check;
    kvi_os_notifier done;
    uint32_t id;
} sender;

static void send_later(void *user)
{
    sender *s = user;
    kvi_tcheck *c = s->check;
    kvi_tcheck_message letter = {
        .from = 1, .address = c->config.addresses[0], .id = s->id, .len = 900};
    uint64_t wait_ns = DELAY_NS, sent = 0;

    while (!kvi_os_notifier_wait(&s->done, wait_ns)) {
        if (sent == 0 || kvi_tcheck_now() - sent > long_wait_ns(c)) {
            (void)kvi_tcheck_send(c, &letter);
            sent = kvi_tcheck_now();
        }
        (void)kvi_tcheck_step(c, 1, 0);
        wait_ns = KVI_TCHECK_NS(2);
    }
}

/* Measures how long endpoint 0 waits for a message that another thread sends. */
static int await_message(kvi_tcheck *c, uint64_t *took_ns)
{
    sender s = {.check = c, .id = kvi_tcheck_new_id(c)};
    kvi_os_thread thread;
    uint64_t begin = kvi_tcheck_now();
    int err;

    kvi_os_notifier_open(&s.done);
    err = kvi_os_thread_start(&thread, "kv-test", send_later, &s);
    while (!err && !kvi_tcheck_inbox_has(&c->end[0].inbox, s.id, 900) &&
           kvi_tcheck_now() - begin < kvi_tcheck_patience_ns(c))
        (void)kvi_tcheck_step(c, 0, long_wait_ns(c));
    *took_ns = kvi_tcheck_now() - begin;
    if (!err) {
        kvi_os_notifier_set(&s.done);
        kvi_os_thread_join(&thread);
    }
    kvi_os_notifier_close(&s.done);
    return err ? kvi_tcheck_fail(c, "cannot start a thread") : 1;
}

/** Checks that an arriving message ends a blocking call of the transport's step(). */
int kvi_tcheck_arrival(kvi_tcheck *c)
{
    uint64_t took_ns = 0;

    if (!c->end[0].transport.step)
        return KVI_TCHECK_NOT_APPLIES;
    for (unsigned tries = 0; tries < TRIES; tries++) {
        kvi_tcheck_step_all_times(c, 0, 5);
        if (!await_message(c, &took_ns) || !kvi_tcheck_none_damaged(c))
            return 0;
        if (took_ns < long_wait_ns(c) / 2)
            return 1;
    }
    return kvi_tcheck_fail(c, "a message from another thread does not end a blocked step: %u ms",
                           (unsigned)(took_ns / KVI_TCHECK_NS(1)));
}
