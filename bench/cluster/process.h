/*
 * The processes of --cluster: starts, measures and ends them.
 *
 * 1. A process that was started here is killed when the process that started it ends for any
 *    reason.
 * 2. Processes are ended by their id and waited for, so none remains.
 * 3. All connections use the loopback address and ports that the kernel has chosen.
 */
#ifndef BENCH_CLUSTER_PROCESS_H
#define BENCH_CLUSTER_PROCESS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define PROCESS_THREADS_MAX 128u

/** Starts argv[0], which is searched for in PATH. input becomes its standard input; -1: none.
 *  quiet: discards its output. Returns -1, with a message, if it fails. */
pid_t process_start(const char *const argv[], int input, bool quiet);

/** Like fork(). The child gets 0 and must end with _exit(). Returns -1, with a message, if it
 *  fails. */
pid_t process_fork(void);

/** Kills the process with SIGKILL, waits for it, and sets *pid to 0. *pid may be 0. */
void process_kill(pid_t *pid);

/** Waits until the process ends by itself, and sets *pid to 0. Returns whether its exit status was
 *  0. */
bool process_wait(pid_t *pid);

/** Returns whether PATH contains the program. */
bool process_exists(const char *program);

/** Returns the processor time used by all threads of the process; 0: no such process. */
uint64_t process_cpu_ns(pid_t pid);

/** Returns the resident memory in bytes; 0: no such process. */
uint64_t process_resident(pid_t pid);

/** Returns a free TCP port on 127.0.0.1, for a server that is about to start. Returns 0, with a
 *  message, if there is none. */
unsigned process_port(void);

/** Connects to a port on 127.0.0.1. Returns -1 if the connection is refused. */
int process_connect(unsigned port);

/** Removes a directory and everything in it. */
bool process_remove_tree(const char *path);

/** Counts the system calls of all threads of some processes, using a kernel trace point. */
typedef struct syscall_counter {
    int files[PROCESS_THREADS_MAX];
    size_t count;
} syscall_counter;

/** Returns whether system calls can be counted on this machine. */
bool syscalls_available(void);
void syscalls_begin(syscall_counter *c, const pid_t *pids, size_t count);
/** Returns the number of system calls since syscalls_begin(). */
uint64_t syscalls_end(syscall_counter *c);

#endif
