/*
 * Counts system calls with a counter for the trace point raw_syscalls:sys_enter on each thread.
 */
#include "cluster/process.h"

#include <dirent.h>
#include <linux/perf_event.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

/** Returns the id of the trace point, which depends on the kernel. 0: not accessible. */
static unsigned long long trace_point(void)
{
    static const char *const places[] = {
        "/sys/kernel/tracing/events/raw_syscalls/sys_enter/id",
        "/sys/kernel/debug/tracing/events/raw_syscalls/sys_enter/id",
    };
    unsigned long long id = 0;
    for (size_t i = 0; id == 0 && i < sizeof places / sizeof *places; i++) {
        FILE *f = fopen(places[i], "re");
        if (f == NULL)
            continue;
        if (fscanf(f, "%llu", &id) != 1)
            id = 0;
        fclose(f);
    }
    return id;
}

/** Opens a counter for a thread and for the threads that it starts. */
static int open_counter(unsigned long long id, pid_t thread)
{
    struct perf_event_attr a = {
        .type = PERF_TYPE_TRACEPOINT, .size = sizeof a, .config = id, .inherit = 1};
    return (int)syscall(SYS_perf_event_open, &a, thread, -1, -1, PERF_FLAG_FD_CLOEXEC);
}

bool syscalls_available(void)
{
    unsigned long long id = trace_point();
    int fd = id == 0 ? -1 : open_counter(id, 0);
    if (fd >= 0)
        close(fd);
    return fd >= 0;
}

static void begin_process(syscall_counter *c, unsigned long long id, pid_t pid)
{
    char name[64];
    snprintf(name, sizeof name, "/proc/%ld/task", (long)pid);
    DIR *d = opendir(name);
    if (d == NULL)
        return;
    for (struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
        pid_t thread = (pid_t)strtol(e->d_name, NULL, 10);
        int fd = thread > 0 && c->count < PROCESS_THREADS_MAX ? open_counter(id, thread) : -1;
        if (fd >= 0)
            c->files[c->count++] = fd;
    }
    closedir(d);
}

void syscalls_begin(syscall_counter *c, const pid_t *pids, size_t count)
{
    unsigned long long id = trace_point();
    c->count = 0;
    for (size_t i = 0; id != 0 && i < count; i++)
        if (pids[i] > 0)
            begin_process(c, id, pids[i]);
}

uint64_t syscalls_end(syscall_counter *c)
{
    uint64_t all = 0;
    for (size_t i = 0; i < c->count; i++) {
        uint64_t value = 0;
        if (read(c->files[i], &value, sizeof value) == (ssize_t)sizeof value)
            all += value;
        close(c->files[i]);
    }
    c->count = 0;
    return all;
}
