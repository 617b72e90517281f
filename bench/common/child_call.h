/*
 * Calls a function in a child process, which is then killed with SIGKILL. So the function's threads
 * and memory never belong to the caller, and a store that it leaves open has crashed.
 */
#ifndef BENCH_CHILD_CALL_H
#define BENCH_CHILD_CALL_H

#include <stddef.h>

/** Calls fn(memory). If that returns true, replaces the bytes at memory by those of the child and
 *  returns true. */
bool child_call(bool (*fn)(void *memory), void *memory, size_t bytes);

#endif
