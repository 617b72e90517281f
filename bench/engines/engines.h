/*
 * kv_bench: compares libkv with other embedded engines, which do the same work in turns.
 */
#ifndef BENCH_ENGINE_H
#define BENCH_ENGINE_H

#include "common/options.h"

/** Returns false, with a message, if a call failed or a result was wrong. */
bool engine_run(const options *o);
/** Measures the engines while their data grows. */
bool engine_growth_run(const options *o);
/** Measures the engines with ten times as much data as page cache. */
bool engine_disk_run(const options *o);
/** Measures the engines on real records, a time series, a sorted load and data that expires. */
bool engine_data_run(const options *o);

#endif
