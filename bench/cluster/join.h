/*
 * kv_bench --join: measures how a fourth node joins a libkv cluster of three that contains data and
 * serves a constant load.
 */
#ifndef BENCH_CLUSTER_JOIN_H
#define BENCH_CLUSTER_JOIN_H

#include "common/options.h"

/** Measures and reports. Returns false, with a message, if a request failed, or if the 99th
 *  percentile of the latency was more than JOIN_SLOWER times that before the join. */
bool cluster_join_run(const options *o);

#define JOIN_SLOWER 3.0

#endif
