/* Writes records as CSV, TSV or JSON Lines: see record_writer.h. */
#include "record_writer.h"

#include <csv.h>
#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

static bool is_one_of(char c, const char *set)
{
    return c != '\0' && strchr(set, c);
}

static bool has_one_of(kv_slice text, const char *set)
{
    for (; *set; set++)
        if (text.len > 0 && memchr(text.data, *set, text.len))
            return true;
    return false;
}

/* --- CSV and TSV ------------------------------------------------------------------------------ */

/* A spreadsheet that expects another separator ignores the quotes of a cell. It then starts a new
   cell at each of its separators and line ends. Returns whether such a cell could be a formula. */
static bool hides_formula(kv_slice text, char delimiter)
{
    const char *in = text.data;
    bool at_start = false;

    for (size_t i = 0; i < text.len; i++) {
        if (at_start && is_one_of(in[i], "=+-@"))
            return true;
        if (is_one_of(in[i], ",;\t\n") && (in[i] != delimiter || delimiter != ','))
            at_start = true;
        else if (!is_one_of(in[i], " \""))
            at_start = false;
    }
    return false;
}

/* Returns whether a spreadsheet may convert the text, which is not empty. */
static bool may_be_converted(kv_slice text)
{
    static const char months[] = "janfebmaraprmayjunjulaugsepoctnovdec";
    bool has_digit = has_one_of(text, "0123456789");
    uint32_t c = 0;

    (void)record_char(text.data, text.len, &c);
    if (c >= 0x80) /* Other scripts have their own signs, digits and months. */
        return has_digit || c < 0xc0 || (c >= 0x600 && c < 0x1100) ||
               (c >= 0x2000 && c <= 0x3000) || (c >= 0xfe00 && c <= 0xffff);
    if ((c | 0x20) < 'a' || (c | 0x20) > 'z')
        return !is_one_of((char)c, "{[/_<");
    for (const char *month = months; has_digit && text.len > 3 && *month; month += 3)
        if (record_is_name((kv_slice){text.data, 3}, (char[]){month[0], month[1], month[2], 0}))
            return true;
    return record_is_name(text, "true") || record_is_name(text, "false");
}

/* Writes a key or a value and the delimiter. Returns its encoding, or NULL without memory. */
static const char *write_cell(struct record_writer *w, kv_slice data)
{
    const char special[] = {w->delimiter, '"', '\n', ',', ';', '\t', '\0'};
    const char *encoding = "";

    if (!record_is_text(data) || hides_formula(data, w->delimiter))
        encoding = ENCODING_BASE64;
    else if (data.len > 0 && may_be_converted(data))
        encoding = ENCODING_APOSTROPHE;
    if (*encoding) {
        w->cell.len = 0;
        if (!bytes_add(&w->cell, "'", 1) ||
            !(strcmp(encoding, ENCODING_BASE64) == 0 ? bytes_add_base64(&w->cell, data)
                                                     : bytes_add(&w->cell, data.data, data.len)))
            return NULL;
        data = bytes_slice(&w->cell);
    }
    if (data.len > 0) {
        if (has_one_of(data, special) || ((const char *)data.data)[data.len - 1] == ' ')
            (void)csv_fwrite(w->out, data.data, data.len);
        else
            (void)fwrite(data.data, 1, data.len, w->out);
    }
    fputc(w->delimiter, w->out);
    return encoding;
}

static bool write_row(struct record_writer *w, const struct record *record)
{
    const char *key_encoding = write_cell(w, record->key);
    const char *value_encoding = key_encoding ? write_cell(w, record->value) : NULL;
    char expires[RECORD_TIME_SIZE] = "";

    if (!value_encoding)
        return false;
    if (record->expires_ms > 0)
        record_format_time(record->expires_ms, expires);
    fprintf(w->out, "%s%c%s%c%s\n", expires, w->delimiter, key_encoding, w->delimiter,
            value_encoding);
    return true;
}

/* --- JSON Lines ------------------------------------------------------------------------------- */

static bool set_data(struct record_writer *w, json_t *object, enum record_field field,
                     kv_slice data)
{
    const char *name = record_field_names[field];

    if (!record_is_text(data)) {
        name = field == FIELD_KEY ? MEMBER_KEY_BASE64 : MEMBER_VALUE_BASE64;
        w->cell.len = 0;
        if (!bytes_add_base64(&w->cell, data))
            return false;
        data = bytes_slice(&w->cell);
    }
    return json_object_set_new(object, name, json_stringn(data.len ? data.data : "", data.len)) ==
           0;
}

static bool write_object(struct record_writer *w, const struct record *record)
{
    int64_t ms = record->expires_ms;
    json_t *object = json_object();
    bool ok =
        object && set_data(w, object, FIELD_KEY, record->key) &&
        set_data(w, object, FIELD_VALUE, record->value) &&
        !json_object_set_new(object, MEMBER_EXPIRES, ms > 0 ? json_integer(ms) : json_null()) &&
        json_dumpf(object, w->out, JSON_COMPACT) == 0 && fputc('\n', w->out) != EOF;

    json_decref(object);
    return ok;
}

/* --- Both ------------------------------------------------------------------------------------- */

bool record_writer_start(struct record_writer *w)
{
    if (!w->delimiter)
        w->delimiter = w->format == RECORD_TSV ? '\t' : ',';
    if (w->bom)
        fputs("\xef\xbb\xbf", w->out);
    for (int i = 0; w->format != RECORD_JSONL && i < FIELD_COUNT; i++)
        fprintf(w->out, "%s%c", record_field_names[i], i + 1 < FIELD_COUNT ? w->delimiter : '\n');
    return !ferror(w->out);
}

bool record_write(struct record_writer *w, const struct record *record)
{
    bool ok = w->format == RECORD_JSONL ? write_object(w, record) : write_row(w, record);

    if (ferror(w->out))
        return false;
    if (!ok)
        errno = ENOMEM;
    return ok;
}

void record_writer_deinit(struct record_writer *w)
{
    free(w->cell.data);
    w->cell = (struct bytes){0};
}
