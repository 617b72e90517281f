/*
 * Prints the figures of --cluster to standard output, as tables or as tab-separated values.
 */
#ifndef BENCH_CLUSTER_REPORT_H
#define BENCH_CLUSTER_REPORT_H

#include "cluster/load.h"
#include "common/options.h"

/** The records that the requests of a load have in common. */
enum cluster_shared {
    CLUSTER_DISTINCT,
    CLUSTER_ONE_KEY,
    CLUSTER_COUNTER,
    CLUSTER_ADDITIONS,
    CLUSTER_TRANSACTIONS
};

/** One figure: the same load for each of the systems. */
typedef struct cluster_cell {
    bool put;
    bool disk;
    enum cluster_shared shared;
    unsigned in_flight;
    size_t value_size;
    const char *title; /* NULL: it follows from the other fields */
} cluster_cell;

/** The result of one system. */
typedef struct cluster_row {
    const char *name;
    const load_outcome *out;
    double cpu_us;   /* per request, for all processes including the client */
    double syscalls; /* per request; below 0: not counted */
    /* The row of libkv, which is compared with the best peer and the bare exchange. */
    bool judged;
    bool peer;         /* another system, for this comparison */
    bool linearizable; /* compared only with peers that are linearizable, too */
    bool bare;
    bool at_follower; /* compared only with peers for which this is the same */
} cluster_row;

/** The cost of running a system, and the effect of losing a node. */
typedef struct cluster_cost {
    const char *name;
    bool disk;
    bool lost; /* a node was killed; the fields about the outage are set */
    bool silent;
    uint64_t gap_ns, failed;
    char error[LOAD_ERROR_MAX]; /* of the first failed request */
    uint64_t serve_ns;
    uint64_t resident; /* bytes of one idle node */
    double idle_ms;    /* processor time of one idle node in ms per second */
} cluster_cost;

/** Returns a row that is compared with no other. */
cluster_row cluster_row_of(const char *name, const load_outcome *out);

void cluster_report_begin(const options *o, const char *dir, bool counts_syscalls);
void cluster_report_system(const options *o, const char *name, const char *note);
void cluster_report_cell(const options *o, const cluster_cell *cell, const cluster_row *rows,
                         size_t count);
void cluster_report_cost(const options *o, const cluster_cost *list, size_t count);

#endif
