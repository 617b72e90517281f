/*
 * Inserts range tombstones into the memtable, at the time when their write reserves its sequence
 * numbers and space.
 *
 * 1. A tombstone is in the set of its memtable before its write is published. So a reader that
 *    loads the view, then the published sequence, then the sets has every tombstone that it must
 *    see. Such a reader sees neither the entries nor the tombstones of later memtables.
 * 2. Each change copies the set. Sets are short, because a memtable with shape.ranges_memtable
 *    tombstones is rotated.
 * 3. A write keeps the set that it replaced until the write is in the log. So undoing a write that
 *    the log did not take needs no memory.
 *
 * write_impl.h says which of these functions require `write_lock`.
 */
#include "engine/lsm/write/write_impl.h"
#include "system/base/check.h"

bool kvi_lsm_ranges_have_space(kvi_lsm *l, uint32_t more)
{
    uint32_t count;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (KVI_LIKELY(more == 0))
        return true;
    count = kvi_range_tombstones_count(kvi_memtable_ranges(l->active));
    return count == 0 || count + more <= l->shape.ranges_memtable;
}

/** Adds the range tombstones of e, at least one, to m. Sets *before to the previous set, which the
 *  caller then owns. */
static int change(kvi_lsm *l, kvi_memtable *m, const kvi_range_tombstone_edit *e,
                  kvi_range_tombstones **before)
{
    kvi_range_tombstones *next = NULL;
    int err = kvi_range_tombstones_change(l->mem, kvi_memtable_ranges(m), e, &next);

    if (err)
        return err;
    atomic_store(&l->ranged, true);
    *before = kvi_memtable_set_ranges(m, next);
    return KV_OK;
}

int kvi_lsm_ranges_insert(kvi_lsm *l, kvi_memtable *m, const kvi_range_tombstone_edit *e)
{
    kvi_range_tombstones *before = NULL;
    int err;

    if (kvi_range_tombstone_edit_added(e) == 0)
        return KV_OK;
    err = change(l, m, e, &before);
    if (!err)
        kvi_range_tombstones_retire(l->epoch, before);
    return err;
}

int kvi_lsm_ranges_write(kvi_lsm *l, kvi_lsm_write *w)
{
    kvi_range_tombstone_edit e;
    int err = KV_OK;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock) && !w->ranged);
    kvi_range_tombstone_edit_init(&e, l->mem);
    for (uint32_t i = 0; i < w->count && !err; i++) {
        const kvi_lsm_op *op = &w->ops[i];
        kvi_range_tombstone *t;

        if (op->kind != KVI_KIND_DELETE_RANGE)
            continue;
        err = kvi_range_tombstone_new(l->mem, op->key, op->value, l->next_seq + i, &t);
        if (!err)
            err = kvi_range_tombstone_edit_add(&e, t);
    }
    if (!err)
        err = change(l, l->active, &e, &w->ranges_replaced);
    kvi_range_tombstone_edit_deinit(&e);
    w->ranged = err == KV_OK;
    atomic_store(&l->ranged_seq, l->next_seq + w->count - 1);
    return err;
}

void kvi_lsm_ranges_commit(kvi_lsm *l, kvi_lsm_write *w)
{
    KVI_ASSERT(w->ranged);
    kvi_range_tombstones_retire(l->epoch, w->ranges_replaced);
    w->ranged = false;
}

void kvi_lsm_ranges_undo(kvi_lsm *l, kvi_lsm_write *w)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock) && w->ranged);
    kvi_range_tombstones_retire(l->epoch, kvi_memtable_set_ranges(w->memtable, w->ranges_replaced));
    w->ranged = false;
}
