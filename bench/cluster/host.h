/*
 * The figures of --cluster that show how libkv affects its host. No other system takes part.
 *
 *   large   gets of 100 bytes, alone and beside one put of 10 MB a second. A load with a fixed
 *           number in flight sends fewer gets while they are slow, which hides pauses from its
 *           percentiles. So the gets are also sent at a fixed rate.
 *   frames  a host that steps its store, and submits requests at the start of each of 60 frames a
 *           second. Between frames it polls. The figure is the time of a frame that it spends in
 *           libkv.
 *   overload  puts with 64 and 256 in flight, and the puts that succeed if ten times the better
 *           rate is offered. The three loads take turns on one store, and each row is the sum of
 *           its turns. Any error except KV_EBUSY fails the figure.
 */
#ifndef BENCH_CLUSTER_HOST_H
#define BENCH_CLUSTER_HOST_H

#include "common/options.h"

/** Measures and prints the selected figures. dir: for the stores; program: the node program.
 *  Returns false, with a message, if a request failed. */
bool cluster_host_run(const options *o, const char *dir, const char *program);

#endif
