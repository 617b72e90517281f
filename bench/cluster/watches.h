/*
 * The figures of --cluster for watches. No other system takes part. One node puts, and another one
 * has the watches.
 *
 *   watch    the time from the start of a put to its event, in an idle cluster, for an available
 *            and for a strong keyspace. Each put waits for the event of the previous one, and for a
 *            pause after it. The value of each event is verified.
 *   watches  unsynced puts in a cluster without watches, and in one with 10,000 watches of other
 *            keys; the memory and the processor time that these take while it is idle. Afterwards
 *            their keys are written, and each watch must report that.
 */
#ifndef BENCH_CLUSTER_WATCHES_H
#define BENCH_CLUSTER_WATCHES_H

#include "common/options.h"

/** Measures and prints the selected figures. dir: for the stores; program: the node program.
 *  Returns false, with a message, if a call failed or an event was wrong. */
bool cluster_watches_run(const options *o, const char *dir, const char *program);

#endif
