/*
 * Requested compactions; see the header for the contract.
 */
#include "engine/lsm/policy/requested.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/table_size.h"

#define POLL_NS   (5 * KVI_MS_NS) /* pause between checks for deleted tables */
#define POLLS_MAX 1000u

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

/** Returns the oldest waiting request, or NULL. The result stays valid without the lock, because
 *  only the compaction task removes requests. */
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

uint64_t kvi_lsm_request_first_file(kvi_lsm *l)
{
    return atomic_fetch_add(&l->next_file, 1) + 1;
}

void kvi_lsm_requested_admit(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    KVI_LIST_EACH(n, &l->requests) {
        kvi_lsm_request *r = KVI_CONTAINER_OF(n, kvi_lsm_request, link);

        if (r->first_file > 0)
            continue;
        r->first_file = kvi_lsm_request_first_file(l);
        r->undeleted = atomic_load(&l->conversion.undeleted);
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
    return r->table == 0 && f->seq_min <= r->seq && kvi_slice_cmp(f->largest, r->keys.from) >= 0 &&
           (r->keys.to.len == 0 || kvi_slice_cmp(f->smallest, r->keys.to) < 0);
}

/** Returns the consecutive tables of the level, from index `at` on, that the request covers. */
static kvi_lsm_run covered_from(const kvi_lsm_request *r, const kvi_version *v, uint32_t level,
                                uint32_t at)
{
    kvi_lsm_run run = {v->level[level].files + at, 0};

    while (at + run.count < v->level[level].count && is_covered(r, run.files[run.count]))
        run.count++;
    return run;
}

/** Returns whether the request still has to compact this table, and no damaged table prevents
 *  that. */
static bool needs_step(const kvi_lsm_request *r, const kvi_version *v, uint32_t level, uint32_t at)
{
    static const kvi_lsm_pick_limits none = {
        .usual_bytes = UINT64_MAX, .max_bytes = UINT64_MAX, .inputs = UINT32_MAX};
    kvi_version_file **f = &v->level[level].files[at];
    kvi_lsm_pick step;

    /* A request skips a table of the last level if that table was written or checked since the
     * request began. That includes a table that the policy has rewritten for faster reads
     * (`loose`). Otherwise the request and the policy could recompress the table back and forth
     * without end. */
    if (level == KVI_LSM_LAST_LEVEL && kvi_max_u64((*f)->number, (*f)->checked) >= r->first_file &&
        ((*f)->has_compression || (*f)->loose || !r->waiter))
        return false;
    kvi_lsm_pick_merge(v, level, level == 0 ? kvi_lsm_run_of(v, 0) : (kvi_lsm_run){f, 1}, level + 1,
                       &step);
    return kvi_lsm_pick_divide(v, &none, &step);
}

/** Picks the next compaction of a table that the request r still has to process, unless there is no
 *  disk space for that compaction. */
static void pick_step(const kvi_lsm_request *r, const kvi_version *v,
                      const kvi_lsm_pick_limits *limits, uint32_t level, uint32_t at,
                      kvi_lsm_pick *out)
{
    kvi_lsm_run top = {v->level[level].files + at, 1};
    kvi_lsm_pick step;

    if (level < KVI_LSM_LAST_LEVEL)
        top = level == 0 ? kvi_lsm_run_of(v, 0) : covered_from(r, v, level, at);
    /* With r->wide, take all remaining tables of the level. With smaller steps, each deeper table
     * that spans the boundary between two steps would be rewritten twice. */
    if (r->wide && level > 0 && level < KVI_LSM_LAST_LEVEL)
        top.count = v->level[level].count - at;
    kvi_lsm_pick_merge(v, level, top, KVI_LSM_LAST_LEVEL, &step);
    step.if_garbage = level == KVI_LSM_LAST_LEVEL;
    if (kvi_lsm_pick_divide(v, limits, &step))
        *out = step;
}

static void pick_join(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v,
                      const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out)
{
    kvi_lsm_run run;

    for (uint32_t at = 0; at < v->level[KVI_LSM_LAST_LEVEL].count; at += run.count + 1) {
        run = covered_from(r, v, KVI_LSM_LAST_LEVEL, at);
        if (run.count > 1 && kvi_lsm_pick_join(v, &l->shape, limits, KVI_LSM_LAST_LEVEL, run, out))
            return;
    }
}

/** Returns whether the request must rewrite f because f is not encrypted with the newest key. The
 *  rewrite is needed even if a damaged table keeps f from moving to a deeper level. */
static bool needs_secret(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version_file *f)
{
    return kvi_crypt_is_old(l->store.crypt, f->number) &&
           (f->number == r->table || is_covered(r, f)) && !atomic_load(&f->incomplete);
}

/** Picks a table to re-encrypt with the newest key, within its level. Picks nothing if the disk has
 *  no space for any such rewrite. */
static void pick_old(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v,
                     const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file **f = &v->level[level].files[i];
            kvi_lsm_pick step;

            if (!needs_secret(l, r, *f))
                continue;
            kvi_lsm_pick_rewrite(level, (kvi_lsm_run){f, 1}, &step);
            if (kvi_lsm_pick_divide(v, limits, &step)) {
                *out = step;
                return;
            }
        }
}

/** Returns the total size of the tables that the request still has to compact, check or
 *  re-encrypt. */
static uint64_t bytes_left(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v)
{
    uint64_t left = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            if (needs_secret(l, r, f) || (is_covered(r, f) && needs_step(r, v, level, i)))
                left += f->size;
        }
    return left;
}

void kvi_lsm_request_pick(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v,
                          const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out)
{
    /* Each compaction of the request is kept small, so that the caller can report progress or
     * stop. */
    kvi_lsm_pick_limits step = *limits;

    if (!r->wide)
        step.usual_bytes =
            kvi_min_u64(step.usual_bytes, kvi_lsm_step_bytes(v, &l->shape, step.spare_bytes));
    for (uint32_t level = 0; level < KVI_LSM_LEVELS && out->level == KVI_LSM_PICK_NONE; level++) {
        if (level == KVI_LSM_LAST_LEVEL)
            pick_join(l, r, v, &step, out);
        for (uint32_t i = 0; i < v->level[level].count && out->level == KVI_LSM_PICK_NONE; i++)
            if (is_covered(r, v->level[level].files[i]) && needs_step(r, v, level, i))
                pick_step(r, v, &step, level, i, out);
    }
}

/** Returns whether the request must wait because replaced tables that are encrypted with an old key
 *  are not deleted yet. If so, makes the task run again soon. Gives up after POLLS_MAX checks. */
static bool awaits_deletions(kvi_lsm *l, kvi_lsm_request *r, const kvi_version *v)
{
    const kvi_lsm_conversion *c = &l->conversion;

    if (atomic_load(&c->left) == atomic_load(&c->undeleted) + kvi_lsm_old_bytes(l, v) ||
        r->polls++ == POLLS_MAX)
        return false;
    if (l->env.exec->delays)
        kvi_lsm_task_postpone(&l->compact_task, kvi_os_mono_ns(l->env.clock) + POLL_NS);
    else if (l->env.clock->sleep_ns)
        l->env.clock->sleep_ns(l->env.clock, POLL_NS);
    kvi_lsm_task_request(&l->compact_task);
    return true;
}

/** Returns the result of a compaction request that has no steps left. */
static int result_of(kvi_lsm *l, const kvi_lsm_request *r)
{
    if (r->left > 0)
        return kvi_error_set(
            KV_ENOSPC, "cannot compact %llu more bytes: the disk has no space for the new tables",
            (unsigned long long)r->left);
    if (atomic_load(&l->conversion.undeleted) > r->undeleted)
        return kvi_error_set(KV_EIO, "cannot delete a table that is plain or has an earlier key: "
                                     "check the disk, and open the store again");
    return KV_OK;
}

kvi_lsm_request *kvi_lsm_requested_pick(kvi_lsm *l, const kvi_version *v,
                                        const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out)
{
    kvi_lsm_request *r;

    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    while ((r = first_request(l)) != NULL) {
        /* The request arrived after kvi_lsm_requested_admit() ran. kvi_lsm_request_step() makes the
         * compaction task run once more, and that run handles the request. */
        if (r->first_file == 0)
            return NULL;
        kvi_lsm_request_pick(l, r, v, limits, out);
        if (out->level == KVI_LSM_PICK_NONE)
            pick_old(l, r, v, limits, out);
        if (out->level != KVI_LSM_PICK_NONE)
            break;
        r->left = bytes_left(l, r, v);
        if (r->left == 0 && awaits_deletions(l, r, v))
            return NULL;
        r->done = r->left == 0;
        wake_caller(l, r, result_of(l, r));
    }
    return r;
}

void kvi_lsm_requested_done(kvi_lsm *l, kvi_lsm_request *r, uint64_t read, uint64_t written)
{
    kvi_version *v = kvi_lsm_version_current(l);

    r->read += read;
    r->written += written;
    r->left = bytes_left(l, r, v);
    kvi_version_unref(v);
    wake_caller(l, r, KV_OK);
}
