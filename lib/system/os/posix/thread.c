/*
 * A thread based on POSIX threads; see the header for the contract.
 *
 * The new thread may run before pthread_create() has stored its id. So it stores the id itself,
 * before it is ready.
 */
#include "system/base/posix/extensions.h"

#include "system/os/thread.h"

#include <sched.h>
#include <string.h>
#include <unistd.h>
#if KVI_LINUX
#include <linux/membarrier.h>
#include <sys/prctl.h>
#endif
#ifdef __linux__
#include <sys/syscall.h>
#endif

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"
#include "system/os/posix/errno_text.h"
#include "system/os/posix/fork_handlers.h"
#include "system/os/posix/signal_mask.h"
#include "system/os/posix/standard_descriptors.h"

/* Runs on the new thread. On Linux a thread can only name itself; naming from the starter would
 * rename a thread of the host application. */
static void set_own_name(const char *name)
{
#if KVI_LINUX
    (void)prctl(PR_SET_NAME, name, 0, 0, 0);
#elif defined(__APPLE__)
    (void)pthread_setname_np(name);
#else
    (void)pthread_setname_np(pthread_self(), name);
#endif
}

/* A thread that flushes under a real-time scheduling policy would starve the application's other
 * threads. Leaving that policy needs no privilege. Some seccomp filters end the process for the
 * call that changes the policy, so only a real-time thread makes that call. */
static void leave_real_time(void)
{
    struct sched_param usual = {0};
    int policy = SCHED_OTHER;

#ifdef __linux__ /* glibc caches the result of pthread_getschedparam() */
    policy = (int)syscall(SYS_sched_getscheduler, 0);
#else
    (void)pthread_getschedparam(pthread_self(), &policy, &usual);
    usual.sched_priority =
        (sched_get_priority_min(SCHED_OTHER) + sched_get_priority_max(SCHED_OTHER)) / 2;
#endif
    if (policy == SCHED_FIFO || policy == SCHED_RR)
        (void)pthread_setschedparam(pthread_self(), SCHED_OTHER, &usual);
}

static void *run_thread(void *arg)
{
    kvi_os_thread *t = arg;
    /* Disable cancellation for good, because a callback could pass this thread's id to the
     * application, which could then cancel the thread. */
    int former = kvi_os_cancel_defer();

    (void)former;
    t->native.id = pthread_self();
    set_own_name(t->name);
    leave_real_time();
    /* Signal readiness before any use of thread-local storage, which may need the lock of the
     * dynamic loader. The thread that waits for this signal holds that lock if it runs in a
     * library's constructor. */
    kvi_os_event_set(&t->ready, KV_OK);
    kvi_os_fork_set_child_mask(&t->native.starter_mask);
    t->fn(t->user);
    return NULL;
}

/* Creates the thread while signals are blocked, because a new thread inherits its creator's signal
 * mask. */
static int create_masked(kvi_os_thread *t)
{
    sigset_t blocked;
    pthread_t id;
    int err;

    kvi_os_fork_add_handlers();
    kvi_os_signal_mask_fill(&blocked);
    kvi_os_event_init(&t->ready);
    (void)pthread_sigmask(SIG_SETMASK, &blocked, &t->native.starter_mask);
    err = pthread_create(&id, NULL, run_thread, t);
    (void)pthread_sigmask(SIG_SETMASK, &t->native.starter_mask, NULL);
    return err;
}

int kvi_os_thread_create(kvi_os_thread *t, const char *name, void (*fn)(void *user), void *user)
{
    kvi_os_errno_text cause;
    int err;

    KVI_ASSERT(fn && strlen(name) <= KVI_OS_THREAD_NAME_MAX);
    memcpy(t->name, name, strlen(name) + 1);
    t->fn = fn;
    t->user = user;
    err = create_masked(t);
    if (!err)
        return KV_OK;
    return kvi_error_set(KV_ENOMEM, "cannot start a thread: %s", kvi_os_errno_format(err, &cause));
}

void kvi_os_thread_join(kvi_os_thread *t)
{
    int err, cancel = kvi_os_cancel_defer();

    kvi_os_thread_wait_ready(t);
    KVI_ASSERT(!kvi_os_thread_is_self(t));
    err = pthread_join(t->native.id, NULL);
    kvi_os_cancel_restore(cancel);
    KVI_ASSERT(err == 0);
}

bool kvi_os_thread_is_self(const kvi_os_thread *t)
{
    return pthread_equal(pthread_self(), t->native.id) != 0;
}

bool kvi_os_thread_is_parallel(void)
{
#if KVI_LINUX
    cpu_set_t set;

    if (sched_getaffinity(0, sizeof set, &set) == 0)
        return CPU_COUNT(&set) > 1;
#endif
    /* sysconf() opens a file, which must not get descriptor 0, 1 or 2. */
    kvi_os_descriptors_fill_standard();
    return sysconf(_SC_NPROCESSORS_ONLN) > 1;
}

#if KVI_LINUX
bool kvi_os_thread_barrier(void)
{
    if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0) == 0)
        return true;
    return syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0) == 0 &&
           syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0) == 0;
}
#else
bool kvi_os_thread_barrier(void)
{
    kvi_os_thread_fence();
    return true;
}
#endif
