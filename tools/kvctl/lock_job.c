/*
 * The processes of kvctl lock: see lock_job.h.
 *
 * kvctl sends numbers to each child over a socket: the token to the command, and deadlines to the
 * watchdog. The watchdog closes its socket before its first signal, which tells kvctl why the job
 * ends.
 */
#include "lock_job.h"
#include "system.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#ifndef CLOCK_BOOTTIME
#define CLOCK_BOOTTIME CLOCK_MONOTONIC
#endif

#define CHECK_MS 100 /* the longest wait, because a timeout pauses while the machine sleeps */
#define MS_NS    (1000L * 1000)

enum { CANNOT_RUN = 126, NOT_FOUND = 127 }; /* the exit codes of sh */

int64_t lock_now_ms(void)
{
    struct timespec now = {0};

    clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / MS_NS;
}

static int next_wait_ms(int64_t until_ms)
{
    int64_t left_ms = until_ms - lock_now_ms();

    return left_ms < 0 ? 0 : left_ms < CHECK_MS ? (int)left_ms : CHECK_MS;
}

/** A failure means that the child has ended, which lock_job_await_end() notices. */
static void send_number(int fd, int64_t number)
{
    (void)send(fd, &number, sizeof number, MSG_NOSIGNAL);
}

static bool receive_number(int fd, int64_t *number)
{
    return recv(fd, number, sizeof *number, MSG_WAITALL) == (ssize_t)sizeof *number;
}

static bool is_readable(int fd, int wait_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, wait_ms) > 0;
}

/** Also wakes stopped processes, so that they act on the signal. */
static void signal_job(const lock_job *job, int number)
{
    kill(-job->command, number);
    kill(-job->command, SIGCONT);
}

/* --- The children -------------------------------------------------------------------------- */

static int run_command(int from_kvctl, char **words)
{
    char text[24];
    int64_t token;

    if (!receive_number(from_kvctl, &token))
        return KVCTL_OK;
    snprintf(text, sizeof text, "%" PRId64, token);
    if (setenv("KVCTL_LOCK_TOKEN", text, 1) == 0)
        execvp(words[0], words);
    return kvctl_fail(errno == ENOENT ? NOT_FOUND : CANNOT_RUN, "cannot run %s: %s", words[0],
                      strerror(errno));
}

static int run_watchdog(const lock_job *job, int from_kvctl, int64_t grace_ms)
{
    int64_t deadline_ms, kill_ms;
    sigset_t all;

    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    close(job->to_command);
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        close(fd);
    if (!receive_number(from_kvctl, &deadline_ms))
        return KVCTL_OK;
    for (bool holds = true; holds;) {
        int wait_ms = next_wait_ms(deadline_ms - grace_ms);

        holds = is_readable(from_kvctl, wait_ms) ? receive_number(from_kvctl, &deadline_ms)
                                                 : wait_ms > 0;
    }
    close(from_kvctl);
    kill_ms = lock_now_ms() + grace_ms;
    kill_ms = kill_ms < deadline_ms ? kill_ms : deadline_ms;
    signal_job(job, SIGTERM);
    while (lock_now_ms() < kill_ms && kill(-job->command, 0) == 0)
        poll(NULL, 0, next_wait_ms(kill_ms));
    kill(-job->command, SIGKILL);
    return KVCTL_OK;
}

/** Like fork(), but the child gets its own process group. Sets *fd to a socket between the two. */
static pid_t fork_group(int *fd)
{
    int pair[2];
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_STREAM, 0, pair) != 0)
        return -1;
    pid = fork();
    if (pid > 0) {
        setpgid(pid, pid);
        fcntl(pair[0], F_SETFL, O_NONBLOCK); /* a stopped child must not block kvctl */
    }
    *fd = kvctl_close_on_exec(pair[pid == 0]);
    close(pair[pid != 0]);
    return pid;
}

int lock_job_open(lock_job *job, char **words, int64_t grace_ms)
{
    *job = (lock_job){.to_command = -1, .to_watchdog = -1, .terminal = -1};
    /* A socket in the place of a closed standard descriptor would get the messages of kvctl. */
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR | O_CLOEXEC) < 0)
            return kvctl_fail_system("open", "/dev/null");
    signal(SIGCHLD, SIG_DFL); /* if it is ignored, children have no status */
    kvctl_adopt_orphans();    /* the job ends only when all its processes have ended */
    job->command = fork_group(&job->to_command);
    if (job->command == 0)
        _exit(run_command(job->to_command, words));
    job->watchdog = job->command > 0 ? fork_group(&job->to_watchdog) : -1;
    if (job->watchdog == 0)
        _exit(run_watchdog(job, job->to_watchdog, grace_ms));
    if (job->watchdog < 0)
        return kvctl_fail_system("start", words[0]);
    job->terminal = open("/dev/tty", O_RDWR | O_CLOEXEC);
    return KVCTL_OK;
}

/* --- The parent ---------------------------------------------------------------------------- */

void lock_job_block_signals(lock_job *job)
{
    static const int PASSED[] = {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2};
    struct sigaction old;

    sigemptyset(&job->signals);
    for (size_t i = 0; i < sizeof PASSED / sizeof *PASSED; i++)
        if (sigaction(PASSED[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
            sigaddset(&job->signals, PASSED[i]);
    sigaddset(&job->signals, SIGCHLD);
    pthread_sigmask(SIG_BLOCK, &job->signals, NULL);
    signal(SIGPIPE, SIG_IGN);
}

int lock_job_await_signal(const lock_job *job, int64_t wait_ms)
{
    int number = kvctl_await_signal(&job->signals, wait_ms);

    return number < 0 || number == SIGCHLD ? 0 : number;
}

void lock_job_start(lock_job *job, int64_t token, int64_t deadline_ms)
{
    signal(SIGTSTP, SIG_IGN);
    signal(SIGTTIN, SIG_IGN);
    signal(SIGTTOU, SIG_IGN);
    lock_job_extend(job, deadline_ms);
    send_number(job->to_command, token);
}

void lock_job_extend(const lock_job *job, int64_t deadline_ms)
{
    send_number(job->to_watchdog, deadline_ms);
}

void lock_job_revoke(lock_job *job)
{
    shutdown(job->to_watchdog, SHUT_WR);
    job->revoked = true;
}

static void note_child(lock_job *job, pid_t pid, int status)
{
    if (WIFSTOPPED(status)) {
        job->wants_terminal |= WSTOPSIG(status) == SIGTTIN || WSTOPSIG(status) == SIGTTOU;
        if (WSTOPSIG(status) == SIGTSTP)
            kill(-job->command, SIGCONT);
    } else if (pid == job->command) {
        job->status = status;
    } else if (pid == job->watchdog) {
        job->watchdog = 0;
        kill(-job->command, SIGKILL); /* no job runs without a watchdog */
    }
}

static bool has_ended(lock_job *job)
{
    siginfo_t unused;
    int status;

    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;)
        note_child(job, pid, status);
    job->revoked |= is_readable(job->to_watchdog, 0);
    return waitid(P_PGID, (id_t)job->command, &unused, WEXITED | WNOHANG | WNOWAIT) != 0 &&
           waitid(P_PID, (id_t)job->command, &unused, WEXITED | WNOHANG | WNOWAIT) != 0 &&
           !kvctl_has_orphans(job->command);
}

/** Gives the terminal to the process group `to`. Returns false unless `from` had it. */
static bool pass_terminal(const lock_job *job, pid_t from, pid_t to)
{
    return job->terminal >= 0 && tcgetpgrp(job->terminal) == from &&
           tcsetpgrp(job->terminal, to) == 0;
}

bool lock_job_await_end(lock_job *job, int64_t until_ms)
{
    while (!has_ended(job)) {
        int number, wait_ms = next_wait_ms(until_ms);

        if (job->wants_terminal && pass_terminal(job, getpgrp(), job->command)) {
            job->wants_terminal = false;
            kill(-job->command, SIGCONT);
        }
        number = lock_job_await_signal(job, wait_ms);
        if (number)
            signal_job(job, number);
        if (wait_ms == 0)
            return false;
    }
    return true;
}

void lock_job_close(lock_job *job)
{
    const int fds[] = {job->to_command, job->to_watchdog, job->terminal};

    if (job->watchdog > 0 && kill(job->watchdog, SIGKILL) == 0)
        waitpid(job->watchdog, NULL, 0);
    pass_terminal(job, job->command, getpgrp());
    for (size_t i = 0; i < sizeof fds / sizeof *fds; i++)
        if (fds[i] >= 0)
            close(fds[i]);
    if (job->command > 0) /* if it was not started, it ends with its socket */
        waitpid(job->command, NULL, 0);
}
