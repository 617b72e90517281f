/*
 * The meters inside the guest: heap, stack, threads, descriptors and the CPU time of steps. Their
 * limits come from the table "Resources" of kv_production(7). tracer.c has the meters of system
 * calls. See guest.h.
 */
#include "integration/guest/guest.h"

#include <dirent.h>
#include <malloc.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MANUAL        "man/kv_production.md"
#define PRINTED_MAX   40u /* violations */
#define STACK_BYTES   ((size_t)256 << 10)
#define PAINT         0xa5
#define OF_LIBUV      2u /* descriptors that libuv keeps for the whole process */
#define STEP_ATTEMPTS 4u

static const char *const meter_names[GUEST_METERS] = {
    "heap in % of the budget", "KiB of stack", "threads",
    "KiB of a thread's stack", "descriptors",  "ms of CPU time in a step",
    "descriptors at rest",     "logs at rest", "wakeups per second at rest",
};

void guest_violation(const char *format, ...)
{
    char text[400];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (guest.shared->violations++ < PRINTED_MAX)
        (void)dprintf(STDERR_FILENO, "%s: %s\n", guest.shared->where, text);
}

uint64_t guest_clock_ns(clockid_t clock)
{
    struct timespec t;

    (void)clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

/* --- Limits --------------------------------------------------------------------------------- */

/* A cell has a number and perhaps a unit, a dash for 0, or the number of workers plus a number. */
static unsigned limit_of(const char *cell)
{
    unsigned number = 0;

    if (sscanf(cell, " workers + %u", &number) == 1 || strncmp(cell, " workers ", 9) == 0)
        return GUEST_WORKERS + number;
    return sscanf(cell, " %u", &number) == 1 ? number : 0;
}

/* Returns the length of the first cell of a table's row if it names this role and mode, or begins
 * their name, as "node" begins "node, stepped". Otherwise returns 0. */
static size_t matching_cell(const char *row, const char *name)
{
    size_t len = row[0] == '|' && row[1] == ' ' ? strcspn(row + 2, "|") - 1 : 0;

    if (len == 0 || len > strlen(name) || strncmp(row + 2, name, len) != 0)
        return 0;
    return name[len] == '\0' || name[len] == ',' ? len : 0;
}

/* The limits are the cells of the row with the longest match in each table, in their order. */
void guest_read_limits(void)
{
    static const char *const roles[] = {"standalone", "node", "client"};
    static const char *const modes[] = {"threaded", "stepped", "stepped, workers"};
    FILE *manual = fopen(MANUAL, "r");
    char name[64], line[512], best[512] = "";
    unsigned count = 0;

    (void)snprintf(name, sizeof name, "%s, %s", roles[guest.role], modes[guest.mode]);
    while (manual && fgets(line, sizeof line, manual)) {
        if (matching_cell(line, name) > matching_cell(best, name))
            memcpy(best, line, sizeof best);
        if (line[0] == '|' || best[0] == '\0')
            continue;
        for (const char *cell = strchr(best + 1, '|') + 1;
             count < GUEST_METERS && strchr(cell, '|'); cell = strchr(cell, '|') + 1)
            guest.limits[count++] = limit_of(cell);
        best[0] = '\0';
    }
    if (count != GUEST_METERS)
        guest_violation("%s has no rows for \"%s\" with %d limits", MANUAL, name, GUEST_METERS);
    if (manual)
        (void)fclose(manual);
}

void guest_measure(enum guest_meter meter, uint64_t value)
{
    if (value > guest.peaks[meter])
        guest.peaks[meter] = (unsigned)value;
    if (value > guest.limits[meter])
        guest_violation("%s: %llu, but the manual allows %u", meter_names[meter],
                        (unsigned long long)value, guest.limits[meter]);
}

void guest_print_peaks(void)
{
    for (unsigned m = 0; m < GUEST_METERS; m++)
        if (guest.peaks[m] > 0)
            (void)printf("  %s: %u of %u\n", meter_names[m], guest.peaks[m], guest.limits[m]);
}

static uint64_t divided_up(uint64_t value, uint64_t by)
{
    return (value + by - 1) / by;
}

/* --- Heap ----------------------------------------------------------------------------------- */

static _Atomic size_t heap_used, heap_peak;

static void *counted(void *block)
{
    size_t bytes = malloc_usable_size(block);
    size_t used = atomic_fetch_add(&heap_used, bytes) + bytes, peak = heap_peak;

    while (used > peak && !atomic_compare_exchange_weak(&heap_peak, &peak, used))
        continue;
    return block;
}

static void *heap_alloc(void *user, size_t bytes)
{
    (void)user;
    return counted(malloc(bytes));
}

static void *heap_resize(void *user, void *old, size_t bytes)
{
    size_t before = malloc_usable_size(old);
    void *block = realloc(old, bytes);

    (void)user;
    if (block)
        heap_used -= before;
    return counted(block);
}

static void heap_free(void *user, void *old)
{
    (void)user;
    heap_used -= malloc_usable_size(old);
    free(old);
}

const kv_allocator guest_allocator = {sizeof(kv_allocator), 0,         heap_alloc,
                                      heap_resize,          heap_free, NULL};

/* --- Threads and descriptors ---------------------------------------------------------------- */

unsigned guest_each_thread(void (*fn)(pid_t thread, const char *name))
{
    DIR *tasks = opendir("/proc/self/task");
    unsigned count = 0;

    for (const struct dirent *e; tasks && (e = readdir(tasks));) {
        pid_t id = (pid_t)strtol(e->d_name, NULL, 10);
        char path[64], name[32] = "";
        FILE *comm;

        if (id == 0 || id == getpid() || id == guest.shared->threads[0] ||
            id == guest.shared->threads[1])
            continue;
        (void)snprintf(path, sizeof path, "/proc/self/task/%d/comm", (int)id);
        comm = fopen(path, "r");
        /* The kernel's threads for io_uring are not the library's. */
        if (comm && fscanf(comm, "%31s", name) == 1 && strncmp(name, "iou-", 4) != 0) {
            count++;
            if (fn)
                fn(id, name);
        }
        if (comm)
            (void)fclose(comm);
    }
    if (tasks)
        (void)closedir(tasks);
    return count;
}

void guest_measure_process(unsigned stores, enum guest_meter descriptors)
{
    DIR *fds = opendir("/proc/self/fd");
    unsigned tables = 0, others = 0;
    struct rlimit limit;

    for (const struct dirent *e; fds && (e = readdir(fds));) {
        char link[sizeof "/proc/self/fd/" + sizeof e->d_name], target[GUEST_PATH_MAX] = "";

        (void)snprintf(link, sizeof link, "/proc/self/fd/%s", e->d_name);
        if (strtol(e->d_name, NULL, 10) <= guest.peers_fd || /* the check's own */
            readlink(link, target, sizeof target - 1) < 0 || /* a sandbox refuses readlinkat */
            strncmp(target, "/proc/", 6) == 0 || strncmp(target, "socket:", 7) == 0)
            continue;
        if (strstr(target, ".sst"))
            tables++;
        else
            others++;
    }
    if (fds)
        (void)closedir(fds);
    guest_measure(descriptors, divided_up(others - OF_LIBUV, stores));
    guest_measure(GUEST_THREADS, divided_up(guest_each_thread(NULL), stores));
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && tables > limit.rlim_cur / 4 + 2 * stores)
        guest_violation("%u stores keep %u tables open, of a limit of %llu descriptors", stores,
                        tables, (unsigned long long)limit.rlim_cur);
}

/* --- Stack and steps ------------------------------------------------------------------------ */

static alignas(4096) unsigned char stacks[2][STACK_BYTES];
static void (*actor_fns[2])(guest_actor *a);
static uint64_t longest_step_ns; /* only the loop's thread steps */

static void *run_actor(void *user)
{
    guest_actor *a = user;

    guest.shared->threads[a->number] = (pid_t)syscall(SYS_gettid);
    actor_fns[a->number](a);
    return NULL;
}

pthread_t guest_start_actor(guest_actor *a, void (*fn)(guest_actor *a))
{
    pthread_attr_t attr;
    pthread_t thread;

    a->number = (unsigned)(a - guest.actors);
    a->result = (kv_result)KV_RESULT_INIT;
    a->cursor = a->number * GUEST_KEYS;
    actor_fns[a->number] = fn;
    memset(stacks[a->number], PAINT, STACK_BYTES);
    if (sem_init(&a->answered, 0, 0) || pthread_attr_init(&attr) ||
        pthread_attr_setstack(&attr, stacks[a->number], STACK_BYTES) ||
        pthread_create(&thread, &attr, run_actor, a))
        abort();
    (void)pthread_attr_destroy(&attr);
    return thread;
}

void guest_note_step(uint64_t cpu_ns)
{
    if (cpu_ns > longest_step_ns)
        longest_step_ns = cpu_ns;
}

/* The stack is painted only once, so only a row that goes deeper than all before it is reported. */
static void measure_stack(const guest_actor *a, const void *frame)
{
    const unsigned char *lowest = stacks[a->number];
    uint64_t kib;

    while (*lowest == PAINT)
        lowest++;
    kib = divided_up((uintptr_t)frame - (uintptr_t)lowest, 1024);
    if (kib > guest.peaks[GUEST_STACK_KIB])
        guest_measure(GUEST_STACK_KIB, kib);
}

/* Interrupts and other machines on the same host add to the CPU time of a step, but not in each
 * attempt. So a row with a long step runs again. */
void guest_run_row(guest_actor *a, const guest_row *row)
{
    uint64_t step_ms = 0;

    if (a->number != 0) {
        row->run(a);
        return;
    }
    for (unsigned attempt = 0; attempt < STEP_ATTEMPTS; attempt++) {
        longest_step_ns = 0;
        row->run(a);
        step_ms = divided_up(longest_step_ns, KVI_MS_NS);
        if (step_ms <= guest.limits[GUEST_STEP_MS])
            break;
    }
    guest_measure(GUEST_STEP_MS, step_ms);
    guest_measure(GUEST_HEAP,
                  divided_up(100 * (uint64_t)atomic_exchange(&heap_peak, heap_used), GUEST_BUDGET));
    measure_stack(a, __builtin_frame_address(0));
}
