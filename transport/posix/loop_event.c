/*
 * The event that an idle store waits for; see the header for the contract.
 */
#include "loop/event.h"

#include <errno.h>
#include <fcntl.h>
#include <kv.h>
#include <time.h>
#include <unistd.h>

#include "standard_fds.h"

#define NS_PER_S UINT64_C(1000000000)
#define FOREVER  (NS_PER_S * 86400 * 365) /* a timeout above a year is none */

/* Uses the monotonic clock, because the wall clock may jump. */
bool kvi_loop_event_init(struct kvi_loop_event *b)
{
    pthread_condattr_t attr;
    bool ok = true;

    b->rung = false;
    b->fd = b->fill_fd = -1;
    if (pthread_condattr_init(&attr) != 0)
        return false;
#ifndef __APPLE__
    ok = pthread_condattr_setclock(&attr, CLOCK_MONOTONIC) == 0;
#endif
    ok = ok && pthread_cond_init(&b->was_rung, &attr) == 0;
    (void)pthread_condattr_destroy(&attr);
    return ok;
}

void kvi_loop_event_deinit(struct kvi_loop_event *b)
{
    kvi_loop_event_reset(b);
    (void)pthread_cond_destroy(&b->was_rung);
}

static void fill(int fd)
{
    while (write(fd, "!", 1) < 0 && errno == EINTR)
        ;
}

static void drain(int fd)
{
    char byte;

    while (read(fd, &byte, 1) < 0 && errno == EINTR)
        ;
}

void kvi_loop_event_set(struct kvi_loop_event *b, bool rung)
{
    if (rung == b->rung)
        return;
    b->rung = rung;
    if (rung)
        (void)pthread_cond_signal(&b->was_rung);
    if (b->fd >= 0 && rung)
        fill(b->fill_fd);
    else if (b->fd >= 0)
        drain(b->fd);
}

static uint64_t now_ns(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static int wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t end_ns)
{
#ifdef __APPLE__ /* its condition variables have no monotonic clock */
    uint64_t now = now_ns(), left_ns = end_ns > now ? end_ns - now : 1;
    struct timespec left = {(time_t)(left_ns / NS_PER_S), (long)(left_ns % NS_PER_S)};

    return pthread_cond_timedwait_relative_np(cond, lock, &left);
#else
    struct timespec end = {(time_t)(end_ns / NS_PER_S), (long)(end_ns % NS_PER_S)};

    return pthread_cond_timedwait(cond, lock, &end);
#endif
}

void kvi_loop_event_wait(struct kvi_loop_event *b, kvi_transport_mutex *lock, uint64_t timeout_ns)
{
    uint64_t end_ns;
    int err = 0;

    if (b->rung || timeout_ns == 0)
        return;
    if (timeout_ns > FOREVER) {
        while (!b->rung)
            (void)pthread_cond_wait(&b->was_rung, lock);
        return;
    }
    end_ns = now_ns() + timeout_ns;
    while (!b->rung && !err)
        err = wait_until(&b->was_rung, lock, end_ns);
}

/* Opens a pipe. Neither end blocks, and programs that the host executes do not inherit them. */
static bool open_pipe(int ends[2])
{
    (void)kvi_transport_fill_standard();
    if (pipe(ends) != 0)
        return false;
    ends[0] = kvi_transport_above_standard(ends[0]);
    ends[1] = kvi_transport_above_standard(ends[1]);
    for (int i = 0; i < 2; i++)
        if (fcntl(ends[i], F_SETFL, O_NONBLOCK) != 0 || fcntl(ends[i], F_SETFD, FD_CLOEXEC) != 0) {
            (void)close(ends[0]);
            (void)close(ends[1]);
            return false;
        }
    return true;
}

int kvi_loop_event_fd(struct kvi_loop_event *b)
{
    int ends[2];

    if (b->fd < 0 && open_pipe(ends)) {
        b->fd = ends[0];
        b->fill_fd = ends[1];
        kv_close_on_fork(b->fd, 1);
        kv_close_on_fork(b->fill_fd, 1);
        if (b->rung)
            fill(b->fill_fd);
    }
    return b->fd;
}

void kvi_loop_event_reset(struct kvi_loop_event *b)
{
    b->rung = false;
    if (b->fd >= 0) {
        kv_close_on_fork(b->fd, 0);
        kv_close_on_fork(b->fill_fd, 0);
        (void)close(b->fd);
        (void)close(b->fill_fd);
    }
    b->fd = b->fill_fd = -1;
}
