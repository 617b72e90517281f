/*
 * Sets of timers; see the header for the contract.
 */
#include "cluster/port/timer.h"

#include "system/base/check.h"

void kvi_timers_init(kvi_timers *t, kvi_cluster *cluster)
{
    t->cluster = cluster;
    t->count = 0;
    t->short_lived = false;
    kvi_timers_invalidate(cluster);
}

void kvi_timers_add(kvi_timers *t, const kvi_timer *timer, void *module)
{
    KVI_ASSERT(t->count < KVI_TIMERS_MAX);
    t->entries[t->count].timer = timer;
    t->entries[t->count++].module = module;
    kvi_timers_invalidate(t->cluster);
}

uint64_t kvi_timers_due(const kvi_timers *t)
{
    uint64_t first = UINT64_MAX;

    for (unsigned i = 0; i < t->count; i++)
        first = kvi_min_u64(first, t->entries[i].timer->due_ns(t->entries[i].module));
    return first;
}

/* Asserts that the cached deadline of the timers is still valid. That fails if a client's request
 * has changed the time of a timer without calling kvi_timers_invalidate(). The assertion is enabled
 * in the builds that also check the order of locks. */
void kvi_timers_check(const kvi_timers *t)
{
#ifdef KVI_CHECK_LOCKS
    uint64_t now_ns = t->cluster->now_ns;

    if (t->cluster->timers_known)
        KVI_ASSERT(kvi_max_u64(t->next_ns, now_ns) == kvi_max_u64(kvi_timers_due(t), now_ns));
#else
    (void)t;
#endif
}

uint64_t kvi_timers_next(kvi_timers *t)
{
    if (!t->cluster->timers_known) {
        /* Set first, because a timer's due_ns function may clear the flag again. */
        t->cluster->timers_known = true;
        t->next_ns = kvi_timers_due(t);
        t->short_lived = !t->cluster->timers_known;
        t->cluster->timers_known = true;
    }
    return t->next_ns;
}

bool kvi_timers_run(kvi_timers *t)
{
    bool any = false;

    for (unsigned i = 0; i < t->count; i++) {
        const kvi_timer *timer = t->entries[i].timer;
        void *module = t->entries[i].module;

        if (timer->follows || timer->due_ns(module) <= t->cluster->now_ns) {
            timer->run(module);
            kvi_timers_invalidate(t->cluster);
            any = true;
        }
    }
    return any;
}

static uint64_t nested_due_ns(const void *module)
{
    return kvi_timers_due(module);
}

static void run_nested(void *module)
{
    (void)kvi_timers_run(module);
}

const kvi_timer kvi_timers_nested = {.due_ns = nested_due_ns, .run = run_nested};
