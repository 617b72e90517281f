/*
 * The requests to etcd, by its gRPC interface. Each function connects to a port on 127.0.0.1.
 */
#ifndef BENCH_CLUSTER_ETCD_CLIENT_H
#define BENCH_CLUSTER_ETCD_CLIENT_H

#include "cluster/load.h"

/** Runs the load until it is over. */
void etcd_drive(unsigned port, const load *l, load_outcome *out);

/** Returns whether a put succeeds. */
bool etcd_serves(unsigned port);

bool etcd_is_leader(unsigned port);

/** Adds up the counters in the records of a load. Returns false if that fails. */
bool etcd_read_sum(unsigned port, const load *l, uint64_t *sum);

#endif
