/*
 * A deterministic executor without threads. Jobs wait until a caller asks for one to run, and the
 * seed determines which one runs. So one seed is one schedule, and many seeds test many schedules.
 *
 * 1. A job runs to completion on the thread that calls help, run_all or (see eager_ppm) submit.
 * 2. help runs a job whenever one is waiting, so a caller that waits for a job always makes
 *    progress.
 * 3. Any waiting job may be chosen, even an ordinary one before an urgent one. The priorities of
 *    os/executor.h only affect latency: code whose correctness depended on the priorities would
 *    also fail with two threads. urgent_first makes the priorities strict.
 * 4. A timer that is due runs before all jobs. Nothing here advances the clock.
 *
 * One thread.
 */
#ifndef KVI_SIM_EXEC_H
#define KVI_SIM_EXEC_H

#include "sim/sim_rand.h"
#include "system/os/executor.h"

/** The maximum nesting depth of jobs that run other jobs while they wait. Exceeding it is treated
 *  as endless recursion. */
#define KVI_SIM_EXEC_DEPTH_MAX 16

typedef struct kvi_sim_exec {
    kvi_os_executor base;
    kvi_list waiting; /* in the order of submission */
    size_t waiting_count;
    kvi_list timers;
    kvi_sim_rng rng;
    uint64_t ran;
    unsigned depth; /* number of running jobs, nested in each other */
    bool stopped;
    /* The fields below are settings that the user of the simulator may change. */
    kvi_os_clock *const *clock; /* borrowed; NULL, the default: no timer may be submitted */
    bool urgent_first;
    /** Probability that submitting a job immediately runs a waiting job, unless the submitter is
     *  itself a job. 0 by default, because submitters may hold locks. */
    uint32_t eager_ppm;
} kvi_sim_exec;

void kvi_sim_exec_init(kvi_sim_exec *e, uint64_t seed);

/** Runs waiting jobs, including those that they submit, until none is left or limit jobs have run.
 *  Returns the number of jobs run. */
size_t kvi_sim_exec_run_all(kvi_sim_exec *e, size_t limit);

/** Returns the nanoseconds until the next timer is due; 0: now; KVI_OS_STEP_NONE: there is none. */
uint64_t kvi_sim_exec_timer_ns(const kvi_sim_exec *e);

#endif
