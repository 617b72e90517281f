/*
 * Prints the results of the engines as tables on standard output, and writes them as tab-separated
 * values (tsv.h).
 */
#ifndef BENCH_ENGINE_REPORT_H
#define BENCH_ENGINE_REPORT_H

#include "engines/schedule.h"
#include "engines/tsv.h"

#define ENGINE_SCORES_MAX 128u
#define ENGINE_NAME_MAX   48u

/** The results of one engine for one row of a table. */
typedef struct engine_line {
    const engine_ops *engine;     /* the engine that was measured */
    const engine_outcome *rounds; /* one for each of the --repeat rounds */
    const engine_outcome *out;    /* the round with the median rate */
} engine_line;

/** The results printed so far. */
typedef struct engine_report {
    const options *options;
    engine_values values;
    size_t count;
    struct engine_ratio {
        char row[ENGINE_NAME_MAX];
        double ratio; /* rate of libkv relative to that of the best other engine */
        /* The same, relative to the best other engine that keeps to the memory budget; 0: there is
         * none. */
        double within;
        const char *best; /* name of the best other engine */
    } ratios[ENGINE_SCORES_MAX];
} engine_report;

/** Prints the names of the engines, each with a note. */
void engine_report_engines(const engine_schedule *t);
/** Prints why writes had to wait, if any had. */
void engine_report_stalls(const engine_stalls *s);

/** Starts the report: opens the output for the values and prints the names of the engines. Returns
 *  false, with a message, if the values cannot be written. */
bool engine_report_begin(engine_report *r, const engine_schedule *t);
void engine_report_group(const engine_report *r, const char *name, const char *what,
                         const engine_store *s, const engine_amount *e);
/** Prints the row and stores its ratio. */
void engine_report_row(engine_report *r, const char *group, engine_row row,
                       const engine_line *lines, size_t count);
/** Ends the report. whole: all rows were measured. Otherwise no summary is printed, and a file of
 *  values is discarded. Returns false, with a message, if the values could not be written. */
bool engine_report_end(engine_report *r, bool whole);

#endif
