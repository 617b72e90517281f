/*
 * A one-shot event; see the header for the contract.
 *
 * The state changes from PENDING to SET, or to ASLEEP and then SET if the waiter sleeps. If the
 * state was PENDING, the setter does not access the event after the change, and the waiter may free
 * the event immediately. If the state was ASLEEP, the setter still has to wake the waiter, so the
 * waiter returns only after wake().
 */
#include "system/os/event.h"

#include "system/base/check.h"

enum { PENDING, ASLEEP, SET };

void kvi_os_event_init(kvi_os_event *e)
{
    atomic_init(&e->state, PENDING);
}

void kvi_os_event_deinit(kvi_os_event *e)
{
    KVI_ASSERT(atomic_load_explicit(&e->state, memory_order_relaxed) != ASLEEP);
}

/* Marks the waiter as sleeping. Returns false if the event is set already. */
static bool fall_asleep(kvi_os_event *e)
{
    uint32_t pending = PENDING;

    return atomic_compare_exchange_strong(&e->state, &pending, ASLEEP);
}

#ifdef KVI_NATIVE_HAS_SEMAPHORE
static void wake(kvi_os_event *e)
{
    kvi_native_semaphore_post(&e->woken);
}

static void sleep_until_set(kvi_os_event *e)
{
    kvi_native_semaphore_init(&e->woken);
    if (fall_asleep(e))
        kvi_native_semaphore_wait(&e->woken);
    kvi_native_semaphore_deinit(&e->woken);
}
#else
/* Signals while holding the lock. The waiter cannot return, and free the event, before the lock is
 * released. The cost is that the waiter may have to sleep a second time, to get the lock. */
static void wake(kvi_os_event *e)
{
    kvi_os_mutex_lock(&e->lock);
    e->woken = true;
    kvi_os_cond_signal(&e->cond);
    kvi_os_mutex_unlock(&e->lock);
}

static void sleep_until_set(kvi_os_event *e)
{
    kvi_os_mutex_init(&e->lock, KVI_RANK_EVENT, NULL);
    kvi_os_cond_init(&e->cond);
    e->woken = false;
    kvi_os_mutex_lock(&e->lock);
    if (fall_asleep(e))
        while (!e->woken)
            kvi_os_cond_wait(&e->cond, &e->lock);
    kvi_os_mutex_unlock(&e->lock);
    kvi_os_cond_deinit(&e->cond);
    kvi_os_mutex_deinit(&e->lock);
}
#endif

void kvi_os_event_set(kvi_os_event *e, int result)
{
    uint32_t before;

    e->result = result;
    before = atomic_exchange_explicit(&e->state, SET, memory_order_acq_rel);
    KVI_ASSERT(before != SET);
    if (KVI_UNLIKELY(before == ASLEEP))
        wake(e);
}

bool kvi_os_event_is_set(const kvi_os_event *e)
{
    return atomic_load_explicit(&e->state, memory_order_acquire) == SET;
}

void kvi_os_event_spin(const kvi_os_event *e, kvi_os_executor *exec)
{
    uint32_t iteration = 0;

    while (!kvi_os_event_is_set(e) && kvi_os_spin(exec, &iteration))
        ;
}

int kvi_os_event_wait(kvi_os_event *e, kvi_os_executor *exec)
{
    while (exec && !kvi_os_event_is_set(e) && exec->ops->help(exec))
        ;
    if (!kvi_os_event_is_set(e))
        sleep_until_set(e);
    return e->result;
}
