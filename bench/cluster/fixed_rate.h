/*
 * A load with a fixed rate, like that of many independent clients. Its requests are gets of
 * existing records; with `put`, every second one is a put. The latency of a request is measured
 * from the time at which it was due, so it includes waiting for earlier requests.
 *
 * A flood is such a load beyond the capacity. One thread submits its puts, and gives up those that
 * the store refuses. The puts that succeed after the warm-up are its outcome, the goodput.
 */
#ifndef BENCH_CLUSTER_FIXED_RATE_H
#define BENCH_CLUSTER_FIXED_RATE_H

#include <kv.h>

#include "cluster/load.h"

/** Runs l, which has a rate, with in_flight threads. KV_ENOMEM. Failed requests are reported in
 *  out. */
int fixed_rate_run(kv *db, const load *l, load_outcome *out);

#endif
