/*
 * The rows for engines: operations on a store that are timed and verified. One thread calls these
 * functions; the work may be distributed over several.
 */
#ifndef BENCH_ENGINE_ROWS_H
#define BENCH_ENGINE_ROWS_H

#include "common/workers.h"
#include "engines/data_set.h"
#include "engines/store.h"

enum engine_kind {
    ENGINE_FILLSEQ,
    ENGINE_FILLRANDOM,
    ENGINE_FILLBATCH,
    ENGINE_FILLSYNC,
    ENGINE_FILLSETTLE, /* in random order; the time until the store has settled is included */
    ENGINE_QUEUE,      /* queue.h; both queue rows begin a new store, as the fills do */
    ENGINE_LONG_QUEUE,
    ENGINE_OVERWRITE,
    ENGINE_DELETE,
    ENGINE_READRANDOM,
    ENGINE_READZIPF,
    ENGINE_READMISSING,
    ENGINE_SEEK,
    ENGINE_SCAN,
    ENGINE_READWRITING, /* counts the gets, and the puts of the writer beside them */
    ENGINE_YCSB_A,
    ENGINE_YCSB_B,
    ENGINE_YCSB_C,
    ENGINE_YCSB_E,
    ENGINE_YCSB_F,
    ENGINE_REOPEN,
    ENGINE_RECOVER, /* crash.h */
    /* Grows by one of ENGINE_GROWTH_STEPS; then the store is read, closed and opened. */
    ENGINE_GROW,
    ENGINE_TRANSFER, /* transfers.h */
    ENGINE_TRANSFER_SYNC,
    ENGINE_LOAD, /* data_rows.h */
    ENGINE_COMPACT,
    ENGINE_GET_UNCACHED,
    ENGINE_GET_EVICTED,
    ENGINE_SEEK_EVICTED,
    ENGINE_EXPIRE, /* expiring.h */
    ENGINE_KINDS
};

#define ENGINE_GROWTH_STEPS 7u /* from a hundredth of all records to all of them */

typedef struct engine_row {
    enum engine_kind kind;
    unsigned threads;
} engine_row;

/** The amount of work. */
typedef struct engine_amount {
    uint64_t records;
    uint64_t sync_records; /* for fillsync and transfersync */
    uint64_t reads;        /* also the number of unsynced transfers */
    uint64_t write_rate;   /* of the background writer, per second */
    /* The data fits into the budget, and is read once before reads are measured. */
    bool warms;
    /* Memory limit of the process in bytes; 0: none. It does not apply to filling the store,
     * unless a row measures that. */
    size_t confined;
    /* Time limits of a scan or a row of random requests, and of overwriting; 0: none. */
    uint64_t reads_ns, overwrite_ns;
    const data_set *data; /* NULL: the records are those of record.h */
    unsigned batch;       /* number of records of the data set in one write */
} engine_amount;

/** Measured after each growth step. */
typedef struct engine_grown {
    double gets_per_s; /* in random order */
    double get_bytes;  /* that a get reads by system calls; mapped files do not count */
    double open_ms;    /* until the first result */
} engine_grown;

/** The results. Latencies are those of single operations, or of batches for fillbatch. */
typedef struct engine_outcome {
    bool ok;
    bool confined; /* the system limited the memory of the process */
    team_outcome team;
    uint64_t settle_ns;  /* time to settle after writing; only fillsettle includes it in team.ns */
    uint64_t cpu_ns;     /* of all threads, until settled */
    uint64_t written;    /* bytes written to disk until settled */
    uint64_t user_bytes; /* keys and values written; 0: write amplification is not meaningful */
    uint64_t disk_bytes; /* disk usage after settling */
    /* Peak disk usage until settled; 0: not measured, because the row does not overwrite. */
    uint64_t disk_most;
    uint64_t peak_bytes; /* peak resident memory, including mapped files */
    uint64_t records;    /* number of records at the end */
    uint64_t live_bytes; /* size of their keys and values */
    uint64_t conflicts;  /* transactions that had to be repeated */
    /* Only the rows of --data set the next five fields. engine_usage describes the first three. */
    uint64_t device_written, device_read, call_written;
    uint64_t table_bytes;
    uint64_t get_cpu_ns; /* CPU time of one get after ENGINE_EXPIRE */
    engine_stalls stalls;
    engine_grown grown;
    double writer_rate; /* rate reached by the background writer; 0: there was none */
} engine_outcome;

const char *engine_row_name(enum engine_kind kind);
/** Returns whether the row begins a new store. */
bool engine_is_fill(enum engine_kind kind);
bool engine_is_transfer(enum engine_kind kind);
/** Returns the number of operations per second. */
double engine_rate(const engine_outcome *out);
/** Sorts at least one value, and returns the median; of an even number, the lower of the two. */
double engine_median(double *values, unsigned count);
/** Sets the CPU time and the bytes read and written to those of the process since `before`. */
void engine_outcome_usage(engine_outcome *out, const engine_usage *before);

/** Creates a store with all records and waits until it has settled. */
bool engine_rows_fill(engine_store *s, const engine_amount *e);

/** Returns false, with a message, if a call failed or a result was wrong. */
bool engine_row_run(engine_store *s, const engine_amount *e, engine_row row, engine_outcome *out);

#endif
