/*
 * Takes the place of functions that Criterion calls when it starts the process of a test.
 */
#include <unistd.h>

/* Keeps the worker in the session of the test program, and only starts a process group. Linux may
 * divide the processors equally among sessions (sched(7), "autogroup"), and would then ignore the
 * priorities that support/run.sh gives to its lanes. */
pid_t setsid(void)
{
    return setpgid(0, 0) == 0 ? getpid() : -1;
}

/* libgit2 parses the machine's certificates when it starts, which takes longer than most tests.
 * Criterion needs it only for the assertions of <criterion/new/assert.h>, which no test uses. */
int git_libgit2_init(void)
{
    return 1;
}

int git_libgit2_shutdown(void)
{
    return 0;
}
