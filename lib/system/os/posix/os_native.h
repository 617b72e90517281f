/*
 * The types of POSIX that the structs of os/ contain. Each system has a header of this name, and
 * the build puts one on the include path.
 */
#ifndef KVI_OS_NATIVE_H
#define KVI_OS_NATIVE_H

#include <pthread.h>
#include <signal.h>

typedef pthread_mutex_t kvi_native_mutex;
typedef pthread_cond_t kvi_native_cond;

typedef struct kvi_native_thread {
    pthread_t id;
    sigset_t starter_mask;
} kvi_native_thread;

#if !defined(__linux__) || defined(KVI_SUBSTITUTES)
#define KVI_NATIVE_LACKS_BARRIER /* a thread cannot force a memory barrier on the other threads */
#else
#include <semaphore.h>

/* macOS has no unnamed semaphores, and not every system lets a waiter destroy a semaphore as soon
 * as its wait has ended. */
#define KVI_NATIVE_HAS_SEMAPHORE
typedef sem_t kvi_native_semaphore;

void kvi_native_semaphore_init(kvi_native_semaphore *s);
void kvi_native_semaphore_deinit(kvi_native_semaphore *s);
void kvi_native_semaphore_post(kvi_native_semaphore *s);
/** Waits for the semaphore. Signals do not interrupt the wait, and it is no cancellation point. */
void kvi_native_semaphore_wait(kvi_native_semaphore *s);
#endif

#endif
