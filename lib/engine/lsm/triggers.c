/*
 * Events in the threads of writers and readers that give the compaction task work: a write to an
 * idle store, the end of a snapshot, and the expiry of a table. See garbage.h and expiry.h.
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
