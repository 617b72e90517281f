/*
 * The passes over all tables; see the header for the contract.
 */
#include "cluster/repair/scrub.h"

#include "system/base/check.h"

void kvi_scrub_init(kvi_scrub *s, kvi_local *local, kvi_storage *storage)
{
    s->local = local;
    s->cluster = local->cluster;
    s->storage = storage;
    s->due_ns = s->began_ns = s->cluster->now_ns + KVI_SCRUB_FIRST_NS;
}

static void run(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);

    s->more = kvi_lsm_scrub(job->storage->lsm, &s->at, KVI_SCRUB_STEP_BYTES);
}

static void job_done(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);
    uint64_t next = s->cluster->now_ns + KVI_SCRUB_STEP_NS;

    s->busy = false;
    s->due_ns = next;
    if (s->more)
        return;
    s->at = (kvi_lsm_scrub_at){0, 0};
    s->due_ns = s->began_ns = kvi_max_u64(next, s->began_ns + KVI_SCRUB_PERIOD_NS);
}

static uint64_t due_ns(const void *module)
{
    const kvi_scrub *s = module;

    return s->busy || s->local->closing || !s->cluster->ring || !s->local->has_network ? UINT64_MAX
                                                                                       : s->due_ns;
}

static void tick(void *module)
{
    kvi_scrub *s = module;

    s->busy = true;
    kvi_storage_job_begin(s->storage, &s->job, run, job_done);
}

const kvi_timer kvi_scrub_timer = {.due_ns = due_ns, .run = tick};
