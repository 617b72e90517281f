/*
 * The rows of the wide benchmark for one store, through the adapter of an engine.
 */
#ifndef BENCH_WIDE_STORE_ROWS_H
#define BENCH_WIDE_STORE_ROWS_H

#include "engines/interface.h"

/** Runs a group of rows on a new store in dir. Returns false if there is no such group. */
bool store_rows_run(const engine_ops *engine, const char *group, const char *dir);

#endif
