/*
 * Memory cgroups; see the header for the contract.
 */
#include "common/memory_limit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_MOST 200u

typedef struct hierarchy {
    const char *root;
    const char *limit;   /* file that sets the limit in bytes */
    const char *control; /* file that enables the controller for child groups; NULL: not needed */
} hierarchy;

static const hierarchy hierarchies[] = {
    {"/sys/fs/cgroup/memory", "memory.limit_in_bytes", NULL},
    {"/sys/fs/cgroup", "memory.max", "cgroup.subtree_control"},
};

static bool write_file(const char *dir, const char *name, const char *text)
{
    char path[PATH_MOST];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *f = fopen(path, "we");
    if (f == NULL)
        return false;
    bool ok = fputs(text, f) >= 0;
    return fclose(f) == 0 && ok;
}

static void name_group(const hierarchy *h, pid_t pid, char out[PATH_MOST])
{
    snprintf(out, PATH_MOST, "%s/kv_bench-%ld", h->root, (long)pid);
}

void memory_limit_remove(pid_t pid)
{
    char dir[PATH_MOST];
    for (size_t i = 0; i < sizeof hierarchies / sizeof *hierarchies; i++) {
        name_group(&hierarchies[i], pid, dir);
        rmdir(dir);
    }
}

/** Creates a cgroup for this process. */
static bool make_group(size_t bytes, char dir[PATH_MOST])
{
    char text[32];
    snprintf(text, sizeof text, "%zu", bytes);
    for (size_t i = 0; i < sizeof hierarchies / sizeof *hierarchies; i++) {
        const hierarchy *h = &hierarchies[i];
        if (h->control != NULL)
            write_file(h->root, h->control, "+memory");
        name_group(h, getpid(), dir);
        if (mkdir(dir, 0700) != 0)
            continue;
        if (write_file(dir, h->limit, text))
            return true;
        rmdir(dir);
    }
    return false;
}

bool memory_limit_available(void)
{
    char dir[PATH_MOST];
    bool made = make_group((size_t)64 << 20, dir);
    memory_limit_remove(getpid());
    return made;
}

bool memory_limit_set(size_t bytes)
{
    char dir[PATH_MOST];
    if (make_group(bytes, dir) && write_file(dir, "cgroup.procs", "0"))
        return true;
    fprintf(stderr, "kv_bench: cannot limit the memory of a process: %s\n", strerror(errno));
    return false;
}
