/*
 * The output for tab-separated values: standard output (--tsv), or a file (--values=FILE) that is
 * created or replaced only after everything was measured.
 */
#ifndef BENCH_ENGINE_TSV_H
#define BENCH_ENGINE_TSV_H

#include <stdio.h>

#include "common/options.h"

typedef struct engine_values {
    FILE *out; /* NULL: no values are written */
    const char *path;
    char written[OPTIONS_PATH_MAX + 8]; /* temporary name of the file */
} engine_values;

/** Returns false, with a message, if the file cannot be written. */
bool engine_values_open(engine_values *v, const options *o);
/** Keeps or discards the file. Returns false, with a message, if it cannot be kept. */
bool engine_values_close(engine_values *v, bool keep);

#endif
