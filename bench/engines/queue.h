/*
 * The rows "queue" and "longqueue": a store that is used as a queue. Each turn puts a record at the
 * tail, reads the first record of the store, and deletes it. An LSM tree finds the tombstones of
 * all earlier turns before that record, until a compaction removes them.
 */
#ifndef BENCH_ENGINE_QUEUE_H
#define BENCH_ENGINE_QUEUE_H

#include "engines/mixes.h"

/** Fills a new store with `backlog` records, then runs turns for half a second. Returns false, with
 *  a message, if a call failed or the first record was wrong. */
bool engine_queue_run(engine_job *job, uint64_t backlog, team_outcome *out);

#endif
