/*
 * Events in the threads of writers and readers that give the compaction task work: a write to an
 * idle store, the end of a snapshot, the expiry of a table, and uses of the store's time that must
 * be recorded. See garbage.h, expiry.h and store_time.h.
 */
#include "engine/lsm/engine.h"

void kvi_lsm_garbage_wake(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    l->garbage.asleep = false;
    kvi_lsm_task_request_after(&l->compact_task, KVI_LSM_IDLE_NS);
}

void kvi_lsm_garbage_snapshot_ended(kvi_lsm *l, const kvi_lsm_snapshot *s)
{
    bool pinned = s->seq < atomic_load(&l->garbage.pinned_below) ||
                  s->now_ms < atomic_load(&l->garbage.pinned_before_ms);

    if (!pinned || atomic_exchange(&l->garbage.pinned_below, 0) == 0)
        return;
    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_garbage_wake(l);
    kvi_os_mutex_unlock(&l->write_lock);
    /* Deletes wait only for work that is requested (disk_space.h, 10). */
    if (atomic_load(&l->room.tight) && kvi_lsm_disk_space_is_low(l))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_expiry_check(kvi_lsm *l, int64_t now_ms)
{
    int64_t next_ms = atomic_load_explicit(&l->expiry_next_ms, memory_order_relaxed);

    if (next_ms == 0 || now_ms < next_ms || l->read_only)
        return;
    atomic_store(&l->expiry_next_ms, 0); /* request it only once */
    kvi_lsm_task_request(&l->compact_task);
}

/* --- the store's time ------------------------------------------------------------------------- */

static void request_note(kvi_lsm *l)
{
    if (atomic_load(&l->records_time))
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_expiry_found(kvi_lsm *l, int64_t expires_ms, int64_t now_ms)
{
    if (kvi_store_time_found_expired(&l->time, expires_ms))
        request_note(l);
    kvi_lsm_expiry_check(l, now_ms);
}

int64_t kvi_lsm_now_ms(kvi_lsm *l)
{
    int64_t now_ms = kvi_store_time_now(&l->time);

    if (KVI_UNLIKELY(kvi_store_time_was_set(&l->time)))
        request_note(l);
    return now_ms;
}

int64_t kvi_lsm_expiry_after(kvi_lsm *l, int64_t now_ms, uint64_t ttl_ms)
{
    bool wakes;
    int64_t expires_ms = kvi_store_time_expiry(&l->time, now_ms, ttl_ms, &wakes);

    if (wakes)
        request_note(l);
    return expires_ms;
}

uint64_t kvi_lsm_until_ms(kvi_lsm *l, int64_t at_ms)
{
    return kvi_store_time_until(&l->time, at_ms);
}

int64_t kvi_lsm_date_ms(kvi_lsm *l, int64_t ms)
{
    return kvi_store_time_date(&l->time, ms);
}

int64_t kvi_lsm_wall_ms(kvi_lsm *l)
{
    return kvi_store_time_wall(&l->time);
}

bool kvi_lsm_learn_date(kvi_lsm *l, int64_t date_ms)
{
    return kvi_store_time_learn_date(&l->time, date_ms);
}
