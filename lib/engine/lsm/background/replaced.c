/*
 * Frees the disk space of entries that puts have replaced, when the caller knows that there is much
 * of it (kvi_lsm_reclaim()). A *pass* flushes the memtable, compacts level 0 once, and then moves
 * each table down that has another one beneath it. It has the lowest priority of all compactions.
 *
 * New writes give a pass more to do. So it ends at the latest when it has rewritten the store
 * PASS_REWRITES times.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/pick.h"

#define PASS_REWRITES 4u
#define FREED_LEAST   16u /* less than 1 / FREED_LEAST of a memtable is not worth a flush */

/* Requires `write_lock`. */
static int begin_pass(kvi_lsm *l, uint64_t bytes)
{
    if (kvi_memtable_claimed(l->active) > 0 &&
        (l->imm_count == KVI_LSM_IMM_MAX || kvi_lsm_rotate(l, 0) != KV_OK))
        return KVI_AGAIN;
    l->replaced.seq = l->next_seq - 1;
    l->replaced.left = PASS_REWRITES * bytes;
    l->replaced.level0 = true;
    kvi_lsm_task_request(&l->compact_task);
    return KV_OK;
}

int kvi_lsm_reclaim(kvi_lsm *l, uint64_t freed, unsigned part, uint64_t *bytes)
{
    kvi_version *v;
    uint64_t size;
    int r = KV_OK;

    if (freed == 0 || freed < l->shape.memtable_bytes / FREED_LEAST || l->read_only ||
        kvi_lsm_is_broken(l))
        return KV_OK;
    v = kvi_lsm_version_current(l);
    size = kvi_version_bytes(v);
    kvi_version_unref(v);
    kvi_os_mutex_lock(&l->write_lock);
    size += kvi_memtable_claimed(l->active);
    if (freed >= size / part) {
        r = begin_pass(l, size);
        if (r == KV_OK)
            *bytes = kvi_max_u64(size, 1);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return r;
}

void kvi_lsm_replaced_pick(kvi_lsm *l, const kvi_version *v, uint64_t left, kvi_lsm_pick *out)
{
    kvi_lsm_replaced pass;
    bool flushed;

    kvi_os_mutex_lock(&l->write_lock);
    pass = l->replaced;
    flushed = atomic_load(&l->flushed_seq) >= pass.seq && atomic_load(&l->view)->version == v;
    kvi_os_mutex_unlock(&l->write_lock);
    if (pass.left == 0 || !flushed) /* each new version requests the compaction task again */
        return;
    if (pass.level0 && v->level[0].count > 0)
        kvi_lsm_pick_rewrite(v, 0, 0, out);
    if (out->level == KVI_LSM_PICK_NONE || kvi_lsm_pick_bytes(out) > left)
        kvi_lsm_pick_hiding(v, &l->shape, left, out);
    pass.level0 = false;
    pass.left -= out->level == KVI_LSM_PICK_NONE ? pass.left
                                                 : kvi_min_u64(pass.left, kvi_lsm_pick_bytes(out));
    kvi_os_mutex_lock(&l->write_lock);
    if (l->replaced.seq == pass.seq) /* no other pass has begun meanwhile */
        l->replaced = pass;
    kvi_os_mutex_unlock(&l->write_lock);
}
