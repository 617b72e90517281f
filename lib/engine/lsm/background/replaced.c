/*
 * Frees the disk space of entries that puts have replaced, when the caller knows that there is much
 * of it (kvi_lsm_reclaim()). A *pass* flushes the memtable, and merges all writes so far into the
 * last level, as kv_compact() does (requested.h). It runs when the policy has nothing to do.
 */
#include "engine/lsm/background/background.h"
#include "engine/lsm/policy/requested.h"

#define FREED_LEAST 16u /* less than 1 / FREED_LEAST of a memtable is not worth a flush */

/* Requires `write_lock`. */
static int begin_pass(kvi_lsm *l)
{
    if (kvi_memtable_claimed(l->active) > 0 &&
        (l->imm_count == KVI_LSM_IMM_MAX || kvi_lsm_rotate(l, 0) != KV_OK))
        return KVI_AGAIN;
    l->replaced_seq = l->next_seq - 1;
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
        r = begin_pass(l);
        if (r == KV_OK)
            *bytes = kvi_max_u64(size, 1);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return r;
}

void kvi_lsm_replaced_pick(kvi_lsm *l, const kvi_version *v, const kvi_lsm_pick_limits *limits,
                           kvi_lsm_pick *out)
{
    kvi_lsm_request pass = {.first_file = 0};
    bool flushed;

    kvi_os_mutex_lock(&l->write_lock);
    pass.seq = l->replaced_seq;
    flushed = atomic_load(&l->flushed_seq) >= pass.seq && atomic_load(&l->view)->version == v;
    kvi_os_mutex_unlock(&l->write_lock);
    if (pass.seq == 0 || !flushed) /* each new version requests the compaction task again */
        return;
    kvi_lsm_request_pick(l, &pass, v, limits, out);
    kvi_os_mutex_lock(&l->write_lock);
    if (out->level == KVI_LSM_PICK_NONE && l->replaced_seq == pass.seq) /* and no other has begun */
        l->replaced_seq = 0;
    kvi_os_mutex_unlock(&l->write_lock);
}
