/*
 * A program that a test starts. On Linux and Windows, it never outlives the process of the test.
 */
#ifndef KVT_SUPPORT_CHILD_H
#define KVT_SUPPORT_CHILD_H

#include <sys/types.h>

/** argv ends with NULL. libraries: a directory that is searched for shared libraries, or NULL. */
pid_t kvt_child_start(const char *const *argv, const char *libraries);

/** Does not wait. If the child has ended, sets *status, and forgets the child. */
bool kvt_child_has_ended(pid_t child, int *status);

/** Ends the child without a warning, waits for that, and forgets the child. */
void kvt_child_kill(pid_t child);

#endif
