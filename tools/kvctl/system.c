/*
 * The calls of Linux, and their substitutes: see system.h.
 */
#include "system.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>

int kvctl_close_on_exec(int fd)
{
    if (fd >= 0)
        (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    return fd;
}

#if defined(__linux__) && !defined(KVI_SUBSTITUTES)

#include <sys/prctl.h>

int kvctl_await_signal(const sigset_t *signals, int64_t wait_ms)
{
    const struct timespec wait = {(time_t)(wait_ms / 1000), (long)(wait_ms % 1000) * 1000 * 1000};

    return sigtimedwait(signals, NULL, &wait);
}

int kvctl_cond_init(pthread_cond_t *cond, clockid_t *clock)
{
    pthread_condattr_t attr;
    int err;

    *clock = CLOCK_MONOTONIC;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, *clock);
    err = pthread_cond_init(cond, &attr);
    pthread_condattr_destroy(&attr);
    return err;
}

void kvctl_adopt_orphans(void)
{
    prctl(PR_SET_CHILD_SUBREAPER, 1L, 0L, 0L, 0L);
}

bool kvctl_has_orphans(pid_t group)
{
    (void)group;
    return false;
}

#else

#define STEP_MS 10

static bool is_pending(const sigset_t *signals)
{
    sigset_t pending;

    sigpending(&pending);
    for (int number = 1; number < NSIG; number++)
        if (sigismember(signals, number) == 1 && sigismember(&pending, number) == 1)
            return true;
    return false;
}

static int64_t now_ms(void)
{
    struct timespec now = {0};

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000 / 1000;
}

int kvctl_await_signal(const sigset_t *signals, int64_t wait_ms)
{
    int64_t begin_ms = now_ms();
    int number;

    while (!is_pending(signals)) {
        int64_t left_ms = wait_ms - (now_ms() - begin_ms);

        if (left_ms <= 0)
            return -1;
        poll(NULL, 0, left_ms < STEP_MS ? (int)left_ms : STEP_MS);
    }
    return sigwait(signals, &number) == 0 ? number : -1;
}

int kvctl_cond_init(pthread_cond_t *cond, clockid_t *clock)
{
    *clock = CLOCK_REALTIME;
    return pthread_cond_init(cond, NULL);
}

void kvctl_adopt_orphans(void)
{
}

bool kvctl_has_orphans(pid_t group)
{
    return kill(-group, 0) == 0 || errno == EPERM; /* they may belong to another user */
}

#endif
