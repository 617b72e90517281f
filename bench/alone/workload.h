/*
 * The benchmarks of kv_bench --alone. One thread calls these functions; the work may be distributed
 * over several (workers.h).
 */
#ifndef BENCH_WORKLOAD_H
#define BENCH_WORKLOAD_H

#include <kv.h>

#include "common/options.h"
#include "common/temp_store.h"
#include "common/workers.h"

/** The store that the benchmarks share. */
typedef struct workload {
    const options *options;
    place place;
    char path[PLACE_PATH_MAX];
    unsigned stores; /* number of stores created so far */
    kv *db;          /* NULL: not open */
    uint64_t records;
    unsigned char *value; /* buffer for one value, for comparisons */
} workload;

/** One line of the results. */
typedef struct outcome {
    bench_entry entry;
    team_outcome team;
    uint64_t disk_bytes; /* size of the store afterwards */
    double write_amp;    /* write amplification since the store was created */
    double sync_rate;    /* of the disk itself; 0: not measured */
} outcome;

/** Returns false, with a message, if it fails. Then there is nothing to deinit. */
bool workload_init(workload *w, const options *o);
/** Closes and removes the store and the temporary directory. */
bool workload_deinit(workload *w);

/** Runs one benchmark. Returns false, with a message, if anything failed or was wrong. */
bool workload_run(workload *w, bench_entry entry, outcome *out);

#endif
