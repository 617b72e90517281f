/*
 * Runs an engine in a separate process. So the system can report its resource use, background work
 * of another engine is not counted, and engines do not share an allocator.
 *
 * One thread, which sends a request to one process at a time.
 */
#ifndef BENCH_ENGINE_PROCESS_H
#define BENCH_ENGINE_PROCESS_H

#include <sys/types.h>

#include "engines/rows.h"

typedef struct engine_process {
    pid_t pid; /* 0: not running */
    int channel;
} engine_process;

/** Starts a process with a store as described: ops, place, settings, seed, value_size, number. The
 *  process closes the channels of the `count` processes in others. */
bool engine_process_start(engine_process *p, const engine_store *store, const engine_amount *e,
                          const engine_process *others, size_t count);
/** Runs a row. Returns false if it failed; the process has printed a message. */
bool engine_process_run(const engine_process *p, engine_row row, engine_outcome *out);
/** Makes the process remove its store, and waits for it to end. */
bool engine_process_stop(engine_process *p);

#endif
