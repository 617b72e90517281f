/*
 * Mutexes and condition variables based on POSIX threads; see the header for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/os/lock.h"

#include <errno.h>
#include <sched.h>
#include <time.h>

#include "system/base/check.h"
#include "system/os/cancel.h"
#include "system/os/clock.h"
#include "system/os/ranks.h"

/* glibc's adaptive mutex spins for about as long as recent acquisitions took, then sleeps. */
static int set_kind(pthread_mutexattr_t *attr)
{
#if KVI_LINUX && defined(__GLIBC__)
    return pthread_mutexattr_settype(attr, PTHREAD_MUTEX_ADAPTIVE_NP);
#else
    return pthread_mutexattr_settype(attr, PTHREAD_MUTEX_NORMAL);
#endif
}

void kvi_os_mutex_init(kvi_os_mutex *m, enum kvi_os_rank rank, kvi_os_jitter *jitter)
{
    pthread_mutexattr_t attr;
    int err = pthread_mutexattr_init(&attr);

    KVI_ASSERT(rank >= KVI_RANK_MANIFEST && rank <= KVI_RANK_LEAF);
    if (!err)
        err = set_kind(&attr);
    if (!err)
        err = pthread_mutex_init(&m->m, &attr);
    KVI_ASSERT(err == 0);
    (void)pthread_mutexattr_destroy(&attr);
    m->jitter = jitter;
    m->rank = rank;
}

void kvi_os_mutex_deinit(kvi_os_mutex *m)
{
    int err = pthread_mutex_destroy(&m->m);

    KVI_ASSERT(err == 0);
}

void kvi_os_mutex_lock(kvi_os_mutex *m)
{
    int err;

    if (m->jitter)
        m->jitter->yield(m->jitter);
    kvi_os_ranks_lock(m);
    err = pthread_mutex_lock(&m->m);
    KVI_ASSERT(err == 0);
}

bool kvi_os_mutex_try(kvi_os_mutex *m)
{
    if (m->jitter)
        m->jitter->yield(m->jitter);
    if (pthread_mutex_trylock(&m->m) != 0)
        return false;
    kvi_os_ranks_lock(m);
    return true;
}

/* The next holder may free the mutex, so no field is read after it is unlocked. */
void kvi_os_mutex_unlock(kvi_os_mutex *m)
{
    kvi_os_jitter *jitter = m->jitter;
    int err;

    kvi_os_ranks_unlock(m);
    err = pthread_mutex_unlock(&m->m);
    KVI_ASSERT(err == 0);
    if (jitter)
        jitter->yield(jitter);
}

void kvi_os_cond_init(kvi_os_cond *c)
{
    pthread_condattr_t attr;
    int err = pthread_condattr_init(&attr);

#ifndef __APPLE__
    if (!err)
        err = pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
#endif
    if (!err)
        err = pthread_cond_init(&c->c, &attr);
    KVI_ASSERT(err == 0);
    (void)pthread_condattr_destroy(&attr);
}

void kvi_os_cond_deinit(kvi_os_cond *c)
{
    int err = pthread_cond_destroy(&c->c);

    KVI_ASSERT(err == 0);
}

/* The mutex stays marked as held during the wait, because the sleeping thread takes no other
 * lock. */
void kvi_os_cond_wait(kvi_os_cond *c, kvi_os_mutex *m)
{
    int err, cancel = kvi_os_cancel_defer();

    KVI_ASSERT(kvi_os_mutex_held(m));
    err = pthread_cond_wait(&c->c, &m->m);
    kvi_os_cancel_restore(cancel);
    KVI_ASSERT(err == 0);
}

static struct timespec timespec_of(uint64_t ns)
{
    return (struct timespec){(time_t)(ns / KVI_SECOND_NS), (long)(ns % KVI_SECOND_NS)};
}

/* On macOS, an absolute deadline would be a wall time, which may jump. So the wait there uses a
 * relative timeout. */
static int timed_wait(pthread_cond_t *c, pthread_mutex_t *m, uint64_t end_ns)
{
#ifdef __APPLE__
    uint64_t now = kvi_os_mono_ns(kvi_os_clock_real());
    struct timespec left = timespec_of(end_ns > now ? end_ns - now : 1);

    return pthread_cond_timedwait_relative_np(c, m, &left);
#else
    struct timespec end = timespec_of(end_ns);

    return pthread_cond_timedwait(c, m, &end);
#endif
}

bool kvi_os_cond_wait_until(kvi_os_cond *c, kvi_os_mutex *m, uint64_t end_ns)
{
    int err, cancel = kvi_os_cancel_defer();

    KVI_ASSERT(kvi_os_mutex_held(m));
    err = timed_wait(&c->c, &m->m, end_ns);
    kvi_os_cancel_restore(cancel);
    KVI_ASSERT(err == 0 || err == ETIMEDOUT);
    return err == 0;
}

void kvi_os_cond_signal(kvi_os_cond *c)
{
    int err = pthread_cond_signal(&c->c);

    KVI_ASSERT(err == 0);
}

void kvi_os_cond_broadcast(kvi_os_cond *c)
{
    int err = pthread_cond_broadcast(&c->c);

    KVI_ASSERT(err == 0);
}

#ifdef KVI_NATIVE_HAS_SEMAPHORE
void kvi_native_semaphore_init(kvi_native_semaphore *s)
{
    int err = sem_init(s, 0, 0);

    KVI_ASSERT(err == 0);
}

void kvi_native_semaphore_deinit(kvi_native_semaphore *s)
{
    int err = sem_destroy(s);

    KVI_ASSERT(err == 0);
}

void kvi_native_semaphore_post(kvi_native_semaphore *s)
{
    int err = sem_post(s);

    KVI_ASSERT(err == 0);
}

void kvi_native_semaphore_wait(kvi_native_semaphore *s)
{
    int cancel = kvi_os_cancel_defer();

    while (sem_wait(s) != 0)
        KVI_ASSERT(errno == EINTR);
    kvi_os_cancel_restore(cancel);
}
#endif

void kvi_os_yield(void)
{
    (void)sched_yield();
}
