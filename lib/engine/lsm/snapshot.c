/*
 * Snapshots: sequence numbers and times on a list that compactions read. A snapshot is taken under
 * the lock at the published sequence and the present time, and appended to the list. So the list
 * ascends by sequence, and a snapshot that is taken after a compaction has read the list is at or
 * above the sequence and the time that the compaction uses. The exception is
 * kvi_lsm_snapshot_take_at(), which takes a snapshot at an earlier sequence. That is safe, because
 * its caller holds another snapshot, which has kept all entries that the new one sees. Snapshots
 * are dropped in any order.
 */
#include "engine/lsm/engine.h"
#include "system/base/check.h"

void kvi_lsm_snapshot_add(kvi_lsm *l, kvi_lsm_snapshot *out)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->snapshot_lock));
    /* The time is read before the sequence, so that the snapshot sees every write that had extended
     * a key's TTL before that time. */
    out->now_ms = kvi_lsm_now_ms(l);
    out->seq = atomic_load(&l->published);
    out->keeps_newer = false;
    KVI_ASSERT(kvi_list_empty(&l->snapshots) ||
               KVI_CONTAINER_OF(l->snapshots.prev, kvi_lsm_snapshot, link)->seq <= out->seq);
    kvi_list_push_back(&l->snapshots, &out->link);
}

void kvi_lsm_snapshot_take(kvi_lsm *l, kvi_lsm_snapshot *out)
{
    kvi_os_mutex_lock(&l->snapshot_lock);
    kvi_lsm_snapshot_add(l, out);
    kvi_os_mutex_unlock(&l->snapshot_lock);
}

void kvi_lsm_snapshot_take_keeping(kvi_lsm *l, kvi_lsm_snapshot *out)
{
    kvi_os_mutex_lock(&l->snapshot_lock);
    kvi_lsm_snapshot_add(l, out);
    out->keeps_newer = true;
    kvi_os_mutex_unlock(&l->snapshot_lock);
}

void kvi_lsm_snapshot_take_at(kvi_lsm *l, kvi_lsm_snapshot *out, uint64_t seq)
{
    kvi_list *next = &l->snapshots;

    kvi_os_mutex_lock(&l->snapshot_lock);
    *out = (kvi_lsm_snapshot){.seq = seq, .now_ms = kvi_lsm_now_ms(l)};
    while (next->prev != &l->snapshots &&
           KVI_CONTAINER_OF(next->prev, kvi_lsm_snapshot, link)->seq > seq)
        next = next->prev;
    KVI_ASSERT(seq <= atomic_load(&l->published) && next->prev != &l->snapshots);
    kvi_list_push_back(next, &out->link); /* the list is a ring, so this inserts before `next` */
    kvi_os_mutex_unlock(&l->snapshot_lock);
}

static void end_snapshot(kvi_lsm *l, kvi_lsm_snapshot *s)
{
    kvi_os_mutex_lock(&l->snapshot_lock);
    kvi_list_remove(&s->link);
    kvi_os_mutex_unlock(&l->snapshot_lock);
    kvi_lsm_garbage_snapshot_ended(l, s);
}

void kvi_lsm_snapshot_drop_brief(kvi_lsm *l, kvi_lsm_snapshot *s)
{
    end_snapshot(l, s);
    if (!l->read_only && atomic_load(&l->ranged_seq) > s->seq)
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_snapshot_drop(kvi_lsm *l, kvi_lsm_snapshot *s)
{
    end_snapshot(l, s);
    /* Range tombstones that only this snapshot still needed may be removed now. */
    if (!l->read_only && atomic_load(&l->ranged))
        kvi_lsm_task_request(&l->compact_task);
}

bool kvi_lsm_has_snapshots(kvi_lsm *l, uint64_t seq)
{
    bool any;

    kvi_os_mutex_lock(&l->snapshot_lock);
    any = !kvi_list_empty(&l->snapshots) &&
          KVI_LIST_FIRST(&l->snapshots, kvi_lsm_snapshot, link)->seq < seq;
    kvi_os_mutex_unlock(&l->snapshot_lock);
    return any;
}
