/*
 * Runs a function in a child process and returns its result, 0 to 250, which the child passes as
 * its exit code. It is for checks that need another process, or other limits. The child must not
 * use cr_assert; it reports failures by its result.
 */
#ifndef KVT_UNIT_OS_IN_CHILD_H
#define KVT_UNIT_OS_IN_CHILD_H

/** Seconds after which a waiting process ends by itself. A failed test leaves it behind, and it
 *  would keep the output of the test run open. */
#define KVT_BYSTANDER_S 15

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

/* Returned if a signal ended the child, as after a failed KVI_ASSERT. */
#define KVT_CHILD_DIED 255

static inline int kvt_in_child(int (*fn)(void *arg), void *arg)
{
    int status = 0;
    pid_t child;

    fflush(NULL);
    child = fork();
    if (child == 0)
        _exit(fn(arg));
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR)
        ;
    return child > 0 && WIFEXITED(status) ? WEXITSTATUS(status) : KVT_CHILD_DIED;
}

/** Starts a child that does nothing until kvt_bystander_end(). Returns when it runs. */
static inline pid_t kvt_bystander(void)
{
    int begun[2];
    char byte = 0;
    pid_t child;

    if (pipe(begun) != 0)
        return -1;
    fflush(NULL);
    child = fork();
    if (child == 0) {
        (void)alarm(KVT_BYSTANDER_S);
        (void)!write(begun[1], &byte, 1);
    }
    while (child == 0)
        (void)pause();
    (void)close(begun[1]);
    (void)!read(begun[0], &byte, 1);
    (void)close(begun[0]);
    return child;
}

static inline void kvt_bystander_end(pid_t child)
{
    (void)kill(child, SIGKILL);
    while (waitpid(child, NULL, 0) < 0 && errno == EINTR)
        ;
}

#endif
