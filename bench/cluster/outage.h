/*
 * Measures how long writes are interrupted after the loss of a node.
 */
#ifndef BENCH_CLUSTER_OUTAGE_H
#define BENCH_CLUSTER_OUTAGE_H

#include "cluster/report.h"
#include "cluster/system.h"

/** In each round, starts the stopped system, kills a node during a load of puts, and stops it
 *  again. Gives u the outage of the median round. Returns false, with a message, if that fails. */
bool cluster_outage_run(const options *o, cluster_system *s, const char *dir, cluster_cost *u);

#endif
