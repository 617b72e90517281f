/*
 * Splits CSV and TSV into rows and cells with libcsv, and finds the delimiter and the header of a
 * file from a sample: the text in the input's buffer.
 *
 * Spaces around a cell are dropped unless they are in quotes or the dialect keeps them. A quote
 * inside a cell that does not begin with one is text. Every other departure from RFC 4180 is
 * refused, because a lenient parser would join rows without a word.
 */
#ifndef KVCTL_RECORD_ROWS_H
#define KVCTL_RECORD_ROWS_H

#include "record_input.h"

#define ROW_CELLS_MAX 16384u /* as many as a spreadsheet has */

struct row {
    struct bytes text; /* of all cells */
    struct bytes ends; /* a size_t for each cell: its end in text */
    size_t count;      /* cells */
    size_t used;       /* cells up to the last one that is not empty */
    uint64_t line;     /* at which the row begins; 0: the input has ended */
    bool trimmed;      /* spaces around a cell were dropped */
    bool complete, failed;
};

struct dialect {
    char delimiter;
    bool no_quotes;   /* quotes are text everywhere */
    bool keep_spaces; /* spaces are text everywhere */
    size_t row_bytes; /* limit for the text of a row */
};

/* Replaces row, which is all zero at first, by the next row. That may be an empty one. */
bool row_read(struct row *row, struct record_input *input, const struct dialect *dialect);

void row_deinit(struct row *row);

/* Returns a cell, counted from 0. Cells past the end of the row are empty. */
kv_slice row_cell(const struct row *row, size_t index);

/* Returns the first cell that is name, preferably in the same case, or ROW_CELLS_MAX. */
size_t row_find(const struct row *row, const char *name);

/* Sets dialect->delimiter to the separator that splits the most lines of the sample. preferred,
   unless it is 0, is taken if no other separator splits more. Consumes nothing. */
bool rows_find_delimiter(struct record_input *input, struct dialect *dialect, char preferred);

/* The names that the user may have given for a column of the key. */
struct key_names {
    const char *whole; /* the argument of --key, or NULL */
    const char *first; /* its text before the first comma; NULL: it has none */
};

/* Sets *line to the line of the header: the first row that is not part of a title. Fails if a row
   of the title may as well be the header or data. Consumes nothing. */
bool rows_find_header(struct record_input *input, const struct dialect *dialect,
                      struct key_names key, uint64_t *line);

#endif
