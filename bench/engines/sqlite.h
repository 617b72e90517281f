/*
 * The adapters for SQLite. A store has one session.
 */
#ifndef BENCH_ENGINE_SQLITE_H
#define BENCH_ENGINE_SQLITE_H

#include "engines/interface.h"

/** Without SQLite's header at build time, these have no functions. The first has SQLite's default
 *  options, and so always syncs. The second has a write-ahead log and an exclusive lock, like the
 *  other engines, and the budget as its cache. */
extern const engine_ops engine_sqlite, engine_sqlite_wal;

#endif
