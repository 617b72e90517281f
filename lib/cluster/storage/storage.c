/*
 * The node's reads and syncs, and the completion of all requests; see the header for the contract.
 */
#include "cluster/storage/storage.h"

#include "cluster/storage/job.h"
#include "engine/lsm/engine.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* --- reading ------------------------------------------------------------------------------ */

static inline int read_key(kvi_lsm *lsm, kvi_store_read *r, bool memory_only)
{
    const kvi_lsm_get g = {r->key, KVI_LSM_SEQ_LATEST, INT64_MIN, memory_only};
    int err = kvi_lsm_get_copy(lsm, &g, r->value, &r->seq);

    if (err == KV_ENOTFOUND)
        kvi_buf_clear(r->value);
    return err;
}

static inline void end_read(kvi_storage *s, kvi_store_read *r)
{
    bool waits = r->reported && (r->err == KV_OK || r->err == KV_ENOTFOUND) &&
                 kvi_lsm_unsynced(s->lsm, r->seq, r->seq) > 0;

    kvi_list_push_back(waits ? &s->unsynced_reads : &s->reads, &r->link);
}

typedef struct read_job {
    kvi_storage_job base;
    kvi_os_job hint;
    kvi_store_read *read;
} read_job;

static void read_run(kvi_storage_job *job)
{
    read_job *j = KVI_CONTAINER_OF(job, read_job, base);

    j->read->err = read_key(job->storage->lsm, j->read, false);
    KVI_ASSERT(j->read->err != KVI_AGAIN);
}

/* Prefetches the block of a read on a worker, because a prefetch may block, and the host's event
 * loop must not block. The actual read is then queued behind the other prefetches. So the disk can
 * work on more reads at once than there are workers. */
static void read_hint(void *user)
{
    read_job *j = user;

    (void)kvi_lsm_prefetch(j->base.storage->lsm, j->read->key, KVI_LSM_SEQ_LATEST);
    kvi_storage_job_submit(&j->base);
}

static void read_back(kvi_storage_job *job)
{
    read_job *j = KVI_CONTAINER_OF(job, read_job, base);
    kvi_storage *s = job->storage;

    s->disk_reads--;
    s->read_at = kvi_os_mono_ns(s->env->clock);
    end_read(s, j->read);
    kvi_mem_free(s->env->mem, j);
}

KVI_NOINLINE static void read_from_disk(kvi_storage *s, kvi_store_read *r)
{
    read_job *j = kvi_mem_alloc(s->env->mem, sizeof *j);

    if (!j) {
        r->err = KV_ENOMEM;
        kvi_list_push_back(&s->reads, &r->link);
        return;
    }
    j->read = r;
    if (s->disk_reads++ == 0)
        s->read_at = kvi_os_mono_ns(s->env->clock);
    kvi_storage_job_expect(s, &j->base, read_run, read_back);
    j->hint = (kvi_os_job){.fn = read_hint, .user = j, .urgent = true};
    s->env->exec->ops->submit(s->env->exec,
                              s->offloads && s->disk_reads > 1 ? &j->hint : &j->base.job);
}

void kvi_storage_read(kvi_storage *s, kvi_store_read *r)
{
    if (s->closing)
        r->err = KV_ECANCELED;
    else
        r->err = read_key(s->lsm, r, true);
    if (r->err == KVI_AGAIN)
        read_from_disk(s, r);
    else
        end_read(s, r);
}

/* --- syncs -------------------------------------------------------------------------------- */

static void sync_hand_back(kvi_storage *s, int result)
{
    kvi_os_mutex_lock(&s->lock);
    s->sync_back = true;
    s->any_back = true;
    s->sync_result = result;
    s->wake(s->user);
    kvi_os_mutex_unlock(&s->lock);
}

static void sync_wake(kvi_lsm_waiter *self, int result)
{
    sync_hand_back(KVI_CONTAINER_OF(self, kvi_storage, sync_waiter), result);
}

static void sync_run(void *user)
{
    kvi_storage *s = user;
    int r = s->logged ? kvi_lsm_sync(s->lsm, s->sync_seq, &s->sync_waiter)
                      : kvi_lsm_flush(s->lsm, &s->sync_waiter);

    if (r != KVI_PENDING)
        sync_hand_back(s, r);
}

static void sync_submit(kvi_storage *s)
{
    kvi_list_init(&s->sync_waiter.link);
    s->sync_waiter.wake = sync_wake;
    s->sync_job = (kvi_os_job){.fn = sync_run, .user = s, .urgent = true};
    s->env->exec->ops->submit(s->env->exec, &s->sync_job);
}

void kvi_storage_start_sync(kvi_storage *s)
{
    if (!kvi_storage_has_sync_to_start(s))
        return;
    s->sync_seq = 0;
    KVI_LIST_EACH(l, &s->unsynced_reads)
        s->sync_seq = kvi_max_u64(s->sync_seq, KVI_CONTAINER_OF(l, kvi_store_read, link)->seq);
    while (!kvi_list_empty(&s->sync_queue)) {
        kvi_store_sync *y = KVI_LIST_FIRST(&s->sync_queue, kvi_store_sync, link);

        s->sync_seq = y->seq > s->sync_seq ? y->seq : s->sync_seq;
        kvi_list_remove(&y->link);
        kvi_list_push_back(&s->sync_now, &y->link);
    }
    s->syncing = true;
    s->sync_began_at = kvi_os_mono_ns(s->env->clock);
    sync_submit(s);
}

void kvi_storage_sync(kvi_storage *s, kvi_store_sync *y)
{
    KVI_ASSERT(y->seq <= kvi_lsm_last_seq(s->lsm));
    y->err = KV_OK;
    kvi_list_push_back(y->seq == 0 ? &s->syncs : &s->sync_queue, &y->link);
}

void kvi_storage_sync_unnoted(kvi_storage *s, kvi_store_sync *y)
{
    s->unnoted = y;
    kvi_storage_sync(s, y);
}

static void sync_decided(kvi_storage *s, int result)
{
    KVI_ASSERT(s->syncing);
    if (result == KVI_LEAD || result == KVI_AGAIN) {
        sync_submit(s);
        return;
    }
    s->syncing = false;
    KVI_LIST_EACH_SAFE(l, &s->unsynced_reads) {
        kvi_store_read *r = KVI_CONTAINER_OF(l, kvi_store_read, link);

        if (r->seq > s->sync_seq)
            continue;
        r->err = result && !r->goes_on ? KV_EIO : r->err;
        kvi_list_remove(l);
        kvi_list_push_back(&s->reads, l);
    }
    while (!kvi_list_empty(&s->sync_now)) {
        kvi_store_sync *y = KVI_LIST_FIRST(&s->sync_now, kvi_store_sync, link);

        kvi_list_remove(&y->link);
        y->err = result ? KV_EIO : KV_OK;
        if (y == s->unnoted)
            s->unnoted = NULL;
        else if (!result)
            s->synced_seq = kvi_max_u64(s->synced_seq, y->seq);
        kvi_list_push_back(&s->syncs, &y->link);
    }
}

/* --- completion --------------------------------------------------------------------------- */

static void collect_jobs(kvi_storage *s, kvi_list *back)
{
    while (!kvi_list_empty(back)) {
        kvi_storage_job *job = KVI_LIST_FIRST(back, kvi_storage_job, link);

        kvi_list_remove(&job->link);
        KVI_ASSERT(s->jobs > 0);
        s->jobs--;
        s->background_done = true;
        job->back(job);
    }
}

KVI_NOINLINE static void collect(kvi_storage *s)
{
    bool write_back, sync_back;
    int write_result, sync_result;
    kvi_list back;

    kvi_list_init(&back);
    kvi_os_mutex_lock(&s->lock);
    s->any_back = false;
    kvi_list_move(&back, &s->back);
    write_back = s->write_back;
    sync_back = s->sync_back;
    write_result = s->write_result;
    sync_result = s->sync_result;
    s->ingest_ended = s->ingest_back;
    s->write_back = s->sync_back = s->ingest_back = false;
    kvi_os_mutex_unlock(&s->lock);
    collect_jobs(s, &back);
    if (write_back)
        kvi_storage_write_decided(s, write_result);
    if (sync_back)
        sync_decided(s, sync_result);
}

static kvi_list *take(kvi_list *list)
{
    kvi_list *first = list->next;

    if (first == list)
        return NULL;
    kvi_list_remove(first);
    return first;
}

bool kvi_storage_complete(kvi_storage *s)
{
    bool any = false;
    kvi_list *l;

    if (s->any_back)
        collect(s);
    if (KVI_UNLIKELY(s->pages_resume_ns > 0))
        kvi_storage_submit_pages(s);
    if (KVI_UNLIKELY(s->ingest_ended)) {
        kvi_store_ingest *g = s->ingest;

        s->ingest = NULL;
        s->ingest_ended = false;
        any = s->background_done = true;
        g->done(g);
    }
    for (; (l = take(&s->reads)) != NULL; any = true) {
        kvi_store_read *r = KVI_CONTAINER_OF(l, kvi_store_read, link);

        s->background_done |= !r->for_client;
        r->done(r);
    }
    if (!kvi_list_empty(&s->write_queue))
        kvi_storage_write_next(s); /* writes what the reads' callbacks have queued, in groups */
    for (; (l = take(&s->writes)) != NULL; any = true) {
        kvi_store_write *w = KVI_CONTAINER_OF(l, kvi_store_write, link);

        s->background_done |= !w->for_client;
        w->done(w);
    }
    for (; (l = take(&s->scans)) != NULL; any = true) {
        kvi_store_scan *q = KVI_CONTAINER_OF(l, kvi_store_scan, link);

        s->background_done = true;
        q->done(q);
    }
    for (; (l = take(&s->syncs)) != NULL; any = true) {
        kvi_store_sync *y = KVI_CONTAINER_OF(l, kvi_store_sync, link);

        s->background_done |= !y->for_client;
        y->done(y);
    }
    return any;
}

bool kvi_storage_idle(const kvi_storage *s)
{
    return kvi_list_empty(&s->reads) && kvi_list_empty(&s->writes) && kvi_list_empty(&s->syncs) &&
           kvi_list_empty(&s->scans) && kvi_list_empty(&s->write_queue) && !s->writing &&
           !kvi_storage_has_sync_to_start(s) && !s->syncing && s->jobs == 0 && !s->ingest;
}

void kvi_storage_init(kvi_storage *s, const kvi_os_env *env, kvi_lsm *lsm, bool logged,
                      void (*wake)(void *), void *user)
{
    *s = (kvi_storage){.env = env, .lsm = lsm, .logged = logged, .wake = wake, .user = user};
    kvi_list_init(&s->reads);
    kvi_list_init(&s->writes);
    kvi_list_init(&s->syncs);
    kvi_list_init(&s->scans);
    kvi_list_init(&s->write_queue);
    kvi_list_init(&s->sync_queue);
    kvi_list_init(&s->sync_now);
    kvi_list_init(&s->unsynced_reads);
    kvi_list_init(&s->page_queue);
    kvi_list_init(&s->back);
    kvi_runs_init(&s->runs, env->mem, lsm->budget);
    kvi_os_mutex_init(&s->lock, KVI_RANK_NODE, env->jitter);
}

void kvi_storage_deinit(kvi_storage *s)
{
    KVI_ASSERT(kvi_storage_idle(s));
    kvi_os_mutex_lock(&s->lock); /* a worker may still be unlocking after its last result */
    kvi_os_mutex_unlock(&s->lock);
    kvi_os_mutex_deinit(&s->lock);
    kvi_runs_deinit(&s->runs);
    kvi_mem_free(s->env->mem, s->ops);
}
