/*
 * kvctl dashboard in kvctl itself: replaces this process with kvctl-dashboard, which gets the same
 * options. That program is taken from the directory of kvctl, so that both have the same version.
 */
#include "dashboard.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PROGRAM "kvctl-dashboard"

const bool dashboard_is_this_program = false;

/** Finds the file of this program. Without /proc, that fails if it was found through PATH. */
static bool find_self(char path[PATH_MAX])
{
    return realpath("/proc/self/exe", path) ||
           (strchr(kvctl_program_name, '/') && realpath(kvctl_program_name, path));
}

int dashboard_run(kvctl *ctl)
{
    char path[PATH_MAX + sizeof PROGRAM], *command = ctl->words[0];
    int reason;

    memcpy(find_self(path) ? strrchr(path, '/') + 1 : path, PROGRAM, sizeof PROGRAM);
    ctl->words[0] = path;
    execvp(path, ctl->words);
    reason = errno;
    ctl->words[0] = command;
    if (reason == ENOENT)
        return kvctl_fail(KVCTL_FAILED,
                          "this kvctl has no dashboard: %s is missing; it is built only with "
                          "libmicrohttpd, which `make deps` installs",
                          path);
    return kvctl_fail(KVCTL_FAILED, "cannot execute %s: %s", path, strerror(reason));
}
