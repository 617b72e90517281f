/*
 * Memtable rotation: a full memtable becomes immutable and waits in the view for its flush, and a
 * new one takes the writes.
 */
#include "engine/lsm/engine.h"
#include "system/base/check.h"

kvi_journal_position kvi_lsm_log_end(const kvi_lsm *l)
{
    const kvi_lsm_segment *s = l->log ? kvi_lsm_segment_newest(l) : NULL;

    if (!s)
        return (kvi_journal_position){0};
    return (kvi_journal_position){s->journal.file_no, s->used, l->next_seq - 1, s->journal.seed};
}

/** Creates the next memtable. On a small disk, the last memtable before writers stall gets extra
 *  memory, if the budget has enough. Deletes may fill the extra memory while flushes fail for lack
 *  of space (disk_space.h, rule 14). */
static int next_memtable(kvi_lsm *l, size_t need, kvi_memtable **out)
{
    size_t limit = kvi_max_size(l->shape.memtable_bytes, need);
    size_t ample = l->room.ample.memtable_bytes;

    if (l->imm_count + 1 < KVI_LSM_IMM_MAX || !atomic_load(&l->room.tight) || limit >= ample ||
        kvi_lsm_memtable_new(l, ample, out) < 0)
        return kvi_lsm_memtable_new(l, limit, out);
    kvi_memtable_limit(*out, limit);
    return KV_OK;
}

int kvi_lsm_rotate(kvi_lsm *l, size_t need)
{
    kvi_memtable *fresh = NULL, *imm[KVI_LSM_IMM_MAX];
    kvi_lsm_view *next, *old;
    int r;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock) && l->imm_count < KVI_LSM_IMM_MAX);
    next = kvi_lsm_view_new(l->mem);
    if (!next)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a memtable");
    r = next_memtable(l, need, &fresh);
    if (r < 0) {
        kvi_lsm_view_unref(next);
        return r;
    }

    old = atomic_load(&l->view);
    KVI_ASSERT(old->imm_count == l->imm_count && old->mem == l->active);
    imm[0] = old->mem;
    for (uint32_t i = 0; i < old->imm_count; i++)
        imm[i + 1] = old->imm[i];
    kvi_lsm_view_fill(next, fresh, imm, old->imm_count + 1, old->version);
    atomic_store(&l->view, next);

    for (uint32_t i = l->imm_count; i > 0; i--) {
        l->imm_last_seq[i] = l->imm_last_seq[i - 1];
        l->imm_log_end[i] = l->imm_log_end[i - 1];
    }
    l->imm_last_seq[0] = l->next_seq - 1;
    l->imm_log_end[0] = kvi_lsm_log_end(l);
    l->imm_count++;
    l->active = fresh;
    l->disk_space.freeing = false;
    kvi_memtable_unref(fresh); /* the view holds a reference */
    kvi_lsm_view_retire(l->epoch, old);
    kvi_lsm_throttle_update(l);
    if (l->imm_last_seq[l->imm_count - 1] <= atomic_load(&l->published))
        kvi_lsm_task_request(&l->flush_task);
    return KV_OK;
}

int kvi_lsm_rotate_pressed(kvi_lsm *l, size_t need)
{
    int r;

    kvi_budget_allow_lent_excess(l->budget, true);
    r = kvi_lsm_rotate(l, need);
    kvi_budget_allow_lent_excess(l->budget, false);
    return r;
}
