/*
 * The inside of a reader. record_table.c and record_json.c find the text of each field of the next
 * record. record_reader.c decodes and checks these fields, in the same way for all formats.
 */
#ifndef KVCTL_RECORD_PARTS_H
#define KVCTL_RECORD_PARTS_H

#include "record_reader.h"
#include "record_rows.h"
#include "record_syntax.h"

#include <string.h>

struct key_part {
    const char *name; /* points into record_reader.part_names */
    size_t column;    /* CSV and TSV */
};

struct record_reader {
    struct reader_options options;
    FILE *in;
    bool started;
    bool is_export; /* the key and the value are the columns or members of these names */
    bool noted_unused, noted_spaces, noted_half, noted_empty_part;

    /* A composite key. part_count is 0 if the key is one column or member. */
    struct key_part *parts;
    size_t part_count;
    char *part_names;

    /* The next record. An absent field is empty. */
    uint64_t line; /* 0: the input has ended */
    struct bytes fields[FIELD_COUNT];
    int64_t expires_ms; /* applies if the text of the field is empty */

    /* CSV and TSV. */
    struct dialect dialect;
    struct row header, row;      /* without a header, the names are the numbers of the columns */
    size_t columns[FIELD_COUNT]; /* ROW_CELLS_MAX: none; for the value: the whole row */
    size_t named_columns;
    bool was_total; /* the previous row began with "Total" */

    /* JSON Lines. */
    struct bytes text; /* of the line */
    struct object object;
    struct bytes key_name; /* its data is NULL until the first record has been read */

    struct record_input input;
};

/* All three return false after input_fail(). */
bool table_start(struct record_reader *r);
bool table_next(struct record_reader *r);
bool jsonl_next(struct record_reader *r);

/* Sets r->parts if options.key has commas. The format's reader resets r->part_count if a column or
   member has that whole name. */
bool key_split_names(struct record_reader *r);

/* Decodes and checks the part that begins at an offset of the key, and appends the separator. */
bool key_end_part(struct record_reader *r, size_t index, size_t from);

/* Appends text to a field. */
bool reader_set(struct record_reader *r, enum record_field field, kv_slice text);

/* Decodes the hexadecimal text at the end of a field, from an offset. */
bool reader_decode_hex(struct record_reader *r, enum record_field field, size_t from);

/* The caller passes the user's text through record_excerpt(). */
void reader_note(struct record_reader *r, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static inline kv_slice slice_of_string(const char *text)
{
    return (kv_slice){text, strlen(text)};
}

#endif
