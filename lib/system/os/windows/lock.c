/*
 * Mutexes and condition variables on Windows; see os/lock.h for the contract. A mutex is a slim
 * reader/writer lock. Neither kind of object needs to be destroyed.
 */
#include "system/os/lock.h"

#include "system/base/check.h"
#include "system/base/windows/win32.h"
#include "system/os/clock.h"
#include "system/os/ranks.h"

static_assert(sizeof(SRWLOCK) == sizeof(kvi_native_mutex), "os_native.h");
static_assert(sizeof(CONDITION_VARIABLE) == sizeof(kvi_native_cond), "os_native.h");

void kvi_os_mutex_init(kvi_os_mutex *m, enum kvi_os_rank rank, kvi_os_jitter *jitter)
{
    KVI_ASSERT(rank >= KVI_RANK_MANIFEST && rank <= KVI_RANK_LEAF);
    InitializeSRWLock((SRWLOCK *)&m->m);
    m->jitter = jitter;
    m->rank = rank;
}

void kvi_os_mutex_deinit(kvi_os_mutex *m)
{
    (void)m;
}

static void vary_schedule(kvi_os_jitter *jitter)
{
    if (jitter)
        jitter->yield(jitter);
}

void kvi_os_mutex_lock(kvi_os_mutex *m)
{
    vary_schedule(m->jitter);
    kvi_os_ranks_lock(m);
    AcquireSRWLockExclusive((SRWLOCK *)&m->m);
}

bool kvi_os_mutex_try(kvi_os_mutex *m)
{
    vary_schedule(m->jitter);
    if (!TryAcquireSRWLockExclusive((SRWLOCK *)&m->m))
        return false;
    kvi_os_ranks_lock(m);
    return true;
}

void kvi_os_mutex_unlock(kvi_os_mutex *m)
{
    /* Read before the unlock, because the next holder may free the mutex. */
    kvi_os_jitter *jitter = m->jitter;

    kvi_os_ranks_unlock(m);
    ReleaseSRWLockExclusive((SRWLOCK *)&m->m);
    vary_schedule(jitter);
}

void kvi_os_cond_init(kvi_os_cond *c)
{
    InitializeConditionVariable((CONDITION_VARIABLE *)&c->c);
}

void kvi_os_cond_deinit(kvi_os_cond *c)
{
    (void)c;
}

static void wait_ms(kvi_os_cond *c, kvi_os_mutex *m, DWORD ms)
{
    BOOL woken;

    KVI_ASSERT(kvi_os_mutex_held(m));
    woken = SleepConditionVariableSRW((CONDITION_VARIABLE *)&c->c, (SRWLOCK *)&m->m, ms, 0);
    KVI_ASSERT(woken || GetLastError() == ERROR_TIMEOUT);
}

void kvi_os_cond_wait(kvi_os_cond *c, kvi_os_mutex *m)
{
    wait_ms(c, m, INFINITE);
}

/* A Windows wait may time out a tick early, so the result is taken from the clock. */
bool kvi_os_cond_wait_until(kvi_os_cond *c, kvi_os_mutex *m, uint64_t end_ns)
{
    uint64_t now = kvi_os_mono_ns(kvi_os_clock_real());
    uint64_t left = end_ns > now ? kvi_min_u64(end_ns - now, KVI_DAY_NS) : 0;

    wait_ms(c, m, (DWORD)((left + KVI_MS_NS - 1) / KVI_MS_NS));
    return kvi_os_mono_ns(kvi_os_clock_real()) < end_ns;
}

void kvi_os_cond_signal(kvi_os_cond *c)
{
    WakeConditionVariable((CONDITION_VARIABLE *)&c->c);
}

void kvi_os_cond_broadcast(kvi_os_cond *c)
{
    WakeAllConditionVariable((CONDITION_VARIABLE *)&c->c);
}

void kvi_os_yield(void)
{
    (void)SwitchToThread();
}
