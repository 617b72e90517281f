/*
 * The event loop and the threads of the TCP transport in a POSIX process; see tcp/system.h for the
 * contract.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <dlfcn.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/select.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/prctl.h>
#include <sys/syscall.h>
#endif

/* Occupies the descriptors 0 to 2 first. libuv's descriptors cannot be moved later, and libuv
 * aborts when it closes a standard one. */
int kvi_tcp_system_loop_init(uv_loop_t *loop)
{
    int err;

    if (!kvi_transport_fill_standard())
        return -errno;
    err = uv_loop_init(loop);
    /* Older versions of libuv leave the epoll descriptor open if a later step fails. In the other
     * cases the field is -1, or still 0. */
    if (err && loop->backend_fd > STDERR_FILENO)
        (void)close(loop->backend_fd);
    return err;
}

/* libuv has no function that returns its descriptors, but these fields of its public header are the
 * same in all versions 1.x. */
void kvi_tcp_system_loop_own(uv_loop_t *loop, int yes)
{
    const int fds[] = {
        loop->backend_fd,       loop->async_io_watcher.fd, loop->async_wfd,
        loop->signal_pipefd[0], loop->signal_pipefd[1],
    };

    for (size_t i = 0; i < sizeof fds / sizeof fds[0]; i++)
        kv_close_on_fork(fds[i], yes);
}

/* Before libuv 1.45, a woken loop spins until the sender has left uv_async_send(). A real-time loop
 * never lets a preempted sender do so. The loop also wakes if only its descriptor is written, which
 * is an eventfd or a pipe in all those versions. */
void kvi_tcp_system_loop_wake(uv_async_t *wakeup)
{
    static const uint64_t one = 1;
    const uv_loop_t *loop = wakeup->loop;
    int fd = loop->async_wfd >= 0 ? loop->async_wfd : loop->async_io_watcher.fd;

    if (uv_version() >= 0x012d00)
        (void)uv_async_send(wakeup);
    else
        while (write(fd, &one, sizeof one) < 0 && errno == EINTR)
            ;
}

void kvi_tcp_system_loop_wait(uv_loop_t *loop, uint64_t timeout_ns)
{
    const struct timespec end = {.tv_nsec = (long)timeout_ns};
    int fd = uv_backend_fd(loop);
    bool fits = fd < FD_SETSIZE; /* otherwise the wait lasts for the whole timeout */
    fd_set readable;

#if !defined(__APPLE__) && !defined(KVI_SUBSTITUTES) /* ppoll() may be missing, or refused */
    if (ppoll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, &end, NULL) >= 0 || errno == EINTR)
        return;
#endif
    FD_ZERO(&readable);
    if (fits)
        FD_SET((unsigned short)fd, &readable); /* musl converts it to an unsigned type */
    (void)pselect(fits ? fd + 1 : 0, &readable, NULL, NULL, &end, NULL);
}

/* Starts the thread with all signals blocked except those of a crash, like the library's own
 * threads. */
bool kvi_tcp_thread_start(void *(*fn)(void *arg), void *arg, uv_thread_t *joinable)
{
    static const int crashes[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS, SIGABRT};
    sigset_t blocked, host;
    pthread_attr_t detached;
    pthread_t thread;
    int err = pthread_attr_init(&detached);

    if (err)
        return false;
    (void)sigfillset(&blocked);
    for (size_t i = 0; i < sizeof crashes / sizeof crashes[0]; i++)
        (void)sigdelset(&blocked, crashes[i]);
    (void)pthread_attr_setdetachstate(&detached, PTHREAD_CREATE_DETACHED);
    (void)pthread_sigmask(SIG_SETMASK, &blocked, &host);
    err = pthread_create(joinable ? joinable : &thread, joinable ? NULL : &detached, fn, arg);
    (void)pthread_sigmask(SIG_SETMASK, &host, NULL);
    (void)pthread_attr_destroy(&detached);
    return err == 0;
}

/* A real-time thread could starve the application's threads; see lib/system/os/posix/thread.c. */
static void leave_real_time(void)
{
    struct sched_param param = {0};
    int own = SCHED_OTHER;

#ifdef __linux__
    own = (int)syscall(SYS_sched_getscheduler, 0);
#else
    (void)pthread_getschedparam(pthread_self(), &own, &param);
    param.sched_priority =
        (sched_get_priority_min(SCHED_OTHER) + sched_get_priority_max(SCHED_OTHER)) / 2;
#endif
    if (own == SCHED_FIFO || own == SCHED_RR)
        (void)pthread_setschedparam(pthread_self(), SCHED_OTHER, &param);
}

void kvi_tcp_thread_begin(const char *name)
{
    leave_real_time();
#if defined(__linux__) && !defined(KVI_SUBSTITUTES)
    (void)prctl(PR_SET_NAME, name, 0, 0, 0);
#elif defined(__APPLE__)
    (void)pthread_setname_np(name);
#else
    (void)pthread_setname_np(pthread_self(), name);
#endif
}

/* Pins the library by a dlopen() handle that is never closed. */
void kvi_tcp_keep_library(void)
{
    void (*code)(void) = kvi_tcp_keep_library;
    void *address;
    Dl_info library;

    memcpy(&address, &code, sizeof address);
    if (dladdr(address, &library) && library.dli_fname)
        (void)dlopen(library.dli_fname, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE);
}

#endif
