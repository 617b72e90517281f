/*
 * Waits until this node has a ring document; see the header for the contract.
 */
#include <stdio.h>

#include "cluster/coordinator/dispatch/await_ring.h"
#include "cluster/coordinator/impl.h"
#include "cluster/port/silence.h"

static void due(kvi_job *job)
{
    kvi_await_ring *a = KVI_CONTAINER_OF(job, kvi_await_ring, job);
    const kvi_cluster *cluster = job->cluster;
    bool known = cluster->ring && !cluster->awaits_states;

    if (!known && !job->canceled && cluster->now_ns < a->deadline_ns) {
        kvi_job_wake(job, a->deadline_ns);
        return;
    }
    a->err = known ? KV_OK : job->canceled ? KV_ECANCELED : KV_EUNAVAILABLE;
    (void)snprintf(a->detail, sizeof a->detail, "the store knows no cluster: %s%s",
                   cluster->ring ? "no member has answered" : cluster->why,
                   kvi_silence_cause(cluster));
    kvi_job_end(job);
    a->done(a);
}

static const kvi_job_ops await_ops = {due, NULL};

int kvi_await_ring_begin(kvi_coordinator *c, kvi_await_ring *a)
{
    if (c->jobs.closing)
        return kvi_error_set(KV_ECANCELED, "the store is being closed");
    a->deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(a->timeout_ns, KVI_NEVER / 2);
    return kvi_job_begin(&c->jobs, &a->job, &await_ops, true);
}

void kvi_await_ring_wake(kvi_coordinator *c)
{
    kvi_jobs_wake_all(&c->jobs);
}
