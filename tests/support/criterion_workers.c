/*
 * Keeps Criterion's workers in the session of the test program.
 *
 * Criterion calls setsid() for each test. Linux may divide the processors equally among sessions
 * (sched(7), "autogroup"), and then ignores the priorities that support/run.sh gives to its lanes.
 * This setsid() takes the place of the C library's, and only starts a process group.
 */
#include <unistd.h>

pid_t setsid(void)
{
    return setpgid(0, 0) == 0 ? getpid() : -1;
}
