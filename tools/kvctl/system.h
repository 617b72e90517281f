/*
 * The calls of kvctl that differ between Linux, macOS and FreeBSD. With KVI_SUBSTITUTES, Linux runs
 * the code of the others, so that the tests reach it.
 */
#ifndef KVCTL_SYSTEM_H
#define KVCTL_SYSTEM_H

#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/** Makes fd close on exec, unless it is negative (a failed call). Returns fd. */
int kvctl_close_on_exec(int fd);

/** Takes one of these blocked signals, on the main thread. Returns it, or -1 if none has come. */
int kvctl_await_signal(const sigset_t *signals, int64_t wait_ms);

/** Like pthread_cond_init(). Sets *clock to that of its timed waits, monotonic if possible. */
int kvctl_cond_init(pthread_cond_t *cond, clockid_t *clock);

/** Makes the orphans of this process's children its own children, if the system can. */
void kvctl_adopt_orphans(void);
/** Returns whether a group that has no child of this process still has another process. */
bool kvctl_has_orphans(pid_t group);

#endif
