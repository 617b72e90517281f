/*
 * Writes records as CSV, TSV or JSON Lines.
 *
 *   1. record_reader.h reads the same keys, values and expiry times back, without any option.
 *   2. The output is UTF-8 that record_is_text() accepts, apart from a requested byte order mark.
 *   3. No cell of CSV or TSV begins like a formula, a number, a date or a truth value. No cell
 *      begins like a formula even if a spreadsheet splits the rows at another separator.
 */
#ifndef KVCTL_RECORD_WRITER_H
#define KVCTL_RECORD_WRITER_H

#include "record.h"

#include <stdio.h>

struct record_writer {
    FILE *out; /* the caller's, which also flushes it */
    enum record_format format;
    char delimiter; /* CSV, TSV: one of , ; | and tab; 0: that of the format */
    bool bom;       /* begin with a byte order mark */
    struct bytes cell, line;
};

/* The caller sets the first four fields, and zeroes the rest. Both functions return false and set
   errno if the stream has failed or memory is exhausted. */
bool record_writer_start(struct record_writer *w);
bool record_write(struct record_writer *w, const struct record *record);

void record_writer_deinit(struct record_writer *w);

#endif
