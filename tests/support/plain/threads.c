/*
 * Counts threads: this pthread_create() takes the place of the C library's, also for the shared
 * libraries, and calls that of the sanitizer or of the C library.
 */
#include "support/plain/threads.h"

#include <dirent.h>
#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>

typedef int create_fn(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);

/* Defined if a sanitizer is linked in. */
#ifdef __APPLE__ /* its linker refuses an undefined weak symbol */
static create_fn *__interceptor_pthread_create;
#else
extern create_fn __interceptor_pthread_create __attribute__((weak));
#endif

static atomic_uint started;

int pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*run)(void *), void *arg)
{
    create_fn *create = __interceptor_pthread_create;

    if (!create)
        create = (create_fn *)dlsym(RTLD_NEXT, "pthread_create");
    atomic_fetch_add(&started, 1);
    return create(thread, attr, run, arg);
}

unsigned kvt_plain_threads(void)
{
    return atomic_load(&started);
}

static bool is_runnable(const char *task)
{
    char path[300], state = 0;
    FILE *f;

    (void)snprintf(path, sizeof path, "/proc/self/task/%s/stat", task);
    f = fopen(path, "re");
    if (!f)
        return false;
    if (fscanf(f, "%*[^)]) %c", &state) != 1)
        state = 0;
    (void)fclose(f);
    return state == 'R' || state == 'D';
}

static unsigned runnable_threads(void)
{
    DIR *tasks = opendir("/proc/self/task");
    unsigned count = 0;

    if (!tasks)
        return 0;
    for (const struct dirent *task; (task = readdir(tasks));)
        count += task->d_name[0] != '.' && is_runnable(task->d_name);
    (void)closedir(tasks);
    return count;
}

void kvt_plain_await_threads(void)
{
    /* Twice in a row, because one thread may wake another during a count. */
    for (unsigned alone = 0; alone < 2; (void)sched_yield())
        alone = runnable_threads() > 1 ? 0 : alone + 1;
}
