/*
 * The timer of the compaction task (task.h), for work that becomes due with time alone. It is set
 * only while a sampling is due (garbage.h), values will expire (expiry.h), the log has segments to
 * free (log_shrink.h), tables await re-encryption with a new secret (conversion.h), or the store's
 * time must be recorded (store_time.h). So a store that has none of this work never wakes up.
 * triggers.c sets the timer after a write or the end of a snapshot.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/files/time_record.h"

/* Longest delay of the timer for an expiry. Timers stop while the machine is suspended, but the
 * store's time does not. */
#define SLEEP_MAX_NS (600 * KVI_SECOND_NS)

/** Returns the delay until the store's time reaches at_ms. An at_ms of 0 or KVI_SST_EXPIRY_NEVER
 *  means that nothing is due. */
static uint64_t delay_until(kvi_lsm *l, int64_t at_ms)
{
    if (at_ms == 0 || at_ms == KVI_SST_EXPIRY_NEVER)
        return KVI_OS_STEP_NONE;
    return kvi_min_u64(kvi_lsm_until_ms(l, at_ms), SLEEP_MAX_NS / KVI_MS_NS) * KVI_MS_NS;
}

void kvi_lsm_timer_set(kvi_lsm *l, uint64_t delay_ns, bool asleep)
{
    kvi_lsm_garbage *g = &l->garbage;
    uint64_t expiry_ns = kvi_min_u64(delay_until(l, g->due ? 0 : g->expiry_ms),
                                     delay_until(l, atomic_load(&l->expiry_next_ms)));

    delay_ns = kvi_min_u64(delay_ns, kvi_max_u64(expiry_ns, KVI_LSM_IDLE_NS));
    delay_ns = kvi_min_u64(delay_ns, kvi_lsm_time_record_delay(l));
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
