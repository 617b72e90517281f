/*
 * The adapter for SQLite, with its default options. It only opens, puts, deletes and closes.
 */
#ifndef BENCH_ENGINE_SQLITE_H
#define BENCH_ENGINE_SQLITE_H

#include "engines/interface.h"

/** Without SQLite's header at build time, it has no functions. */
extern const engine_ops engine_sqlite;

#endif
