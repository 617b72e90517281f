/*
 * Prefetches the blocks that the next seek of an iterator will read, in all sorted runs at once. An
 * iterator that is positioned on an entry needs none of this, because its cursors read ahead.
 */
#include "engine/lsm/iter/iter_impl.h"

/** Prefetches the blocks of f that a seek within the bounds needs. Returns false if a later call
 *  may prefetch more. */
static bool prefetch_file(kvi_lsm *l, kvi_version_file *f, kvi_lsm_bounds b, bool backward)
{
    kvi_lsm_table *t;
    bool complete;

    if (kvi_slice_cmp(f->largest, b.from) < 0 || kvi_slice_cmp(f->smallest, b.to) >= 0)
        return true;
    if (kvi_lsm_tables_get(&l->tables, f, true, &t) != KV_OK)
        return false;
    complete = kvi_sst_table_prefetch(t->table, b.from, b.to, backward);
    kvi_lsm_table_unref(t);
    return complete;
}

static bool prefetch_runs(kvi_lsm *l, kvi_lsm_bounds b, bool backward)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    kvi_version *v = atomic_load(&l->view)->version;
    bool complete = true;

    kvi_version_ref(v);
    kvi_epoch_leave(l->epoch, section);
    for (uint32_t i = 0; i < v->level[0].count; i++)
        complete &= prefetch_file(l, v->level[0].files[i], b, backward);
    for (uint32_t level = 1; level < KVI_LSM_LEVELS; level++) {
        uint32_t count = v->level[level].count;
        uint32_t at = kvi_version_find(v, level, backward ? b.to : b.from);

        if (count > 0)
            complete &= prefetch_file(l, v->level[level].files[at - (at == count)], b, backward);
    }
    kvi_version_unref(v);
    return complete;
}

bool kvi_lsm_iter_prefetch(kvi_lsm_iter *it, bool backward)
{
    kvi_lsm_bounds b = {kvi_buf_slice(&it->from), kvi_buf_slice(&it->to)};
    bool complete = true;

    kvi_lsm_iter_enter(it);
    kvi_lsm_iter_claim(it);
    if (it->place == ITER_GAP)
        *(backward ? &b.to : &b.from) = kvi_buf_slice(&it->key);
    if (it->place <= ITER_GAP && it->place != (backward ? ITER_BEGIN : ITER_END))
        complete = prefetch_runs(it->l, b, backward);
    kvi_lsm_iter_leave(it);
    return complete;
}
