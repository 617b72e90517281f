/*
 * The temporary file for output that gets its name when it is complete.
 *
 * 1. A signal that ends kvctl removes the file first. The handler stays installed after the caller
 *    has renamed or removed the file, and then finds none.
 */
#include "kvctl.h"

#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char partial[PATH_MAX]; /* changes only while signals are blocked */

static void remove_and_end(int number)
{
    unlink(partial);
    signal(number, SIG_DFL);
    raise(number);
}

static void remove_at_signal(const char *name)
{
    static const int SIGNALS[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE, SIGXFSZ};
    struct sigaction old, action = {.sa_handler = remove_and_end};

    snprintf(partial, sizeof partial, "%s", name);
    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++)
        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            sigaction(SIGNALS[i], &action, NULL);
}

int kvctl_create_partial(const char *path, char **name)
{
    static const char ENDING[] = ".partial-XXXXXX";
    size_t size = strlen(path) + sizeof ENDING;
    sigset_t all, old;
    int fd;

    *name = kvctl_resize(NULL, size);
    snprintf(*name, size, "%s%s", path, ENDING);
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &old);
    fd = mkstemp(*name);
    if (fd >= 0)
        remove_at_signal(*name);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return fd;
}
