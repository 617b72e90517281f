/*
 * The row "recover": the time from opening a store to its first result, after the process that
 * filled it was killed with SIGKILL.
 *
 * The store is filled in one child process and opened in another. The caller has never run an
 * engine, because the threads of some do not survive a fork.
 */
#ifndef BENCH_ENGINE_CRASH_H
#define BENCH_ENGINE_CRASH_H

#include "engines/rows.h"

/** Returns false, with a message, if a call failed or an acknowledged write was lost. */
bool engine_crash_run(engine_store *s, const engine_amount *e, engine_outcome *out);

#endif
