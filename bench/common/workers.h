/*
 * Threads that share the operations of a workload. Each executes a range of them, times each
 * operation and verifies its result.
 *
 * 1. All threads begin at the same time. The total time is measured from the first start to the
 *    last end.
 * 2. After the first failure, or after an interrupt, no thread begins another operation.
 */
#ifndef BENCH_WORKERS_H
#define BENCH_WORKERS_H

#include <kv.h>

#include "common/latency.h"
#include "common/record.h"

/** The work. The caller's op defines what is done with the i-th record. */
typedef struct team_work {
    void *context;     /* for op */
    shuffle order;     /* maps operations to records */
    uint64_t count;    /* total number of operations of all threads */
    uint64_t limit_ns; /* no operation begins after this duration; 0: no limit */
    size_t value_size; /* bytes */
    bool in_sequence;  /* do not shuffle */
} team_work;

/** The state of one thread. */
typedef struct team_member {
    const team_work *work;
    unsigned index;       /* index of the thread */
    unsigned char *value; /* buffer of value_size bytes */
} team_member;

/** Executes one operation on the record `number`. Returns KV_OK or an error; KV_ECORRUPT for a
 *  wrong result. */
typedef int team_op(team_member *m, uint64_t number);

typedef struct team_outcome {
    uint64_t ops;
    uint64_t ns;
    latency latency;
} team_outcome;

/** Runs the work. Returns false, with a message, if an operation failed or a result was wrong. Also
 *  returns false if it was interrupted. */
bool team_run(const team_work *work, team_op *op, unsigned threads, team_outcome *out);

#endif
