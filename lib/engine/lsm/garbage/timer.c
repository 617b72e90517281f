/*
 * The timer of the compaction task (task.h), for work that becomes due with time alone. It is set
 * only while a sampling is due (garbage.h), values will expire (expiry.h), the log has segments to
 * free (log_shrink.h), or tables await their conversion (conversion.h). So a store that has none of
 * this work never wakes up. triggers.c sets the timer after a write or the end of a snapshot.
 */
#include "engine/lsm/engine.h"

/* The wall clock may jump, and the monotonic one stops while the machine is suspended. */
#define SLEEP_MAX_NS (600 * KVI_SECOND_NS)

/** Returns the time until a wall clock time; 0 and KVI_SST_EXPIRY_NEVER stand for none. */
static uint64_t delay_until(const kvi_lsm *l, int64_t wall_ms)
{
    int64_t now_ms = kvi_os_wall_ms(l->env.clock);

    if (wall_ms == 0 || wall_ms == KVI_SST_EXPIRY_NEVER)
        return KVI_OS_STEP_NONE;
    if (wall_ms <= now_ms)
        return 0;
    return kvi_min_u64((uint64_t)wall_ms - (uint64_t)now_ms, SLEEP_MAX_NS / KVI_MS_NS) * KVI_MS_NS;
}

void kvi_lsm_timer_set(kvi_lsm *l, uint64_t delay_ns, bool asleep)
{
    kvi_lsm_garbage *g = &l->garbage;
    uint64_t expiry_ns = kvi_min_u64(delay_until(l, g->due ? 0 : g->expiry_ms),
                                     delay_until(l, atomic_load(&l->expiry_next_ms)));

    delay_ns = kvi_min_u64(delay_ns, kvi_max_u64(expiry_ns, KVI_LSM_IDLE_NS));
    delay_ns = kvi_min_u64(delay_ns, kvi_lsm_conversion_delay(l));
    delay_ns =
        kvi_min_u64(delay_ns, kvi_lsm_log_rest(l, kvi_os_mono_ns(l->env.clock) - g->written_ns));
    kvi_os_mutex_lock(&l->write_lock);
    /* A write or the end of a snapshot may have come since the store was checked. */
    if ((asleep && l->next_seq - 1 != g->seen_seq) || atomic_load(&g->pinned_below) == 0) {
        delay_ns = kvi_min_u64(delay_ns, KVI_LSM_IDLE_NS);
        asleep = false;
    }
    g->asleep = asleep;
    kvi_lsm_task_request_after(&l->compact_task, delay_ns);
    kvi_os_mutex_unlock(&l->write_lock);
}
