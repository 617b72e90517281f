/*
 * The passes over all tables; see the header for the contract.
 */
#include "cluster/repair/scrub.h"

#include "cluster/port/scan_budget.h"
#include "system/base/check.h"

void kvi_scrub_init(kvi_scrub *s, kvi_local *local, kvi_storage *storage)
{
    s->local = local;
    s->cluster = local->cluster;
    s->storage = storage;
    s->pass_ns = s->cluster->now_ns + KVI_SCAN_VERIFY_FIRST_NS;
}

void kvi_scrub_deinit(kvi_scrub *s)
{
    KVI_ASSERT(!s->busy);
    kvi_lsm_scrubber_stop(&s->scrubber);
}

static void run(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);

    s->more =
        kvi_lsm_scrubber_step(job->storage->lsm, &s->scrubber, KVI_SCAN_STEP_BYTES, &s->bytes);
}

static void job_done(kvi_storage_job *job)
{
    kvi_scrub *s = KVI_CONTAINER_OF(job, kvi_scrub, job);

    s->busy = false;
    kvi_scan_budget_pay(s->cluster, KVI_SCAN_VERIFY, s->step_ns, s->bytes);
    if (!s->more)
        s->pass_ns = kvi_max_u64(s->cluster->now_ns, s->pass_ns + KVI_SCAN_VERIFY_PERIOD_NS);
}

static uint64_t due_ns(const void *module)
{
    const kvi_scrub *s = module;

    if (s->busy || s->local->closing || !s->cluster->ring || !s->local->has_network)
        return UINT64_MAX;
    return kvi_max_u64(s->pass_ns, kvi_scan_budget_due_ns(s->cluster, KVI_SCAN_VERIFY));
}

static void tick(void *module)
{
    kvi_scrub *s = module;

    s->busy = true;
    s->step_ns = s->cluster->now_ns;
    kvi_storage_job_begin_background(s->storage, &s->job, run, job_done);
}

const kvi_timer kvi_scrub_timer = {.due_ns = due_ns, .run = tick};
