/*
 * The executor interface: runs background jobs. Implementations: os/thread_pool.c (threads),
 * os/step_executor.c (on the threads that call it, in order), sim/sim_exec.c (simulated events in
 * seeded order, on the caller's thread).
 *
 * 1. A job is in the submitter's memory and must stay there until its fn has begun. Submitting
 *    cannot fail.
 * 2. A job runs once per submit, in a step of bounded length. A job with more work submits itself
 *    again. If the executor sets `slice`, a step takes well below a millisecond of CPU time, not
 *    counting single system calls.
 * 3. Urgent jobs (flush, log growth) run before ordinary ones (compaction).
 * 4. If the executor has no threads of its own, help() runs one waiting job on the calling thread
 *    and returns whether it did. That is how a caller that has to wait makes progress. A pool
 *    returns false, because its threads do the work. The caller holds no lock.
 * 5. linger() spins and never sleeps, because a futex wait costs several times as much as one write
 *    to the log. Executors that the host application steps, and simulated ones, have no linger().
 * 6. stop() waits for running jobs and drops waiting ones without calling their fn. Jobs that a
 *    running job submits are dropped too. No other thread may submit from then on.
 * 7. A timer is a job that begins after a delay, by the executor's monotonic clock. No caller waits
 *    for a timer, so help() does not sleep for one.
 */
#ifndef KVI_OS_EXECUTOR_H
#define KVI_OS_EXECUTOR_H

#include "system/base/list.h"
#include "system/base/mem.h"
#include "system/os/clock.h"

typedef struct kvi_os_executor kvi_os_executor;

typedef struct kvi_os_job {
    kvi_list link; /* private to the executor */
    void (*fn)(void *user);
    void *user;
    bool urgent;
    /* If the executor supports delayed jobs (`delays`): monotonic time before which the job must
     * not begin, or 0. */
    uint64_t due_ns;
} kvi_os_job;

struct kvi_os_executor_ops {
    void (*submit)(kvi_os_executor *e, kvi_os_job *job);
    bool (*help)(kvi_os_executor *e);
    void (*stop)(kvi_os_executor *e);
    /* Optional (NULL: never). For a caller that waits a few microseconds for another thread: pauses
     * briefly and returns true. Returns false if the caller has spun for long enough, or if the
     * other thread may need this processor; the caller should then sleep. iteration counts the
     * calls of this wait from 0. */
    bool (*linger)(kvi_os_executor *e, uint32_t iteration);
    /* Submits a timer. Its link must be initialized. The timer must not be waiting already, and
     * must never be passed to submit(). Optional: if submit_after and cancel are NULL, no timer
     * ever fires. */
    void (*submit_after)(kvi_os_executor *e, kvi_os_job *timer, uint64_t delay_ns);
    /* Removes a timer. Returns false if the timer is not waiting. Its fn may then be about to
     * run. */
    bool (*cancel)(kvi_os_executor *e, kvi_os_job *timer);
};

struct kvi_os_executor {
    const struct kvi_os_executor_ops *ops;
    /* Maximum bytes that a job processes in one run; 0: no limit, so jobs choose their size for
     * throughput. */
    uint32_t slice;
    /* If this is set, a job that has to wait sets due_ns and submits itself again; it never
     * sleeps. */
    bool delays;
};

/** Spins briefly by calling the executor's linger(). Returns the result of linger(), or false if
 *  the executor has no such function. *iteration must be 0 before the first call. */
static inline bool kvi_os_spin(kvi_os_executor *e, uint32_t *iteration)
{
    return e->ops->linger && e->ops->linger(e, (*iteration)++);
}

#define KVI_OS_SLICE (16u << 10) /* bytes that a job processes at a time if kv_step() runs it */

#define KVI_OS_POOL_MAX 16

/** Creates a pool of 1 to KVI_OS_POOL_MAX threads, in which all signals are blocked except those
 *  that a crash raises. kvi_os_pool_free() stops and frees it. */
int kvi_os_pool_new(const kvi_mem *mem, unsigned threads, kvi_os_executor **out) KVI_NODISCARD;

/** Waits until each thread of the pool has its name and its scheduling policy. */
void kvi_os_pool_wait_ready(kvi_os_executor *pool);

/** NULL is allowed. */
void kvi_os_pool_free(kvi_os_executor *pool);

/** Called on the submitter's thread after each job that was queued. The executor's lock is not
 *  held, but the submitter may hold locks of its own. So the function takes only locks that rank
 *  above the executor's, and runs no job. */
typedef void kvi_os_notify_fn(void *user);

/** Creates an executor without threads, with `slice` and `delays` set. Jobs run inside help() and
 *  kvi_os_step_executor_run(), concurrently if several threads call these. Jobs of each kind begin
 *  in order of submission. notify, which may be NULL, tells the owner that a job was submitted.
 *  mem, clock and user are borrowed until the executor is freed. Returns KV_OK or KV_ENOMEM.
 *  kvi_os_step_executor_free() stops and frees it.
 *
 *  help() is for callers that wait: if all jobs are delayed, it sleeps for at most
 *  KVI_OS_STEP_HELP_NS and returns true. */
int kvi_os_step_executor_new(const kvi_mem *mem, kvi_os_clock *clock, kvi_os_notify_fn *notify,
                             void *user, kvi_os_executor **out) KVI_NODISCARD;

#define KVI_OS_STEP_HELP_NS (10 * KVI_MS_NS)

/** Frees the executor. exec may be NULL. */
void kvi_os_step_executor_free(kvi_os_executor *exec);

/** Runs one job that is due. Returns false if there was none. Never sleeps. */
bool kvi_os_step_executor_run(kvi_os_executor *exec);

#define KVI_OS_STEP_NONE UINT64_MAX

/** Returns the monotonic time at which the next job or timer can run. 0: now.
 *  KVI_OS_STEP_NONE: there is none. Any thread; the result may be outdated on return. */
uint64_t kvi_os_step_executor_due(kvi_os_executor *exec);

#endif
