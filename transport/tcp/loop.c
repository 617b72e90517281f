/*
 * The event loop as the other files use it: waiting, wake-up, time; see tcp.h, invariants 3 to 5.
 *
 * libuv counts time in milliseconds, a store in nanoseconds. So a step waits in one of two ways:
 *
 * 1. For a millisecond or more, libuv waits, in the system call that also fetches the events. The
 *    time is rounded down, and the store waits for the rest in its next step. From LONG_NS on it is
 *    rounded up, so that a timer of an idle store wakes it only once.
 * 2. For less, the step waits in kvi_tcp_system_loop_wait(), for exactly the time
 *    allowed. The loop then runs without waiting, which takes a second system call.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#define NS_PER_S UINT64_C(1000000000)
#define FOREVER  (NS_PER_S * 86400 * 365)
/* A wait of this length is rounded up to milliseconds, which saves two further polls. */
#define LONG_NS  KVI_TCP_MS(50)

int kvi_tcp_loop_open(kv_tcp *t)
{
    int err = kvi_tcp_system_loop_init(&t->loop);

    if (!err) {
        err = uv_async_init(&t->loop, &t->wakeup, NULL);
        if (err)
            (void)uv_loop_close(&t->loop);
    }
    if (err)
        return kvi_tcp_fail(err == UV_ENOMEM                       ? KV_ENOMEM
                            : err == UV_EMFILE || err == UV_ENFILE ? KV_EMFILE
                                                                   : KV_EIO,
                            "cannot create an event loop: %s", uv_strerror(err));
    (void)uv_timer_init(&t->loop, &t->alarm); /* cannot fail */
    kvi_tcp_system_loop_own(&t->loop, 1);
    t->due = KVI_TCP_NEVER;
    /* Registers libuv's wake-up descriptor with the kernel. Otherwise nothing could end the first
     * wait. */
    kvi_tcp_loop_run(t, 0);
    return KV_OK;
}

/* Runs the last callbacks of all closing handles. */
void kvi_tcp_loop_close(kv_tcp *t)
{
    uv_close((uv_handle_t *)&t->wakeup, NULL);
    uv_close((uv_handle_t *)&t->alarm, NULL);
    t->running = true;
    while (uv_run(&t->loop, UV_RUN_DEFAULT) != 0)
        ;
    t->running = false;
    kvi_tcp_system_loop_own(&t->loop, 0);
    (void)uv_loop_close(&t->loop);
}

void kvi_tcp_loop_wake(kv_tcp *t)
{
    if (!atomic_exchange(&t->woken, true))
        kvi_tcp_system_loop_wake(&t->wakeup);
}

void kvi_tcp_loop_touch(kv_tcp *t)
{
    if (!t->touched && !t->running)
        kvi_tcp_loop_wake(t);
    t->touched = true;
}

void kvi_tcp_due(kv_tcp *t, uint64_t at)
{
    if (at < t->due)
        t->due = at;
}

/* Stops the loop. libuv may run this timer just before it waits, and without uv_stop() it would
 * then wait without a limit. */
static void on_alarm(uv_timer_t *alarm)
{
    uv_stop(alarm->loop);
}

static void run_waiting(kv_tcp *t, uint64_t timeout_ns)
{
    uint64_t rounding_ns = timeout_ns >= LONG_NS ? KVI_TCP_MS(1) - 1 : 0;

    uv_update_time(&t->loop);
    (void)uv_timer_start(&t->alarm, on_alarm, (timeout_ns + rounding_ns) / KVI_TCP_MS(1), 0);
    (void)uv_run(&t->loop, UV_RUN_ONCE);
    (void)uv_timer_stop(&t->alarm);
}

static void wait_and_run(kv_tcp *t, uint64_t timeout_ns)
{
    if (timeout_ns > 0)
        kvi_tcp_system_loop_wait(&t->loop, timeout_ns);
    (void)uv_run(&t->loop, UV_RUN_NOWAIT);
}

void kvi_tcp_loop_run(kv_tcp *t, uint64_t timeout_ns)
{
    uint64_t left_ns = t->due > t->now ? t->due - t->now : 0;

    if (timeout_ns > left_ns)
        timeout_ns = left_ns;
    if (timeout_ns > FOREVER)
        timeout_ns = FOREVER;
    t->touched = false;
    t->running = true;
    if (timeout_ns >= KVI_TCP_MS(1))
        run_waiting(t, timeout_ns);
    else
        wait_and_run(t, timeout_ns);
    if (t->woken && atomic_exchange(&t->woken, false)) {
        kvi_tcp_resolver_take(t);
        kvi_tcp_credentials_take(t);
    }
    if (t->handshakes)
        kvi_tcp_connections_serve_handshakes(t);
    t->running = false;
    if (t->touched)
        kvi_tcp_loop_wake(t);
    t->now = uv_hrtime();
}

#endif
