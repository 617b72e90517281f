/*
 * Reads records from CSV, TSV or JSON Lines, as people and spreadsheets save them.
 *
 *   1. Memory is proportional to the limit for one record, not to the length of the stream.
 *   2. Text that is not read as a record or a header is empty, or a note reports it, or the reader
 *      fails with its line and the cause.
 *   3. Notes and problems are safe for a terminal.
 */
#ifndef KVCTL_RECORD_READER_H
#define KVCTL_RECORD_READER_H

#include "record.h"

#include <stdio.h>

/* The writer at most doubles a key and a value, so this is enough for every export. */
#define RECORD_BYTES_DEFAULT (2 * RECORD_VALUE_MAX + ((size_t)1 << 20))

/* Zero is the default of each field. The strings must outlive the reader. */
struct reader_options {
    enum record_format format; /* RECORD_ANY: by the first character */
    const char *encoding;      /* a name for iconv; NULL: UTF-8, UTF-16 */
    const char *key, *value;   /* names of columns or members, or numbers of columns */
    const char *key_separator; /* joins the parts if key is a list with commas; NULL: ":" */
    bool whole_row;            /* the value is the row as a JSON object */
    bool hex_key, hex_value;   /* the field is hexadecimal in all records */
    size_t record_bytes;       /* limit for the text of a record, as UTF-8 */
    /* CSV and TSV only. */
    char delimiter;
    bool no_quotes, no_header, keep_spaces;
    uint64_t header_line;
    /* Receives each decision that the user should know of, as one line. May be NULL. */
    void (*note)(void *user, const char *message);
    void *user;
};

enum reader_step { READER_RECORD, READER_END, READER_FAILED };

struct record_reader;

/* Returns NULL if memory is exhausted. The caller closes in after reader_free(). */
struct record_reader *reader_new(FILE *in, const struct reader_options *options);

/* Sets *record, whose bytes are valid until the next call. Its key has 1 to RECORD_KEY_MAX bytes.
   Must not be called again after READER_END or READER_FAILED. */
enum reader_step reader_next(struct record_reader *r, struct record *record);

/* Returns the reason for READER_FAILED. */
const char *reader_problem(const struct record_reader *r);

void reader_free(struct record_reader *r);

#endif
