/*
 * An iterator's forward way over deleted keys: it skips the runs that are known, and tells what it
 * has found (deleted_runs.h).
 *
 * An iterator that skips damaged blocks does neither, because it does not see all keys.
 */
#include "lsm/iter_impl.h"

#define CREATE_AFTER 64u /* deleted keys in a row that are worth a run */

int kvi_lsm_iter_skip_run(kvi_lsm_iter *it, kvi_lsm_iter_stretch *s, bool *skipped)
{
    kvi_slice key = kvi_buf_slice(&it->key);
    kvi_lsm_run_key end;

    *skipped = false;
    if (it->how == KVI_SST_SKIP_DAMAGED) {
        s->ask_at = UINT64_MAX;
        return KV_OK;
    }
    if (s->from.len == 0 && key.len <= KVI_LSM_RUN_KEY_MAX)
        kvi_lsm_run_key_set(&s->from, key);
    *skipped = kvi_lsm_deleted_runs_find(it->l, key, it->seq, &end);
    s->ask_at = s->deleted + (*skipped ? KVI_LSM_ITER_ASK_AFTER : s->deleted);
    if (!*skipped)
        return KV_OK;
    return it->c->ops->seek(it->c, kvi_lsm_run_key_slice(&end), KVI_TAG_SEEK(it->seq));
}

void kvi_lsm_iter_report_run(const kvi_lsm_iter *it, const kvi_lsm_iter_stretch *s)
{
    kvi_lsm_deleted_runs_report(it->l, &s->from, kvi_buf_slice(&it->key), it->seq,
                                s->deleted >= CREATE_AFTER);
}
