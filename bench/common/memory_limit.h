/*
 * Limits the total memory of a process, including the page cache that the system keeps for it. That
 * is the only way to give engines that map their files the same amount of memory as engines with
 * their own cache.
 *
 * Uses a separate memory cgroup (version 1 or 2) for each process, which requires privileges.
 */
#ifndef BENCH_MEMORY_LIMIT_H
#define BENCH_MEMORY_LIMIT_H

#include <stddef.h>
#include <sys/types.h>

/** Returns whether a limit can be set on this machine. */
bool memory_limit_available(void);

/** Limits the memory of this process from now on, not counting earlier allocations. Returns false,
 *  with a message, if it fails. */
bool memory_limit_set(size_t bytes);
/** Removes the cgroup of a process that has ended. */
void memory_limit_remove(pid_t pid);

#endif
