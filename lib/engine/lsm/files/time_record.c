/*
 * Records the store's time; see the header for the contract.
 */
#include "engine/lsm/files/time_record.h"

#include "engine/lsm/engine.h"

#define DELAY_MAX (INT64_MAX / 4 / 1000000) /* longest delay of a timer, in milliseconds */

static bool can_record(kvi_lsm *l)
{
    return atomic_load(&l->records_time) && !kvi_lsm_is_broken(l);
}

static void record(kvi_lsm *l)
{
    kvi_time_note note;
    int r;

    kvi_os_mutex_lock(&l->manifest_lock);
    note = kvi_store_time_take_note(&l->time);
    r = kvi_manifest_put_time(&l->manifest, &note);
    kvi_os_mutex_unlock(&l->manifest_lock);
    if (r == KV_OK)
        return;
    kvi_store_time_note_failed(&l->time);
    kvi_os_log(&l->env, KV_LOG_WARN, "time-not-recorded",
               kvi_log_text("error", kvi_error_detail()));
}

uint64_t kvi_lsm_time_record_delay(kvi_lsm *l)
{
    int64_t due_ms = can_record(l) ? kvi_store_time_note_due(&l->time) : KVI_STORE_TIME_NEVER;

    if (due_ms == KVI_STORE_TIME_NEVER)
        return KVI_OS_STEP_NONE;
    return kvi_min_u64(kvi_store_time_until(&l->time, due_ms), DELAY_MAX) * KVI_MS_NS;
}

bool kvi_lsm_time_record_if_due(kvi_lsm *l)
{
    bool due = kvi_lsm_time_record_delay(l) == 0;

    if (due)
        record(l);
    return due;
}

void kvi_lsm_time_record_last(kvi_lsm *l, bool touched)
{
    if (can_record(l) && kvi_store_time_needs_last_note(&l->time, touched))
        record(l);
}
