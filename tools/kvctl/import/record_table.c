/*
 * Finds the fields of records in CSV and TSV: reads the header, chooses the columns, and checks
 * that each row fits the header. See record_parts.h.
 */
#include "record_parts.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>

#define NONE      ROW_CELLS_MAX
#define LIST_SIZE 480u /* bytes for the names of columns in a message */

struct name_list {
    char text[LIST_SIZE];
};

static bool is_chosen(const struct record_reader *r, size_t column)
{
    for (int i = 0; i < FIELD_COUNT; i++)
        if (r->columns[i] == column)
            return true;
    for (size_t i = 0; i < r->part_count; i++)
        if (r->parts[i].column == column)
            return true;
    return false;
}

static bool has_name(const struct record_reader *r, size_t column)
{
    return row_cell(&r->header, column).len > 0;
}

/* Returns the column whose number an option gives, or NONE. option may be NULL. */
static size_t column_numbered(const char *option)
{
    unsigned long number = 0;

    if (option && option[strspn(option, "0123456789")] == '\0')
        number = strtoul(option, NULL, 10);
    return number > 0 && number <= ROW_CELLS_MAX ? (size_t)number - 1 : NONE;
}

/* r->row is the header. A name in it takes precedence over the same number. */
static bool is_number_of(const struct record_reader *r, const char *option, size_t column)
{
    return option && column == column_numbered(option) && row_find(&r->row, option) == NONE;
}

static bool is_given_by_number(const struct record_reader *r, size_t column)
{
    for (size_t i = 0; i < r->part_count; i++)
        if (is_number_of(r, r->parts[i].name, column))
            return true;
    return is_number_of(r, r->options.key, column) || is_number_of(r, r->options.value, column);
}

/* Lists the names of all columns, or of those that no field uses. */
static struct name_list list_columns(const struct record_reader *r, bool only_unused)
{
    struct name_list list = {""};
    size_t len = 0;

    for (size_t i = 0; i < r->header.used; i++) {
        struct excerpt name = record_excerpt(row_cell(&r->header, i));

        if (only_unused && (is_chosen(r, i) || !has_name(r, i)))
            continue;
        if (len + strlen(name.text) + 10 > sizeof list.text) {
            memcpy(list.text + len, ", ...", 6);
            break;
        }
        len += (size_t)snprintf(list.text + len, sizeof list.text - len, "%s\"%s\"",
                                len > 0 ? ", " : "", name.text);
    }
    return list;
}

/* Reads the next row that is not empty into r->row. */
static bool read_filled_row(struct record_reader *r)
{
    do {
        if (!row_read(&r->row, &r->input, &r->dialect))
            return false;
    } while (r->row.line > 0 && r->row.used == 0);
    return true;
}

/* --- The header ------------------------------------------------------------------------------- */

/* Consumes a first line such as "sep=;", by which a file tells Excel its separator. */
static bool read_separator_line(struct record_reader *r)
{
    const char *text;
    kv_slice start;

    if (!input_peek(&r->input, &start))
        return false;
    text = start.data;
    if (start.len < 6 || !record_is_name((kv_slice){text, 4}, "sep=") ||
        !memchr(",;\t|", text[4], 4) || (text[5] != '\r' && text[5] != '\n'))
        return true;
    if (!r->dialect.delimiter)
        r->dialect.delimiter = text[4];
    return input_skip_to(&r->input, 2);
}

static bool skip_title(struct record_reader *r)
{
    uint64_t first = r->input.line, line;
    struct key_names key = {r->options.key, r->part_count > 0 ? r->parts[0].name : NULL};

    if (!rows_find_header(&r->input, &r->dialect, key, &line))
        return false;
    if (line > first)
        reader_note(r, "the text above line %" PRIu64 " is skipped as a title", line);
    return input_skip_to(&r->input, line);
}

static bool looks_like_data(const struct record_reader *r, kv_slice cell)
{
    return record_is_number(cell) ||
           ((r->options.hex_key || r->options.hex_value) && cell.len > 0 && record_is_hex(cell));
}

/* Refuses a header that is probably the first row of data, which would be lost. */
static bool check_is_header(struct record_reader *r)
{
    for (size_t i = 0; r->options.header_line == 0 && i < r->row.used; i++)
        if (looks_like_data(r, row_cell(&r->row, i)))
            return input_fail(&r->input, r->row.line,
                              "\"%s\" looks like data, not like the name of a column; use "
                              "--no-header, or --header %" PRIu64 " if this line is the header",
                              record_excerpt(row_cell(&r->row, i)).text, r->row.line);
    return true;
}

/* Sets r->header from r->row. Without a header, a column is named by its number. So is a column
   without a name if an option gives that number, or if it is the first, in which many programs
   write the labels of the rows. So are the empty cells of a row that looks like a title, if the
   user has said that it is the header. */
static bool name_columns(struct record_reader *r)
{
    bool is_like_title = r->options.header_line > 0 && r->row.used == 1;
    struct row *h = &r->header;

    for (size_t i = 0; i < r->row.count; i++) {
        kv_slice name = r->options.no_header ? slice_of_string("") : row_cell(&r->row, i);
        char number[24];

        while (name.len > 0 && ((const char *)name.data)[name.len - 1] == ' ')
            name.len--;
        if (name.len == 0 &&
            (r->options.no_header || is_like_title || i == 0 || is_given_by_number(r, i)))
            name = (kv_slice){number, (size_t)snprintf(number, sizeof number, "%zu", i + 1)};
        if (!bytes_add(&h->text, name.data, name.len) ||
            !bytes_add(&h->ends, &h->text.len, sizeof h->text.len))
            return input_fail(&r->input, r->row.line, "out of memory");
        if (name.len > 0) {
            h->used = i + 1;
            r->named_columns++;
        }
    }
    h->count = r->row.count;
    h->line = r->row.line;
    return true;
}

static bool needs_unique_name(const struct record_reader *r, size_t column)
{
    if (r->columns[FIELD_VALUE] == NONE)
        return has_name(r, column);
    return is_chosen(r, column) && !is_given_by_number(r, column);
}

/* Refuses a name that is not text, and a repeated name that the import depends on. */
static bool check_names(struct record_reader *r)
{
    json_t *unique = json_object(); /* for each name so far, whether it must be unique */
    bool ok = unique || input_fail(&r->input, r->header.line, "out of memory");

    for (size_t i = 0; ok && i < r->header.used; i++) {
        kv_slice cell = row_cell(&r->header, i);
        char *name = calloc(cell.len + 1, 1);

        if (name && cell.len > 0)
            memcpy(name, cell.data, cell.len);
        if (name && json_is_true(json_object_get(unique, name)))
            ok = input_fail(&r->input, r->header.line,
                            "two columns are named \"%s\"; rename one, give --key and --value the "
                            "numbers of columns, or use --no-header if this line is data",
                            record_excerpt(cell).text);
        else if (!name || strlen(name) < cell.len ||
                 json_object_set_new(unique, name, json_boolean(needs_unique_name(r, i))))
            ok = input_fail(&r->input, r->header.line, "the name of column %zu is not text", i + 1);
        free(name);
    }
    json_decref(unique);
    return ok;
}

/* --- The columns ------------------------------------------------------------------------------ */

static bool find_column(struct record_reader *r, enum record_field field, const char *name,
                        size_t *out)
{
    size_t column = row_find(&r->header, name);

    if (!has_name(r, column))
        column = column_numbered(name);
    if (column >= r->header.used)
        return input_fail(&r->input, r->header.line,
                          "--%s names the column \"%s\", but the columns are %s",
                          record_field_names[field], record_excerpt(slice_of_string(name)).text,
                          list_columns(r, false).text);
    *out = column;
    return true;
}

/* Returns the first column that has a name and is not chosen, or 0. */
static size_t first_unused(const struct record_reader *r)
{
    for (size_t i = 0; i < r->header.used; i++)
        if (has_name(r, i) && !is_chosen(r, i))
            return i;
    return 0;
}

static bool choose_key(struct record_reader *r)
{
    size_t *key = &r->columns[FIELD_KEY];

    for (size_t i = 0; i < r->part_count; i++)
        if (!find_column(r, FIELD_KEY, r->parts[i].name, &r->parts[i].column))
            return false;
    if (r->options.key)
        return r->part_count > 0 || find_column(r, FIELD_KEY, r->options.key, key);
    *key = row_find(&r->header, "key");
    if (*key == NONE)
        *key = row_find(&r->header, "id");
    if (*key == NONE)
        *key = first_unused(r);
    return true;
}

/* Names the columns even if the user has chosen them. The user then notices a first row of data
   that was taken for the header. */
static void note_choice(struct record_reader *r)
{
    struct excerpt key =
        record_excerpt(r->part_count > 0 ? slice_of_string(r->options.key)
                                         : row_cell(&r->header, r->columns[FIELD_KEY]));
    const char *columns = r->part_count > 0 ? "columns" : "column";
    char header[64] = "";

    if (!r->options.no_header)
        snprintf(header, sizeof header, "line %" PRIu64 " is the header; ", r->header.line);
    if (r->columns[FIELD_VALUE] == NONE)
        reader_note(r, "%sthe key is %s \"%s\", the value is the row as JSON", header, columns,
                    key.text);
    else
        reader_note(r, "%sthe key is %s \"%s\", the value is column \"%s\"", header, columns,
                    key.text, record_excerpt(row_cell(&r->header, r->columns[FIELD_VALUE])).text);
}

static bool choose_columns(struct record_reader *r)
{
    size_t *key = &r->columns[FIELD_KEY], *value = &r->columns[FIELD_VALUE];
    size_t named_value = row_find(&r->header, "value");
    size_t key_columns = r->part_count > 0 ? r->part_count : 1;
    struct name_list unused;
    bool has_named_key;

    if ((r->options.value && !find_column(r, FIELD_VALUE, r->options.value, value)) ||
        !choose_key(r))
        return false;
    has_named_key = *key != NONE && *key == row_find(&r->header, "key");
    if (*value == NONE && !r->options.whole_row && r->named_columns == key_columns + 1)
        *value = first_unused(r);
    else if (*value == NONE && !r->options.whole_row && has_named_key)
        *value = named_value;
    r->is_export = has_named_key && *value != NONE && *value == named_value;
    for (int i = FIELD_EXPIRES; r->is_export && i < FIELD_COUNT; i++)
        r->columns[i] = row_find(&r->header, record_field_names[i]);
    if (!check_names(r))
        return false;
    if (!r->is_export)
        note_choice(r);
    unused = list_columns(r, true);
    if (*unused.text && *value != NONE && !r->options.value)
        reader_note(r, "these columns are not imported: %s; --row imports all", unused.text);
    return true;
}

/* An export pads no cell, and a spreadsheet saves it without the quotes that protect a space. So
   its spaces are data, unless the header in r->row shows that the columns were padded later. */
static bool has_exact_cells(const struct record_reader *r)
{
    return !r->row.trimmed &&
           (r->columns[FIELD_KEY_ENCODING] != NONE || r->columns[FIELD_VALUE_ENCODING] != NONE);
}

bool table_start(struct record_reader *r)
{
    const struct reader_options *o = &r->options;

    for (int i = 0; i < FIELD_COUNT; i++)
        r->columns[i] = NONE;
    r->dialect = (struct dialect){o->delimiter, o->no_quotes, o->keep_spaces && o->no_header,
                                  o->record_bytes};
    if (!read_separator_line(r) || !input_skip_to(&r->input, o->header_line))
        return false;
    if (!r->dialect.delimiter &&
        !rows_find_delimiter(&r->input, &r->dialect, o->format == RECORD_TSV ? '\t' : '\0'))
        return false;
    if ((!o->no_header && !o->header_line && !skip_title(r)) || !read_filled_row(r))
        return false;
    if (r->row.line == 0)
        return input_fail(&r->input, 0, "the input has no header and no rows");
    if (o->key && !o->no_header && row_find(&r->row, o->key) != NONE)
        r->part_count = 0;
    if ((!o->no_header && !check_is_header(r)) || !name_columns(r))
        return false;
    if (!choose_columns(r))
        return false;
    if (!o->no_header)
        r->row.used = 0; /* Otherwise table_next() begins with this row. */
    r->dialect.keep_spaces = o->keep_spaces || has_exact_cells(r);
    return true;
}

/* --- The rows --------------------------------------------------------------------------------- */

static bool add_member(struct bytes *out, kv_slice name, kv_slice cell)
{
    return bytes_add(out, out->len == 0 ? "{" : ",", 1) &&
           bytes_add_quoted(out, name, RECORD_VALUE_MAX) && bytes_add(out, ":", 1) &&
           bytes_add_quoted(out, cell, RECORD_VALUE_MAX);
}

/* Every cell becomes a string, because a number would lose its leading zeros or its last digits. */
static bool set_whole_row(struct record_reader *r)
{
    for (size_t i = 0; i < r->header.used; i++) {
        kv_slice name = row_cell(&r->header, i);

        if (name.len > 0 && !add_member(&r->fields[FIELD_VALUE], name, row_cell(&r->row, i)))
            return input_fail(&r->input, r->line,
                              "cell %zu is not UTF-8, or makes the row longer than a value may be",
                              i + 1);
    }
    return reader_set(r, FIELD_VALUE, slice_of_string("}"));
}

static bool set_fields(struct record_reader *r)
{
    for (size_t i = 0; i < r->part_count; i++) {
        size_t from = r->fields[FIELD_KEY].len;

        if (!reader_set(r, FIELD_KEY, row_cell(&r->row, r->parts[i].column)) ||
            !key_end_part(r, i, from))
            return false;
    }
    for (int i = 0; i < FIELD_COUNT; i++)
        if (!reader_set(r, (enum record_field)i, row_cell(&r->row, r->columns[i])))
            return false;
    return r->columns[FIELD_VALUE] != NONE || set_whole_row(r);
}

/* Text in a column without a name is left out only if an option or the header names the value. */
static bool check_unnamed(struct record_reader *r)
{
    if (r->named_columns == r->header.count)
        return true;
    for (size_t i = 0; i < r->row.used && !r->noted_unused; i++) {
        if (has_name(r, i) || row_cell(&r->row, i).len == 0)
            continue;
        if (!r->is_export && !r->options.value)
            return input_fail(
                &r->input, r->header.line,
                "column %zu has no name, but has text in line %" PRIu64 "; name it, "
                "choose a column with --value, or give the line of the header with --header",
                i + 1, r->line);
        reader_note(
            r,
            "text in columns without a name is not imported, such as column %zu in line %" PRIu64,
            i + 1, r->line);
        r->noted_unused = true;
    }
    return true;
}

static bool begins_with_space(const struct bytes *field)
{
    return field->len > 0 && field->data[0] == ' ';
}

/* Reports the first spaces that may be padding or data. No exported cell begins with a space. */
static void note_spaces(struct record_reader *r)
{
    if (r->noted_spaces || r->options.keep_spaces)
        return;
    if (r->row.trimmed)
        reader_note(r,
                    "spaces around cells are dropped, first in line %" PRIu64
                    "; --keep-spaces keeps them",
                    r->line);
    else if (r->dialect.keep_spaces && (begins_with_space(&r->fields[FIELD_KEY]) ||
                                        begins_with_space(&r->fields[FIELD_VALUE])))
        reader_note(r, "spaces around the cells of an export are kept, as in line %" PRIu64,
                    r->line);
    else
        return;
    r->noted_spaces = true;
}

bool table_next(struct record_reader *r)
{
    const char *model = r->options.no_header ? "first row" : "header";

    if (r->row.used == 0 && !read_filled_row(r))
        return false;
    if (r->row.line == 0 && r->was_total)
        reader_note(r, "line %" PRIu64 " looks like a row of totals, but counts as a record",
                    r->line);
    r->line = r->row.line;
    if (r->line == 0)
        return true;
    if (r->row.used > r->header.used && r->row.count > r->header.count)
        return input_fail(&r->input, r->line,
                          "the row has %zu cells, but the %s in line %" PRIu64 " has %zu; put "
                          "quotes around a cell that has the separator, or give the line of the "
                          "header with --header",
                          r->row.count, model, r->header.line, r->header.count);
    if (r->row.count < r->header.used)
        return input_fail(
            &r->input, r->line,
            "the row \"%s\" ends after %zu of the %zu cells of the %s in line %" PRIu64
            "; complete or remove it",
            record_excerpt(row_cell(&r->row, 0)).text, r->row.count, r->header.used, model,
            r->header.line);
    if (!check_unnamed(r) || !set_fields(r))
        return false;
    if (r->columns[FIELD_EXPIRES] != NONE)
        r->expires_ms = RECORD_NEVER;
    note_spaces(r);
    r->was_total =
        r->columns[FIELD_KEY_ENCODING] == NONE && record_is_name(row_cell(&r->row, 0), "total");
    r->row.used = 0;
    return true;
}
