/*
 * A thread of the library.
 *
 * It blocks every signal that the host application may wait for, so these are delivered to the
 * host's own threads. Crash signals stay unblocked (those that the kernel sends to the thread that
 * caused them, and SIGABRT), so the host's crash handler also works on this thread. The thread has
 * a name for top(1) and debuggers, and cannot be canceled. If a callback forks a child on this
 * thread, the child gets the signal mask of the thread that started this one; otherwise only
 * SIGKILL could end the child.
 *
 * The thread inherits the nice value and the affinity of the thread that starts it, but not a
 * real-time policy. It is ready once it has its name and its policy.
 *
 * The struct is in the caller's memory and must not move from start to join. Each started thread is
 * joined once, by another thread.
 */
#ifndef KVI_OS_THREAD_H
#define KVI_OS_THREAD_H

#include <stdatomic.h>

#include "system/os/event.h"
#include "system/os/lock.h"

#define KVI_OS_THREAD_NAME_MAX 15 /* bytes; the limit on Linux */

/** A thread. All fields are private. */
typedef struct kvi_os_thread {
    char name[KVI_OS_THREAD_NAME_MAX + 1];
    kvi_native_thread native;
    void (*fn)(void *user);
    void *user;
    kvi_os_event ready;
} kvi_os_thread;

/** Runs fn(user) on a new thread; user is borrowed until fn returns. name is copied. Returns KV_OK,
 *  or KV_ENOMEM if the system cannot create a thread. After an error there is nothing to join. */
int kvi_os_thread_create(kvi_os_thread *t, const char *name, void (*fn)(void *user), void *user)
    KVI_NODISCARD;

/** Waits until the thread is ready. Right after its creation, that takes two context switches. */
static inline void kvi_os_thread_wait_ready(kvi_os_thread *t)
{
    (void)kvi_os_event_wait(&t->ready, NULL);
}

/** Creates a thread as kvi_os_thread_create() does, and waits until it is ready. */
KVI_NODISCARD static inline int kvi_os_thread_start(kvi_os_thread *t, const char *name,
                                                    void (*fn)(void *user), void *user)
{
    int err = kvi_os_thread_create(t, name, fn, user);

    if (!err)
        kvi_os_thread_wait_ready(t);
    return err;
}

/** Waits until fn has returned. The caller holds no lock that fn takes. */
void kvi_os_thread_join(kvi_os_thread *t);

/** Returns whether the caller runs on the thread t. May be called inside t's function, and on any
 *  other thread from when t is ready until t is joined. */
bool kvi_os_thread_is_self(const kvi_os_thread *t);

/** The cheap side of an asymmetric memory barrier, for threads that check a flag often. It costs
 *  nothing on a system where kvi_os_thread_barrier() acts on all threads. */
static inline void kvi_os_thread_fence(void)
{
#ifdef KVI_NATIVE_LACKS_BARRIER
    atomic_thread_fence(memory_order_seq_cst);
#else
    atomic_signal_fence(memory_order_seq_cst);
#endif
}

/** The expensive side of an asymmetric memory barrier. This call and each kvi_os_thread_fence() act
 *  as full memory barriers. Returns false if the kernel refuses that. */
bool kvi_os_thread_barrier(void) KVI_NODISCARD;

/** Returns whether this process may run on more than one processor. */
bool kvi_os_thread_is_parallel(void);

#endif
