/*
 * The conditions under which all rows run. Each function runs on the loop's thread, and opens and
 * closes the store. See guest.h.
 */
#include "integration/guest/guest.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <sched.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "integration/engine/seccomp.h"

#define ROWS_MAX        64u
#define PLACES_MAX      (1u << 17)
#define PAUSES          40u /* in the quick form, for a standalone store; in a cluster a quarter */
#define DRAWS           400u
#define POLL_ATTEMPTS   3u
#define SCAN_MS         2000
#define REST_MS         30000
#define REST_COUNTED_MS 10000   /* the end of the rest, in which wakeups are counted */
#define REALTIME_MAX_US 2000000 /* without a sleep; then the kernel ends the guest */
#define NICE            5

const char *guest_only_row;

static const guest_row *rows[ROWS_MAX]; /* ends with NULL */
static size_t row_count;

__attribute__((format(printf, 1, 2))) static void set_where(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(guest.shared->where, sizeof guest.shared->where, format, args);
    va_end(args);
    if (getenv("LOG"))
        (void)dprintf(STDERR_FILENO, "%.3f %s\n", (double)guest_clock_ns(CLOCK_MONOTONIC) / 1e9,
                      guest.shared->where);
}

/* Lists the rows without the flags `without`, and opens the store. */
static void begin(guest_actor *a, unsigned without)
{
    const guest_row *const lists[] = {guest_key_rows, guest_request_rows, guest_store_rows,
                                      guest_cluster_rows};

    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        for (const guest_row *row = lists[i]; row->name && row_count < ROWS_MAX - 1; row++)
            if (!(row->flags & without) && (!guest_only_row || !strcmp(guest_only_row, row->name)))
                rows[row_count++] = row;
    if (row_count == 0)
        guest_violation("there is no such row");
    set_where("opening");
    guest_open(a);
}

/* --- The second thread ---------------------------------------------------------------------- */

static sem_t second_begins;
static const guest_row *second_row;
static _Atomic bool second_runs, second_repeats;

static void run_second(guest_actor *a)
{
    const uint64_t one = 1;

    for (;;) {
        while (sem_wait(&second_begins) != 0)
            continue;
        do
            guest_run_row(a, second_row);
        while (second_repeats);
        second_runs = false;
        if (write(guest.event_fd, &one, sizeof one) < 0)
            abort();
    }
}

static void start_second(void)
{
    (void)sem_init(&second_begins, 0, 0);
    (void)guest_start_actor(&guest.actors[1], run_second);
    while (!guest.shared->threads[1])
        guest_await_fd(-1, 1);
}

static bool second_may_run(const guest_row *row)
{
    return !(row->flags & GUEST_LOOP_ONLY) &&
           (guest.mode == GUEST_THREADED || row->flags & GUEST_ANY_THREAD);
}

static void begin_second(const guest_row *row)
{
    second_row = row;
    second_runs = true;
    (void)sem_post(&second_begins);
}

/* Waits until the second thread has finished or, with or_pause, until any thread was paused. */
static void await_second(bool or_pause)
{
    uint64_t count;

    while (second_runs && !(or_pause && guest.shared->pause_state >= GUEST_PAUSED)) {
        guest_await_fd(guest.event_fd, -1);
        if (read(guest.event_fd, &count, sizeof count) < 0)
            abort();
    }
}

/* --- Scale ---------------------------------------------------------------------------------- */

static void run_rows(guest_actor *a, unsigned with, unsigned without, const char *condition)
{
    for (const guest_row **row = rows; *row; row++) {
        if (((*row)->flags & with) != with || (*row)->flags & without)
            continue;
        set_where("%s%s", (*row)->name, condition);
        guest_evict();
        guest_run_row(a, *row);
        guest_measure_process(1, GUEST_DESCRIPTORS);
    }
}

static void end_with_ring_changes(guest_actor *a)
{
    run_rows(a, GUEST_LAST, 0, "");
    set_where("closing");
    guest_close(a);
    if (!guest_only_row)
        guest_check_uses();
}

static void scale(guest_actor *a)
{
    static const char *const names[GUEST_INPUTS] = {
        " with more keys",    " with larger values",  " with more requests",
        " with more watches", " with more iterators", " with more connections",
        " with more stores",
    };

    begin(a, 0);
    run_rows(a, 0, GUEST_LAST, "");
    for (unsigned input = 0; input < GUEST_INPUTS; input++) {
        guest.inputs[input] *= GUEST_SCALE;
        if (input == GUEST_IN_VALUE)
            guest_fill(a);
        run_rows(a, 1u << input, 0, names[input]);
        guest.inputs[input] /= GUEST_SCALE;
    }
    end_with_ring_changes(a);
}

/* Many requests have large results at once, and the program is late for their callbacks. */
static void late(guest_actor *a)
{
    guest.late = true;
    /* The manual has no limit for steps that only run callbacks. */
    if (guest.mode == GUEST_THREADED)
        guest.limits[GUEST_STEP_MS] = UINT_MAX;
    GUEST_INPUT(VALUE) *= GUEST_SCALE;
    GUEST_INPUT(REQUESTS) *= GUEST_SCALE / 2;
    GUEST_INPUT(KEYS) *= GUEST_SCALE / 2;
    GUEST_INPUT(WATCHES) *= 2 * GUEST_SCALE;
    GUEST_INPUT(ITERATORS) *= GUEST_SCALE;
    begin(a, GUEST_LAST);
    run_rows(a, GUEST_RESULTS, 0, " with late callbacks");
    set_where("closing");
    guest_close(a);
}

/* --- Pause ---------------------------------------------------------------------------------- */

typedef struct place {
    const guest_row *row;
    guest_pause pause;
    unsigned count; /* matching calls, from which one is drawn; 0: pause.skipped is set */
} place;

static place places[PLACES_MAX];
static size_t place_count;
static const guest_row *current_row;

static void run_row_and_write(guest_actor *a)
{
    current_row->run(a);
    if (guest.shared->pause_state == GUEST_PAUSED)
        guest_write_budgets(a);
}

/* The second thread runs the row, if it may. From the pause on, the loop's thread runs it too.
 * Returns whether a thread was paused. */
static bool run_with_tracer(guest_actor *a, const guest_row *row, enum guest_pause_state state)
{
    static const guest_row beside = {"", run_row_and_write, 0};
    bool was_paused;

    guest_evict();
    do /* a loop that has work left gets no wakeup */
        guest_await_fd(-1, 1);
    while (kv_next_deadline(guest.db) == 0);
    current_row = row;
    guest.shared->pause_state = state;
    if (second_may_run(row)) {
        begin_second(row);
        await_second(true);
    }
    if (!second_may_run(row) || guest.shared->pause_state >= GUEST_PAUSED)
        guest_run_row(a, &beside);
    was_paused = atomic_exchange(&guest.shared->pause_state, GUEST_OFF) >= GUEST_PAUSED;
    await_second(false);
    return was_paused;
}

/* Adds pauses before and after each system call of a row or, unless `each`, each kind of call. */
static void find_places(guest_actor *a, const guest_row *row, bool each)
{
    set_where("%s", row->name);
    (void)run_with_tracer(a, row, GUEST_COUNTING);
    for (unsigned i = 0; i < GUEST_VICTIMS * GUEST_SYSCALLS; i++) {
        guest_pause p = {i / GUEST_SYSCALLS, i % GUEST_SYSCALLS, 0, false};
        unsigned count = atomic_exchange(&guest.shared->counted[p.victim][p.syscall], 0);

        for (unsigned n = 0; n < 2 * (each ? count : count > 0) && place_count < PLACES_MAX; n++) {
            p.skipped = n / 2;
            p.after = n % 2;
            places[place_count++] = (place){row, p, each ? 0 : count};
        }
    }
}

/* Returns whether a thread in this system call is likely to hold something that others need. */
static bool is_promising(unsigned syscall)
{
    return syscall == SYS_pread64 || syscall == SYS_pwrite64 || syscall == SYS_pwritev2 ||
           syscall == SYS_fdatasync || syscall == SYS_write;
}

/* Removes a place from the list. Prefers promising places in the row that has its turn. */
static place draw_place(const guest_row *row)
{
    place *drawn = NULL, p;
    int best = -1;

    for (unsigned i = 0; i < DRAWS; i++) {
        place *other = &places[kvt_rng_below(&guest.rng, place_count)];
        int score = other->row == row ? 1 + is_promising(other->pause.syscall) : 0;

        if (score > best) {
            best = score;
            drawn = other;
        }
    }
    p = *drawn;
    *drawn = places[--place_count];
    if (p.count > 0)
        p.pause.skipped = (unsigned)kvt_rng_below(&guest.rng, p.count);
    return p;
}

/* A background scan of a node also sets many short timers, for about a second in a minute. So its
 * loop counts as spinning only if it does so in each of several attempts. Returns whether a thread
 * was paused. */
static bool pause_at(guest_actor *a, const place *p)
{
    set_where("%s, with %s thread paused %s call %u of system call %u", p->row->name,
              p->pause.victim == GUEST_SECOND_THREAD ? "another" : "a library",
              p->pause.after ? "after" : "before", p->pause.skipped + 1, p->pause.syscall);
    for (unsigned attempt = 0; attempt < POLL_ATTEMPTS; attempt++) {
        bool was_paused;

        guest.shared->pause = p->pause;
        was_paused = run_with_tracer(a, p->row, GUEST_ARMED);
        if (!atomic_exchange(&guest.shared->has_polled, false))
            return was_paused;
        guest_await_fd(-1, SCAN_MS);
    }
    guest_violation("the loop of a node polls");
    return true;
}

/* The quick form draws its places by the seed. FULL=1 takes all of them, which needs hours. */
static void pause_threads(guest_actor *a)
{
    bool each = getenv("FULL") != NULL;
    size_t limit = guest.role == GUEST_STANDALONE ? PAUSES : PAUSES / 4, paused = 0;

    limit = (size_t)kvt_env_u64("PAUSES", each ? SIZE_MAX : limit);
    start_second();
    begin(a, GUEST_LAST);
    for (const guest_row **row = rows; *row; row++)
        find_places(a, *row, each);
    for (size_t turn = kvt_rng_below(&guest.rng, ROWS_MAX); place_count > 0 && paused < limit;) {
        place p = draw_place(rows[turn++ % row_count]);

        paused += pause_at(a, &p);
    }
    set_where("closing");
    if (paused == 0 && !guest_only_row)
        guest_violation("no thread was paused");
    guest_close(a);
}

/* --- Priority ------------------------------------------------------------------------------- */

static _Atomic bool counts_turns;

/* A spinning real-time thread then sleeps, so that the run and the machine go on. */
void guest_note_turn(void)
{
    static thread_local uint64_t progress;
    static thread_local unsigned turns;

    if (!counts_turns)
        return;
    if (progress != guest.shared->progress)
        turns = 0;
    progress = guest.shared->progress;
    if (++turns == GUEST_TURNS_MAX + 1)
        guest_violation("a thread yields or sleeps more than %u times", GUEST_TURNS_MAX);
    if (turns > GUEST_TURNS_MAX)
        (void)usleep(100);
}

static int set_policy(pid_t thread, int policy)
{
    const struct sched_param param = {.sched_priority = policy == SCHED_FIFO};

    return (int)syscall(SYS_sched_setscheduler, thread, policy, &param);
}

static void make_realtime(pid_t thread, const char *name)
{
    (void)name;
    (void)set_policy(thread, SCHED_FIFO);
}

static int nice_of_opener;

static void check_priority(pid_t thread, const char *name)
{
    long policy = syscall(SYS_sched_getscheduler, thread);
    int nice = getpriority(PRIO_PROCESS, (id_t)thread);

    if (policy != SCHED_OTHER || nice != nice_of_opener)
        guest_violation("%s has the policy %ld and the nice value %d", name, policy, nice);
}

/* The loop's thread sleeps before each run, so that it preempts the second thread anywhere. */
static void run_rows_on_two_threads(guest_actor *a, const char *condition)
{
    for (const guest_row **row = rows; *row; row++) {
        set_where("%s, %s", (*row)->name, condition);
        second_repeats = true;
        if (second_may_run(*row))
            begin_second(*row);
        guest_await_fd(-1, 1 + (int)kvt_rng_below(&guest.rng, 2));
        guest_run_row(a, *row);
        second_repeats = false;
        await_second(false);
    }
}

/* The opener is a real-time thread, and the first request comes from a thread with another nice
 * value. Neither may change the priority of the library's threads. */
static void priority(guest_actor *a)
{
    const struct rlimit limit = {REALTIME_MAX_US, REALTIME_MAX_US};
    cpu_set_t one;

    CPU_ZERO(&one);
    CPU_SET(sched_getcpu(), &one);
    if (sched_setaffinity(0, sizeof one, &one) || setrlimit(RLIMIT_RTTIME, &limit))
        _exit(GUEST_SKIPPED);
    start_second();
    nice_of_opener = getpriority(PRIO_PROCESS, 0);
    if (set_policy(0, SCHED_FIFO))
        _exit(GUEST_SKIPPED);
    counts_turns = true;
    begin(a, GUEST_LAST);
    (void)setpriority(PRIO_PROCESS, (id_t)guest.shared->threads[1], nice_of_opener + NICE);
    begin_second(&guest_request_rows[0]);
    await_second(false);
    (void)setpriority(PRIO_PROCESS, (id_t)guest.shared->threads[1], nice_of_opener);
    (void)guest_each_thread(check_priority);
    run_rows_on_two_threads(a, "called by a real-time thread");
    (void)set_policy(0, SCHED_OTHER);
    if (guest_each_thread(make_realtime) > 0)
        run_rows_on_two_threads(a, "with real-time threads in the library");
    set_where("closing");
    guest_close(a);
}

/* --- Sandbox -------------------------------------------------------------------------------- */

/* A filter refuses all optional calls of kv_security(7) at once. Some rows always need TCP. */
static void sandbox(guest_actor *a)
{
#if KVT_HAS_SECCOMP
    static const int refusals[] = {EPERM, EACCES, ENOSYS, EINVAL, ENOTSUP, ENOTTY};
    static kvt_calls for_store, for_tcp, optional;
    uint64_t turn = guest.seed + guest.role * GUEST_MODES + guest.mode;
    int errnum = refusals[turn % (sizeof refusals / sizeof refusals[0])];

    if (!kvt_seccomp_read_manual(&for_store, &for_tcp, &optional))
        guest_violation("cannot read the system calls of kv_security(7)");
#ifndef SYS_readlink /* then the meter of descriptors needs this call */
    for (size_t i = 0; i < optional.count; i++)
        if (strcmp(optional.names[i], "readlinkat") == 0)
            memmove(&optional.names[i], &optional.names[--optional.count], sizeof *optional.names);
#endif
    /* prctl() installs the filters, so it comes last. */
    for (size_t i = 0; i < optional.count; i++)
        if (!kvt_calls_have(&for_tcp, optional.names[i]) &&
            strcmp(optional.names[i], "prctl") != 0 && !kvt_seccomp_deny(optional.names[i], errnum))
            guest_violation("cannot deny %s", optional.names[i]);
    if (!kvt_seccomp_deny("prctl", errnum))
        guest_violation("cannot deny prctl");
    begin(a, 0);
    run_rows(a, 0, GUEST_LAST, " in a sandbox");
    end_with_ring_changes(a);
#else
    (void)a;
    _exit(GUEST_SKIPPED);
#endif
}

/* --- Rest ----------------------------------------------------------------------------------- */

#define BALLAST_FILES 6u /* kv_production(7) */

/* The ballast of a store on an ample disk has a limit of its own. */
static unsigned count_logs(guest_actor *a)
{
    unsigned count = 0, ballast = 0;
    DIR *dir;

    (void)snprintf(a->path, sizeof a->path, "%s/store", guest.dir);
    dir = opendir(a->path);
    for (const struct dirent *e; dir && (e = readdir(dir));)
        if (strncmp(e->d_name, "ballast-", strlen("ballast-")) == 0)
            ballast++;
        else
            count += strstr(e->d_name, ".log") || strstr(e->d_name, ".libkv-new");
    if (ballast > BALLAST_FILES)
        guest_violation("the ballast has %u files, not %u", ballast, BALLAST_FILES);
    if (dir)
        (void)closedir(dir);
    return count;
}

static void rest(guest_actor *a)
{
    uint64_t wakeups;

    begin(a, 0);
    run_rows(a, 0, GUEST_LAST, "");
    set_where("at rest");
    guest_await_fd(-1, REST_MS - REST_COUNTED_MS);
    wakeups = guest.shared->wakeups;
    guest_await_fd(-1, REST_COUNTED_MS);
    /* The end of this wait is one wakeup. */
    guest_measure(GUEST_REST_WAKEUPS, (guest.shared->wakeups - wakeups) / (REST_COUNTED_MS / 1000));
    guest_measure_process(1, GUEST_REST_DESCRIPTORS);
    guest_measure(GUEST_REST_LOGS, count_logs(a));
    guest_close(a);
}

const guest_variation guest_variations[] = {
    {"scale", scale, true},      {"pause", pause_threads, true}, {"priority", priority, false},
    {"sandbox", sandbox, false}, {"rest", rest, true},           {"late", late, false},
    {NULL, NULL, false},
};
