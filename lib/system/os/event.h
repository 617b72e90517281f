/*
 * A one-shot event: one thread waits until another sets the event, with a result. It lives on the
 * waiter's stack and is used once per init. kvi_os_event_set() may run before kvi_os_event_wait().
 * After kvi_os_event_set() has returned, the setter does not access the event again.
 *
 * Costs system calls only if the waiter sleeps: one for each thread, where the system has
 * semaphores.
 */
#ifndef KVI_OS_EVENT_H
#define KVI_OS_EVENT_H

#include <stdatomic.h>

#include "system/os/executor.h"
#include "system/os/lock.h"

/** An event. All fields are private. */
typedef struct kvi_os_event {
    _Atomic uint32_t state;
    int result; /* written before `state` becomes SET */
    /* Valid only while the waiter sleeps, or is about to: */
#ifdef KVI_NATIVE_HAS_SEMAPHORE
    kvi_native_semaphore woken;
#else
    kvi_os_mutex lock;
    kvi_os_cond cond;
    bool woken;
#endif
} kvi_os_event;

void kvi_os_event_init(kvi_os_event *e);
void kvi_os_event_deinit(kvi_os_event *e);
void kvi_os_event_set(kvi_os_event *e, int result);
/** Returns whether kvi_os_event_wait() would return at once. Called by the thread that waits for
 *  e. */
bool kvi_os_event_is_set(const kvi_os_event *e);

/** Waits briefly for an event that is expected within microseconds, for as long as exec lets
 *  callers spin. The event may still not be set afterwards. */
void kvi_os_event_spin(const kvi_os_event *e, kvi_os_executor *exec);

/** Waits and returns the result. If exec has no threads, runs its jobs while waiting. The caller
 *  holds no lock. */
int kvi_os_event_wait(kvi_os_event *e, kvi_os_executor *exec);

#endif
