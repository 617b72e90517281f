/*
 * Ingestions (lsm/background/ingest.h). The engine does the work, and the result returns like that
 * of a job.
 */
#include "cluster/storage/storage.h"
#include "system/base/check.h"

static void ingest_wake(kvi_lsm_waiter *self, int result)
{
    kvi_storage *s = KVI_CONTAINER_OF(self, kvi_storage, ingest_waiter);

    (void)result; /* not needed: each entry records whether the engine has stored it */
    kvi_os_mutex_lock(&s->lock);
    s->ingest_back = true;
    s->any_back = true;
    s->wake(s->user);
    kvi_os_mutex_unlock(&s->lock);
}

void kvi_storage_ingest(kvi_storage *s, kvi_store_ingest *g)
{
    KVI_ASSERT(!s->ingest);
    s->ingest = g;
    for (uint32_t i = 0; i < g->count && kvi_runs_are_used(&s->runs); i++)
        kvi_runs_note_key(&s->runs, g->entries[i].key, false);
    kvi_list_init(&s->ingest_waiter.link);
    s->ingest_waiter.wake = ingest_wake;
    if (s->closing || kvi_lsm_ingest(s->lsm, g->entries, g->count, &s->ingest_waiter) != KV_OK)
        ingest_wake(&s->ingest_waiter, KV_ECANCELED);
}
