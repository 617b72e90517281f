/*
 * Rate limit for background writes; see the header for the contract.
 */
#include "engine/lsm/rate_limit.h"

#include "engine/lsm/engine.h"

#define SLICE_NS  (10 * KVI_MS_NS)
#define NS_PER_S  KVI_SECOND_NS
#define SPEND_MAX (UINT64_C(1) << 32) /* caps the bytes of one call, against overflow */
/* Longest postponement of a task, in ns. A close may have to wait that long. */
#define DELAY_MAX (50 * KVI_MS_NS)

void kvi_lsm_rate_limit_charge(kvi_lsm *l, uint64_t bytes)
{
    kvi_lsm_rate_limit *p = &l->rate_limit;
    uint64_t now, paid, next;

    if (KVI_LIKELY(p->rate == 0))
        return;
    now = kvi_os_mono_ns(l->env.clock);
    paid = atomic_load(&p->paid_ns);
    do {
        next = kvi_max_u64(paid, now) + kvi_min_u64(bytes, SPEND_MAX) * NS_PER_S / p->rate;
    } while (!atomic_compare_exchange_weak(&p->paid_ns, &paid, next));
}

static uint64_t debt_of(const kvi_lsm *l, uint64_t now)
{
    uint64_t paid = atomic_load(&l->rate_limit.paid_ns);

    return paid > now ? paid - now : 0;
}

bool kvi_lsm_rate_limit_wait(kvi_lsm *l, uint64_t debt_ns)
{
    kvi_os_clock *clock = l->env.clock;
    uint64_t begin, end, debt;

    if (KVI_LIKELY(l->rate_limit.rate == 0) || !clock->sleep_ns || l->env.exec->delays ||
        kvi_lsm_task_group_is_stopping(&l->task_group))
        return false;
    begin = kvi_os_mono_ns(clock);
    debt = debt_of(l, begin);
    if (debt <= debt_ns)
        return false;
    clock->sleep_ns(clock, kvi_min_u64(debt - debt_ns, SLICE_NS));
    end = kvi_os_mono_ns(clock);
    kvi_lsm_count(&l->rate_limit.waited_ns, end - begin);
    return debt_of(l, end) > debt_ns;
}

bool kvi_lsm_rate_limit_postpone(kvi_lsm *l, uint64_t debt_ns, struct kvi_lsm_task *t)
{
    uint64_t now, wait;

    if (KVI_LIKELY(l->rate_limit.rate == 0) || !l->env.exec->delays ||
        kvi_lsm_task_group_is_stopping(&l->task_group))
        return false;
    now = kvi_os_mono_ns(l->env.clock);
    wait = debt_of(l, now);
    if (wait <= debt_ns)
        return false;
    wait = kvi_min_u64(wait - debt_ns, DELAY_MAX);
    kvi_lsm_count(&l->rate_limit.waited_ns, wait);
    kvi_lsm_task_postpone(t, now + wait);
    return true;
}
