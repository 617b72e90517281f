/*
 * The single operations of the rows, and the background writer. Any thread of a team whose context
 * is an engine_job may execute an operation.
 */
#ifndef BENCH_ENGINE_MIXES_H
#define BENCH_ENGINE_MIXES_H

#include <pthread.h>

#include "common/zipf.h"
#include "engines/rows.h"

/** A row that is being measured. */
typedef struct engine_job {
    engine_store *store;
    engine_row row;
    zipf hot;          /* for mixed workloads: distribution of the requested ranks */
    shuffle scatter;   /* maps ranks to records */
    uint64_t limit_ns; /* of each engine_job_run(); 0: none */
    uint64_t write_rate;
    pthread_t writer; /* background writer */
    atomic_bool stop, failed;
    uint64_t writes, writing_ns;
    atomic_uint_fast64_t conflicts; /* of transfers */
} engine_job;

/** Runs op `count` times on the job's store, divided among threads: on the numbers from 0 on, or on
 *  those of its records in random order. Returns false, with a message, if an operation failed. */
bool engine_job_run(engine_job *job, team_op *op, uint64_t count, bool in_sequence,
                    unsigned threads, team_outcome *out);

/** Operations on one record. */
team_op engine_put;
team_op engine_get;
team_op engine_delete;

/** Returns the operation of a row in which the i-th request is derived from i. */
team_op *engine_mix_of(enum engine_kind kind);

/** Starts a thread that overwrites records at the job's rate, using the store's last session, until
 *  it is stopped. */
bool engine_writer_start(engine_job *job);
bool engine_writer_stop(engine_job *job, double *rate);

#endif
