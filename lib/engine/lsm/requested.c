/*
 * Requested compactions; see the header for the contract.
 */
#include "engine/lsm/requested.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/pick.h"
#include "engine/lsm/table_size.h"

void kvi_lsm_request_hold(kvi_lsm *l)
{
    atomic_fetch_add(&l->request_holds, 1);
}

void kvi_lsm_request_release(kvi_lsm *l)
{
    atomic_fetch_sub(&l->request_holds, 1);
    kvi_lsm_task_request(&l->compact_task);
}

int kvi_lsm_request_step(kvi_lsm *l, kvi_lsm_request *r, kvi_lsm_waiter *waiter)
{
    int err = kvi_lsm_check_broken(l);

    if (err)
        return err;
    r->waiter = waiter;
    kvi_os_mutex_lock(&l->write_lock);
    kvi_list_push_back(&l->requests, &r->link);
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_task_request(&l->compact_task);
    return KVI_PENDING;
}

/* --- the list of requests ----------------------------------------------------------------- */

/** Only the compaction task removes requests, so the result stays valid. */
static kvi_lsm_request *first_request(kvi_lsm *l)
{
    kvi_lsm_request *r = NULL;

    kvi_os_mutex_lock(&l->write_lock);
    if (!kvi_list_empty(&l->requests))
        r = KVI_LIST_FIRST(&l->requests, kvi_lsm_request, link);
    kvi_os_mutex_unlock(&l->write_lock);
    return r;
}

static void wake_caller(kvi_lsm *l, kvi_lsm_request *r, int result)
{
    kvi_os_mutex_lock(&l->write_lock);
    kvi_list_remove(&r->link);
    if (result < 0)
        kvi_lsm_save_failure_detail(l);
    kvi_os_mutex_unlock(&l->write_lock);
    r->waiter->wake(r->waiter, result);
}

void kvi_lsm_requested_admit(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    KVI_LIST_EACH(n, &l->requests) {
        kvi_lsm_request *r = KVI_CONTAINER_OF(n, kvi_lsm_request, link);

        if (r->first_file == 0)
            r->first_file = atomic_load(&l->next_file);
    }
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_requested_fail(kvi_lsm *l, int err)
{
    for (kvi_lsm_request *r; (r = first_request(l)) != NULL;)
        wake_caller(l, r, err);
}

/* --- the tables of a request -------------------------------------------------------------- */

static bool is_covered(const kvi_lsm_request *r, const kvi_version_file *f)
{
    return f->seq_min <= r->seq && kvi_slice_cmp(f->largest, r->keys.from) >= 0 &&
           (r->keys.to.len == 0 || kvi_slice_cmp(f->smallest, r->keys.to) < 0);
}

static bool has_table_beneath(const kvi_version *v, uint32_t level, const kvi_version_file *f)
{
    while (++level < KVI_LSM_LEVELS)
        if (kvi_version_overlaps(v, level, f->smallest, f->largest))
            return true;
    return false;
}

/** Sets *out to the step that a table needs. Returns false if it needs none, or cannot have it. */
static bool step_of(const kvi_lsm_request *r, const kvi_version *v, uint32_t level, uint32_t at,
                    kvi_lsm_pick *out)
{
    kvi_version_file **f = &v->level[level].files[at];

    if (!is_covered(r, *f))
        return false;
    if (level > 0 && has_table_beneath(v, level, *f))
        kvi_lsm_pick_down(v, level, f, 1, out);
    else if (level == 0 || (*f)->number < r->first_file)
        kvi_lsm_pick_rewrite(v, level, at, out);
    else
        return false;
    return out->level != KVI_LSM_PICK_NONE && !kvi_lsm_pick_has_missing_ranges(out);
}

/** Returns whether a step needs at most `space`. A table with much data under it is split first, so
 *  that the steps are short and need little space. After a split, only a lack of space causes
 *  another: a join (table_size.h) may have undone the first one, and would do so for ever. */
static bool fits(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v, uint64_t space,
                 kvi_lsm_pick *step)
{
    kvi_lsm_pick small = *step;
    uint64_t most;

    if (step->level == 0 || step->to == step->level)
        return kvi_lsm_pick_bytes(step) <= space;
    if (r->has_split && kvi_lsm_pick_bytes(step) <= space)
        return true;
    /* Tables with long keys must stay large. */
    most = kvi_max_u64(kvi_lsm_pick_overlap_max(&l->shape),
                       l->shape.level_ratio * kvi_lsm_table_size_for_descriptions(v, &l->shape));
    kvi_lsm_pick_limit(v, &l->shape, kvi_min_u64(space, most), &small);
    if (small.level != KVI_LSM_PICK_NONE)
        *step = small;
    else
        kvi_lsm_pick_limit(v, &l->shape, space, step);
    return step->level != KVI_LSM_PICK_NONE;
}

void kvi_lsm_request_pick(const kvi_lsm *l, kvi_lsm_request *r, const kvi_version *v,
                          uint64_t space, kvi_lsm_pick *out)
{
    r->left = 0;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_lsm_pick step;

            if (!step_of(r, v, level, i, &step))
                continue;
            r->left += v->level[level].files[i]->size;
            if (out && out->level == KVI_LSM_PICK_NONE && fits(l, r, v, space, &step))
                *out = step;
        }
}

static int no_space(const kvi_lsm_request *r)
{
    return kvi_error_set(KV_ENOSPC,
                         "cannot compact %llu more bytes: the disk has no space for the new tables",
                         (unsigned long long)r->left);
}

kvi_lsm_request *kvi_lsm_requested_pick(kvi_lsm *l, const kvi_version *v, uint64_t space,
                                        kvi_lsm_pick *out)
{
    kvi_lsm_request *r;

    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    while ((r = first_request(l)) != NULL) {
        if (r->first_file == 0) /* its caller requests the task once more */
            return NULL;
        kvi_lsm_request_pick(l, r, v, space, out);
        r->has_split = out->cover > 0;
        if (out->level != KVI_LSM_PICK_NONE)
            break;
        r->done = r->left == 0;
        wake_caller(l, r, r->done ? KV_OK : no_space(r));
    }
    return r;
}

void kvi_lsm_requested_done(kvi_lsm *l, kvi_lsm_request *r, uint64_t read, uint64_t written)
{
    kvi_version *v = kvi_lsm_version_current(l);

    r->read += read;
    r->written += written;
    kvi_lsm_request_pick(l, r, v, 0, NULL);
    kvi_version_unref(v);
    wake_caller(l, r, KV_OK);
}
