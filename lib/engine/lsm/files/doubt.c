/*
 * Files in doubt; see the header for the contract.
 */
#include "engine/lsm/doubt.h"

#include "engine/lsm/engine.h"

void kvi_lsm_doubt_log(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->log_sync_lock));
    kvi_os_mutex_lock(&l->write_lock);
    KVI_LIST_EACH(n, &l->segments) {
        kvi_lsm_segment *s = KVI_CONTAINER_OF(n, kvi_lsm_segment, link);

        s->full = s->in_doubt = true;
        atomic_store(&l->doubt.log, s->journal.file_no);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_task_request(&l->flush_task);
}

int kvi_lsm_doubt_check_log(kvi_lsm *l)
{
    int err = kvi_lsm_check_broken(l);

    if (KVI_LIKELY(atomic_load_explicit(&l->doubt.log, memory_order_relaxed) == 0) || err)
        return err;
    return kvi_error_set(KV_ENOSPC, "cannot write the log: the disk was full; try again");
}

/** Does the next step to replace a log whose contents on disk are unknown. The steps are: switch to
 *  a new segment, have the memtable flushed, and record the new first segment in the manifest. If
 *  no segment is ready, the replacement is delayed until the next writer has waited for a
 *  segment. */
static int leave_log(kvi_lsm *l)
{
    bool has_new_segment, flushed;
    int err = KV_OK;

    kvi_os_mutex_lock(&l->write_lock);
    if (kvi_lsm_segment_newest(l)->in_doubt && l->ready)
        kvi_lsm_segment_switch(l);
    has_new_segment = !kvi_lsm_segment_newest(l)->in_doubt;
    flushed = atomic_load(&l->flushed_seq) == l->next_seq - 1;
    if (!flushed && l->imm_count == 0)
        err = kvi_lsm_rotate_pressed(l, 0);
    kvi_os_mutex_unlock(&l->write_lock);
    return flushed && has_new_segment ? kvi_lsm_install_numbers(l) : err;
}

int kvi_lsm_doubt_resolve(kvi_lsm *l)
{
    int err;

    if (KVI_LIKELY(!kvi_lsm_doubt_exists(&l->doubt)))
        return KV_OK;
    err = kvi_lsm_check_broken(l);
    if (!err)
        err = kvi_lsm_manifest_renew(l);
    if (!err && atomic_load(&l->doubt.log) > 0)
        err = leave_log(l);
    if (err || kvi_lsm_doubt_exists(&l->doubt))
        return err;
    kvi_lsm_unstall(l);
    return KV_OK;
}

void kvi_lsm_doubt_deinit(kvi_lsm_doubt *d)
{
    for (uint32_t level = 0; d->version && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < d->version->level[level].count; i++)
            atomic_store(&d->version->level[level].files[i]->doomed, false);
    kvi_version_unref(d->version);
    d->version = NULL;
}
