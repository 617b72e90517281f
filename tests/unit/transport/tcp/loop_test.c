/*
 * How a step of the TCP transport waits: for how long, and with which system calls.
 */
#undef _FORTIFY_SOURCE /* it defines ppoll() in the header */
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <sys/select.h>
#include <sys/uio.h>
#include <unistd.h>

#include "support/skip.h"

#define US UINT64_C(1000)

static unsigned ppolls;

/* Replaces the function of the C library in this program, and counts the transport's calls. */
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout, const sigset_t *mask)
{
    struct pollfd *volatile first = fds; /* some versions of glibc declare fds as only written */
    int fd = first->fd;
    fd_set readable;

    ppolls++;
    cr_assert(count == 1 && fd < FD_SETSIZE);
    FD_ZERO(&readable);
    FD_SET(fd, &readable);
    return pselect(fd + 1, &readable, NULL, NULL, timeout, mask);
}

/* The next write of a thread other than the loop's can be made to return late, as if that thread
 * were preempted. */
static struct {
    atomic_bool is_armed;
    pthread_t loop;
    uv_sem_t written, resume;
    atomic_uint yields;
} preemption;

ssize_t write(int fd, const void *bytes, size_t len)
{
    ssize_t n = writev(fd, &(struct iovec){(void *)(uintptr_t)bytes, len}, 1);

    if (preemption.is_armed && !pthread_equal(pthread_self(), preemption.loop) &&
        atomic_exchange(&preemption.is_armed, false)) {
        uv_sem_post(&preemption.written);
        uv_sem_wait(&preemption.resume);
    }
    return n;
}

/* Ends a spin, which would otherwise last forever. */
int sched_yield(void)
{
    if (preemption.yields++ == 0 && pthread_equal(pthread_self(), preemption.loop))
        uv_sem_post(&preemption.resume);
    return 0;
}

static void preempt_next_writer(void)
{
    if (uv_version() >= 0x012d00)
        SKIP("only a libuv before 1.45 is known to be woken by write()");
    cr_assert(uv_sem_init(&preemption.written, 0) == 0 && uv_sem_init(&preemption.resume, 0) == 0);
    preemption.loop = pthread_self();
    preemption.yields = 0;
    preemption.is_armed = true;
}

static void *wake(void *end)
{
    const struct kvt_end *e = end;

    e->t.wake(e->t.self);
    return NULL;
}

Test(transport_tcp_loop, a_step_does_not_wait_for_the_thread_that_wakes_it, TAGS(clock),
     .fini = kvt_ends_close, .timeout = 60)
{
    struct kvt_end *e = kvt_end_open(NULL);
    pthread_t waker;

    kvt_turn();
    preempt_next_writer();
    cr_assert_eq(pthread_create(&waker, NULL, wake, e), 0);
    uv_sem_wait(&preemption.written);
    cr_assert_eq(e->t.step(e->t.self, UINT64_MAX), KV_OK);
    cr_assert_eq(preemption.yields, 0);
    (void)wake(e); /* is not lost while the first wake is unfinished */
    cr_assert_eq(e->t.step(e->t.self, UINT64_MAX), KV_OK);
    uv_sem_post(&preemption.resume);
    cr_assert_eq(pthread_join(waker, NULL), 0);
}

/* Steps until the time has passed, as a store does for a timer. Returns the number of steps. */
static unsigned wait_out(struct kvt_end *e, uint64_t timeout_ns)
{
    uint64_t now = uv_hrtime(), end = now + timeout_ns;
    unsigned steps = 0;

    for (; now < end; now = uv_hrtime(), steps++)
        cr_assert_eq(e->t.step(e->t.self, end - now), KV_OK);
    return steps;
}

Test(transport_tcp_loop, a_message_is_awaited_and_fetched_in_one_call, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    unsigned before;

    cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    before = ppolls;
    for (unsigned sent = 2; sent <= 100; sent++) {
        cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
        while (b->taken < sent)
            cr_assert_eq(b->t.step(b->t.self, sent % 2 ? UINT64_MAX : 1500 * US), KV_OK);
    }
    cr_assert_lt(ppolls - before, 10); /* a deadline of the transport may be near */
}

Test(transport_tcp_loop, a_wait_of_any_length_neither_spins_nor_hangs, TAGS(clock),
     .fini = kvt_ends_close, .timeout = 60)
{
    struct kvt_end *e = kvt_end_open(NULL);

    for (uint64_t timeout_ns = 100 * US; timeout_ns < 4000 * US; timeout_ns += 130 * US)
        cr_assert_leq(wait_out(e, timeout_ns), 5, "%u us", (unsigned)(timeout_ns / US));
}

/* A step may also end at a deadline of the transport, or when libuv's clock has just ticked. */
Test(transport_tcp_loop, a_long_wait_takes_one_step, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    unsigned tries = 0;

    while (wait_out(e, 100900 * US) > 1)
        cr_assert_lt(++tries, 8);
}

#endif
