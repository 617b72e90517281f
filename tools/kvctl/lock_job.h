/*
 * The job of kvctl lock: the command, and the processes that it starts in its process group.
 *
 * 1. The job runs only until a deadline, which kvctl moves with each renewal of the lock. A second
 *    process, the watchdog, enforces it. So that also works if kvctl hangs, is stopped or is
 *    killed.
 * 2. The watchdog sends SIGTERM one grace period before the deadline, or when kvctl revokes the job
 *    or dies. It sends SIGKILL after the grace period, and at the latest at the deadline.
 * 3. The job has ended when all its processes have.
 * 4. The job gets the terminal only when it stops for lack of it. So the other programs of a
 *    pipeline usually keep it. Ctrl-Z suspends nothing, because the lock would expire.
 *
 * Times are those of lock_now_ms(). The rules of kvctl.h hold.
 */
#ifndef KVCTL_LOCK_JOB_H
#define KVCTL_LOCK_JOB_H

#include "kvctl.h"

#include <signal.h>
#include <sys/types.h>

typedef struct lock_job {
    int status;   /* of the command, as from waitpid(), once the job has ended */
    bool revoked; /* the watchdog has begun to end the job */

    /* The rest is private. */
    pid_t command, watchdog; /* the first is also the process group */
    int to_command, to_watchdog, terminal;
    bool wants_terminal;
    sigset_t signals;
} lock_job;

/** Returns a monotonic time that goes on while the machine is suspended. */
int64_t lock_now_ms(void);

/** Forks both processes, so the caller must have no other thread yet. The command waits for
 *  lock_job_start(). The caller ends with lock_job_close(), also after a failure. */
int lock_job_open(lock_job *job, char **words, int64_t grace_ms);

/** From this call on, signals do not end kvctl. The two waits below take them. */
void lock_job_block_signals(lock_job *job);

/** Before the start: returns a signal that asks kvctl to end, or 0 if none comes in time. */
int lock_job_await_signal(const lock_job *job, int64_t wait_ms);

/** Runs the command, with the token in KVCTL_LOCK_TOKEN. */
void lock_job_start(lock_job *job, int64_t token, int64_t deadline_ms);

void lock_job_extend(const lock_job *job, int64_t deadline_ms);
void lock_job_revoke(lock_job *job);

/** Returns whether the job has ended by until_ms. Passes signals on to it meanwhile. */
bool lock_job_await_end(lock_job *job, int64_t until_ms);

/** Ends the watchdog, and takes the terminal back. The job has ended, or was not started. */
void lock_job_close(lock_job *job);

#endif
