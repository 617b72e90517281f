/*
 * The backlog: jobs that go on after their answer. A write waits for its last replicas, and a read
 * repairs stale ones. No client waits for these jobs, so they exert no backpressure. While a
 * replica is silent they pile up as fast as clients send.
 *
 * 1. Their memory counts towards the budget, like that of all jobs (base/meter.h).
 * 2. If that memory exceeds the backlog's share of the budget, the oldest jobs are *hurried*: they
 *    stop waiting for other nodes. Then a write stores hints on this node instead, and a read
 *    leaves the repair to anti-entropy.
 * 3. The newest KEPT jobs are never hurried. So a value that is larger than the share is not sent a
 *    second time, as a hint, to a replica that is only a little slower than the others.
 */
#include "cluster/jobs/job.h"

#define BUDGET_DIVISOR 8u
#define KEPT           2u

void kvi_backlog_enter(kvi_job *job, size_t bytes)
{
    kvi_jobs *jobs = job->jobs;
    const kvi_budget *budget = jobs->budget;
    kvi_backlog *b = &jobs->backlog;

    KVI_ASSERT(job->backlog_bytes == 0 && bytes > 0);
    job->backlog_bytes = bytes;
    kvi_list_push_back(&b->jobs, &job->backlog_link);
    b->bytes += bytes;
    b->count++;
    while (b->bytes > budget->limit / BUDGET_DIVISOR && b->count > KEPT) {
        kvi_job *oldest = KVI_CONTAINER_OF(b->jobs.next, kvi_job, backlog_link);

        kvi_backlog_leave(oldest);
        oldest->hurried = true;
        kvi_job_wake(oldest, jobs->cluster->now_ns);
    }
}
