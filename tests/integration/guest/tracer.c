/*
 * The meters of system calls, by ptrace(2). They also see the calls of libuv, OpenSSL and the C
 * library. See guest.h.
 *
 * 1. A step never sleeps or yields. With workers it makes only the calls that `calls` lists, none
 *    of them on a file, and does not wait for a thread that is in a call on a file.
 * 2. While a thread is paused, no other thread takes more than GUEST_TURNS_MAX turns without
 *    progress or a transfer of data. A turn is a yield, a sleep, or a wait that ends by a timeout.
 * 3. A paused thread continues when the guest says so, when the other threads are seen to sleep,
 *    or after PAUSE_MAX_NS.
 */
#include "integration/guest/guest.h"

#include <errno.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define THREADS_MAX      256u
#define ASLEEP_NS        (15 * KVI_MS_NS)    /* in one wait, while all other threads wait too */
#define STALLED_NS       (250 * KVI_MS_NS)   /* without progress; enough to see polls of 2 ms */
#define PAUSE_MAX_NS     (2 * KVI_SECOND_NS) /* a writer may be throttled until the end */
#define TICK_US          3000
#define GET_SYSCALL_INFO 0x420e /* not every C library has the request and its struct */
#define NO_WAIT          8u     /* RWF_NOWAIT */

typedef struct syscall_info {
    uint8_t op; /* 1: entry; 2: exit */
    uint32_t arch;
    uint64_t instruction, stack;
    uint64_t number_or_result, args[6];
} syscall_info;

enum {
    IN_STEP = 1u << 0, /* allowed in a step with workers */
    HAS_FD = 1u << 1,  /* the first argument is a descriptor */
    TURN = 1u << 2,    /* always a turn */
    POLL = 1u << 3,    /* a wait, and a turn if it returns 0 */
    FUTEX = 1u << 4,
    WORK = 1u << 5 /* transfers data, so the thread does not spin */
};

#define CALL(name, flags) [SYS_##name] = {#name, flags}
#define ON_SOCKET(name)   CALL(name, IN_STEP | HAS_FD)

static const struct {
    const char *name;
    unsigned flags;
} calls[GUEST_SYSCALLS] = {
    CALL(sched_yield, TURN),
    CALL(nanosleep, TURN),
    CALL(clock_nanosleep, TURN),
    CALL(futex, IN_STEP | FUTEX),
    CALL(ppoll, IN_STEP | POLL),
    CALL(epoll_pwait, IN_STEP | POLL),
#ifdef SYS_poll
    CALL(poll, IN_STEP | POLL),
    CALL(epoll_wait, IN_STEP | POLL),
#endif
#ifdef SYS_mmap
    CALL(mmap, IN_STEP),
#endif
#ifdef SYS_io_uring_enter
    CALL(io_uring_enter, IN_STEP), /* newer libuv changes its epoll set in this way */
#endif
    CALL(munmap, IN_STEP),
    CALL(mremap, IN_STEP),
    CALL(mprotect, IN_STEP),
    CALL(madvise, IN_STEP),
    CALL(brk, IN_STEP),
    CALL(membarrier, IN_STEP),
    CALL(getrandom, IN_STEP),
    CALL(getpid, IN_STEP),
    CALL(clock_gettime, IN_STEP),
    CALL(rt_sigprocmask, IN_STEP),
    CALL(epoll_ctl, IN_STEP),
    CALL(socket, IN_STEP),
    ON_SOCKET(read),
    ON_SOCKET(write),
    ON_SOCKET(close),
    ON_SOCKET(fcntl),
    ON_SOCKET(ioctl),
#ifdef SYS_accept
    ON_SOCKET(accept),
#endif
    ON_SOCKET(accept4),
    ON_SOCKET(connect),
    ON_SOCKET(shutdown),
    CALL(sendmsg, IN_STEP | HAS_FD | WORK),
    ON_SOCKET(sendto),
    ON_SOCKET(recvmsg),
    ON_SOCKET(recvfrom),
    ON_SOCKET(getsockopt),
    ON_SOCKET(setsockopt),
    ON_SOCKET(getsockname),
    ON_SOCKET(getpeername),
    CALL(pread64, HAS_FD | WORK),
    CALL(preadv2, HAS_FD),
    CALL(pwrite64, HAS_FD | WORK),
    CALL(pwritev2, HAS_FD | WORK),
    CALL(fsync, HAS_FD),
    CALL(fdatasync, HAS_FD),
#ifdef SYS_fadvise64
    CALL(fadvise64, HAS_FD),
#endif
    CALL(fallocate, HAS_FD),
    CALL(fstatfs, HAS_FD),
    CALL(openat, HAS_FD),
    CALL(unlinkat, HAS_FD),
    CALL(renameat2, HAS_FD),
};

typedef struct thread {
    pid_t id; /* 0: unused */
    unsigned syscall, turns;
    bool on_file, waits, is_due; /* is_due: to be paused when the call returns */
    uint64_t waits_since_ns, progress;
} thread;

static thread threads[THREADS_MAX];
static pid_t child;
static thread *paused;
static uint64_t progress, progress_ns, paused_ns;

static thread *thread_of(pid_t id)
{
    thread *unused = NULL;

    for (thread *t = threads; t < threads + THREADS_MAX; t++) {
        if (t->id == id)
            return t;
        if (!t->id && !unused)
            unused = t;
    }
    if (!unused)
        abort();
    *unused = (thread){.id = id};
    return unused;
}

static const char *name_of(unsigned number)
{
    static char text[32];

    (void)snprintf(text, sizeof text, "number %u", number);
    return calls[number].name ? calls[number].name : text;
}

/* The library asks only whether the standard descriptors are open, wherever they lead. */
static bool is_file(uint64_t fd)
{
    char path[64];
    struct stat st;

    (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)child, (int)fd);
    return (int)fd > STDERR_FILENO && stat(path, &st) == 0 &&
           (S_ISREG(st.st_mode) || S_ISDIR(st.st_mode));
}

static bool is_in_step(const thread *t)
{
    return t->id == guest.shared->threads[0] && guest.shared->in_step;
}

static void check_step(const thread *t)
{
    static char reported[GUEST_SYSCALLS];
    unsigned flags = calls[t->syscall].flags;
    bool allowed =
        guest.mode == GUEST_WITH_WORKERS ? flags & IN_STEP && !t->on_file : !(flags & TURN);

    if (!allowed && !reported[t->syscall]) {
        reported[t->syscall] = 1;
        guest_violation("a step makes the system call %s%s", name_of(t->syscall),
                        t->on_file ? " on a file" : "");
    }
}

/* --- Pauses --------------------------------------------------------------------------------- */

static void set_ticks(long us)
{
    struct itimerval timer = {{0, us}, {0, us}};

    (void)setitimer(ITIMER_REAL, &timer, NULL);
}

/* Counts the call that begins, and returns whether the guest has asked for a pause there. */
static bool is_place_of_pause(const thread *t)
{
    guest_shared *s = guest.shared;
    bool is_second = t->id == s->threads[1];
    enum guest_victim victim = is_second ? GUEST_SECOND_THREAD : GUEST_LIBRARY_THREAD;

    if (t->id == child || t->id == s->threads[0] || (is_second && !s->in_call[1]))
        return false;
    if (s->pause_state == GUEST_COUNTING)
        s->counted[victim][t->syscall]++;
    return s->pause_state == GUEST_ARMED && s->pause.victim == victim &&
           s->pause.syscall == t->syscall && s->pause.skipped-- == 0;
}

static void pause_thread(thread *t)
{
    int armed = GUEST_ARMED;
    uint64_t one = 1;

    if (paused || !atomic_compare_exchange_strong(&guest.shared->pause_state, &armed, GUEST_PAUSED))
        return;
    paused = t;
    paused_ns = progress_ns = guest_clock_ns(CLOCK_MONOTONIC);
    for (thread *other = threads; other < threads + THREADS_MAX; other++)
        other->turns = 0;
    if (write(guest.event_fd, &one, sizeof one) < 0)
        abort();
    set_ticks(TICK_US);
}

static bool all_sleep(uint64_t now)
{
    const thread *loop = thread_of(guest.shared->threads[0]);

    for (const thread *t = threads; t < threads + THREADS_MAX; t++)
        if (t->id && t != paused && !t->waits)
            return false;
    if (now - loop->waits_since_ns < ASLEEP_NS || now - progress_ns < ASLEEP_NS)
        return false;
    if (is_in_step(loop) && paused->on_file)
        guest_violation("a step waits for a thread that is in %s", name_of(paused->syscall));
    return true;
}

static void resume_if_due(void)
{
    uint64_t now = guest_clock_ns(CLOCK_MONOTONIC);
    int state = GUEST_PAUSED;

    if (progress != guest.shared->progress) {
        progress = guest.shared->progress;
        progress_ns = now;
    }
    if (guest.shared->pause_state == GUEST_PAUSED && now - progress_ns < STALLED_NS &&
        now - paused_ns < PAUSE_MAX_NS && !all_sleep(now))
        return;
    (void)atomic_compare_exchange_strong(&guest.shared->pause_state, &state, GUEST_RESUMED);
    set_ticks(0);
    (void)ptrace(PTRACE_SYSCALL, paused->id, NULL, NULL);
    paused = NULL;
}

static void count_turn(thread *t)
{
    if (t->progress != guest.shared->progress) {
        t->progress = guest.shared->progress;
        t->turns = 0;
    }
    if (!paused || ++t->turns != GUEST_TURNS_MAX + 1)
        return;
    if (calls[t->syscall].flags & POLL && guest.role != GUEST_STANDALONE)
        guest.shared->has_polled = true;
    else
        guest_violation("a thread spins with %s", name_of(t->syscall));
}

/* --- System calls --------------------------------------------------------------------------- */

static void on_entry(thread *t, const syscall_info *info)
{
    unsigned number = (unsigned)(info->number_or_result % GUEST_SYSCALLS);
    unsigned flags = calls[number].flags, command = (unsigned)info->args[1] & FUTEX_CMD_MASK;
    bool is_place, cannot_block = number == SYS_preadv2 && info->args[5] & NO_WAIT;

    t->syscall = number;
    is_place = is_place_of_pause(t);
    t->on_file =
        (is_place || is_in_step(t)) && flags & HAS_FD && !cannot_block && is_file(info->args[0]);
    t->waits =
        flags & POLL || (flags & FUTEX && (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET));
    t->waits_since_ns = guest_clock_ns(CLOCK_MONOTONIC);
    t->is_due = is_place && guest.shared->pause.after;
    if (is_in_step(t) && !cannot_block)
        check_step(t);
    if (is_place && !t->is_due)
        pause_thread(t);
}

/* Without workers, a loop also polls between the slices of its own background work. */
static void on_return(thread *t, int64_t result)
{
    unsigned flags = calls[t->syscall].flags;
    bool is_loop = t->id == guest.shared->threads[0];
    bool polled = flags & POLL && result == 0 && !is_in_step(t);

    if (flags & TURN || (flags & FUTEX && result == -ETIMEDOUT) ||
        (polled && !(is_loop && guest.mode == GUEST_STEPPED)))
        count_turn(t);
    if (flags & WORK && result > 0)
        t->turns = 0;
    guest.shared->wakeups += t->waits && !is_in_step(t);
    t->waits = false;
    if (t->is_due)
        pause_thread(t);
    t->is_due = false;
}

static void on_stop(thread *t, int status)
{
    long signal = 0;
    syscall_info info;

    if (WSTOPSIG(status) == (SIGTRAP | 0x80)) {
        if (syscall(SYS_ptrace, GET_SYSCALL_INFO, t->id, sizeof info, &info) < 0)
            return; /* the process is ending */
        if (info.op == 1)
            on_entry(t, &info);
        else
            on_return(t, (int64_t)info.number_or_result);
    } else if (status >> 16 == 0 && WSTOPSIG(status) != SIGCONT) {
        signal = WSTOPSIG(status);
    }
    if (t != paused)
        (void)ptrace(PTRACE_SYSCALL, t->id, NULL, (void *)signal);
}

static void on_tick(int signal)
{
    (void)signal;
}

int guest_trace(pid_t stopped)
{
    const long options = PTRACE_O_TRACECLONE | PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL;
    struct sigaction tick = {.sa_handler = on_tick};
    syscall_info info;
    int status;

    child = stopped;
    if (ptrace(PTRACE_SEIZE, child, NULL, (void *)options) < 0 ||
        waitpid(child, &status, __WALL) < 0 ||
        syscall(SYS_ptrace, GET_SYSCALL_INFO, child, sizeof info, &info) < 0) {
        (void)kill(child, SIGKILL);
        return GUEST_SKIPPED << 8;
    }
    (void)sigaction(SIGALRM, &tick, NULL);
    (void)kill(child, SIGCONT);
    on_stop(thread_of(child), status);
    for (;;) {
        pid_t id = waitpid(-1, &status, __WALL);

        if (id == child && !WIFSTOPPED(status))
            return status;
        if (id > 0 && WIFSTOPPED(status))
            on_stop(thread_of(id), status);
        else if (id > 0)
            thread_of(id)->id = 0;
        if (paused)
            resume_if_due();
    }
}
