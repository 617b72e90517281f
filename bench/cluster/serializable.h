/*
 * What a node (node.h) does only in a KV_SERIALIZABLE cluster.
 */
#ifndef BENCH_CLUSTER_SERIALIZABLE_H
#define BENCH_CLUSTER_SERIALIZABLE_H

#include <kv.h>

#include "cluster/load.h"

/** Runs a load of transactions, and then adds up its counters. Returns the error of the setup or of
 *  that sum. Failed requests are reported in out. */
int serializable_transact(kv *db, const load *l, load_outcome *out);

/** Finds out whether this node is the sequencer. */
int serializable_is_sequencer(kv *db, bool *out);

#endif
