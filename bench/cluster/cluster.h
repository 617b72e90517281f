/*
 * kv_bench --cluster: compares libkv's cluster with other systems in one run, measuring them in
 * turns.
 */
#ifndef BENCH_CLUSTER_H
#define BENCH_CLUSTER_H

#include "common/options.h"

/** Measures and reports. Returns false, with a message, if a call failed or a result was wrong. */
bool cluster_run(const options *o);

#endif
