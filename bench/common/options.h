/*
 * The command line of kv_bench.
 */
#ifndef BENCH_OPTIONS_H
#define BENCH_OPTIONS_H

#include <stddef.h>
#include <stdint.h>

#define BENCH_THREADS_MAX 64
#define BENCH_VALUE_MAX   (1u << 20)
#define BENCH_SECONDS_MAX 100000
#define BENCH_REPEAT_MAX  15u
#define OPTIONS_PATH_MAX  4096u

/** The kind of measurement. */
enum bench_mode {
    BENCH_ENGINES, /* libkv and other engines */
    BENCH_CLUSTER,
    BENCH_JOIN,   /* a node joins a cluster under load */
    BENCH_MOVING, /* the cost of scans, joins and leaves */
    BENCH_POLICY, /* the cost of more replicas */
    BENCH_GROWTH, /* engines while their data grows */
    BENCH_DISK,   /* engines with more data than page cache */
    BENCH_DATA    /* engines with real records, and with data that expires */
};

typedef struct options {
    enum bench_mode mode;
    uint64_t num;      /* number of records; clusters: for each size; engines: in the first group */
    uint64_t sync_num; /* number of records in fillsync, and of synced transfers */
    uint64_t reads;    /* number of reads in readrandom and readmissing; 0: num */
    size_t value_size; /* bytes; SIZE_MAX: a cluster is measured with every size */
    const char *db;    /* directory for the stores; NULL: the one for temporary files */
    size_t memory;     /* 0: the engines get a budget that depends on the group */
    uint64_t seed;
    bool fill;          /* --cluster: all records are written before they are measured */
    bool tsv;           /* print values instead of the table */
    const char *values; /* engines: file for the values, in addition to the table; NULL: none */
    uint64_t growth;    /* final number of records */
    /* Clusters and --disk: duration of each figure. Growth: time after which no step begins. */
    uint64_t seconds;
    const char *systems; /* list of systems; NULL: all that are available */
    const char *figures; /* clusters: list of figures; NULL: all */
    const char *loads;   /* clusters: list of kinds of load; NULL: all */
    uint64_t in_flight;  /* clusters: only figures with this many requests in flight; 0: all */
    const char *groups;  /* engines: list of groups; NULL: all */
    const char *rows;    /* engines: list of rows; NULL: all */
    const char *data;    /* --data: list of workloads; NULL: all */
    unsigned repeat;     /* number of rounds of each row */
    uint64_t write_rate; /* per second: of the background writer; join: of all requests */
} options;

/** Returns whether a list contains the name. A NULL list contains every name. */
bool options_names(const char *list, const char *name);

/** Returns false, with a message, if the command line is invalid. */
bool options_parse(options *o, int argc, char **argv);

#endif
