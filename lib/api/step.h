/*
 * One round of work in a store that the application runs with kv_step(). A round runs the submitted
 * requests of a standalone store, or steps the node of a cluster, and then runs background jobs.
 * kv_step() runs rounds, and so does a blocking call that waits for a watch. Only the application's
 * thread calls these functions.
 */
#ifndef KVI_API_STEP_H
#define KVI_API_STEP_H

#include "api/layout.h"

/* Most background jobs in a row before the node or the requests get a turn. */
#define KVI_API_JOBS_AT_ONCE 16u
/* The time slice of each kind of work in a round of kv_step(). */
#define KVI_API_QUANTUM_NS   UINT64_C(50000)

/** Returns the nanoseconds until kv_step() can run a job; 0: now; -1: there is none. */
static KVI_ALWAYS_INLINE int64_t kvi_api_step_job_deadline(const kvi_api_store *s)
{
    uint64_t due = s->host_works ? kvi_os_step_executor_due(s->env.exec) : KVI_OS_STEP_NONE, now;

    if (due == KVI_OS_STEP_NONE)
        return -1;
    now = due > 0 ? kvi_os_mono_ns(s->env.clock) : 0;
    return due > now ? (int64_t)(due - now) : 0;
}

static KVI_ALWAYS_INLINE int64_t kvi_api_step_next_deadline(kvi_api_store *s)
{
    if (kvi_api_has_callbacks(s))
        return 0;
    if (!s->stepped)
        return -1;
    return kvi_api_earlier(kvi_api_step_job_deadline(s), s->layout->deadline(s));
}

static inline uint64_t kvi_api_step_quantum_end(const kvi_api_store *s, uint64_t end_ns)
{
    return kvi_min_u64(end_ns, kvi_os_mono_ns(s->env.clock) + KVI_API_QUANTUM_NS);
}

static inline bool kvi_api_step_run_job(kvi_api_store *s)
{
    return s->host_works ? kvi_os_step_executor_run(s->env.exec) : kvi_api_run_one_job(s);
}

/** Runs due jobs, each of which is short (os/executor.h), until end_ns. Returns whether any ran. */
static KVI_ALWAYS_INLINE bool kvi_api_step_run_jobs(kvi_api_store *s, uint64_t end_ns)
{
    unsigned ran = 0;

    while (ran < KVI_API_JOBS_AT_ONCE && kvi_api_step_run_job(s)) {
        ran++;
        if (kvi_os_mono_ns(s->env.clock) >= end_ns)
            break;
    }
    return ran > 0;
}

/** Runs one round of a stepped store. If end_ns is KVI_API_NO_DEADLINE, runs all ready work once.
 *  Otherwise works for at most two time slices. */
static KVI_ALWAYS_INLINE void kvi_api_step_round_once(kvi_api_store *s, uint64_t end_ns)
{
    bool once = end_ns == KVI_API_NO_DEADLINE;

    if (!s->stepped)
        return;
    s->layout->step(s, once ? 0 : KVI_API_QUANTUM_NS, end_ns);
    if (kvi_api_step_run_jobs(s, once ? end_ns : kvi_api_step_quantum_end(s, end_ns)))
        s->layout->after_jobs(s);
}

#endif
