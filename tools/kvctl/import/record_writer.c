/* Writes records as CSV, TSV or JSON Lines: see record_writer.h. */
#include "record_writer.h"

#include "record_syntax.h"

#include <csv.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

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

static bool add_text(struct record_writer *w, const char *text)
{
    return bytes_add(&w->line, text, strlen(text));
}

/* --- CSV and TSV ------------------------------------------------------------------------------ */

/* A spreadsheet that expects another separator ignores the quotes of a cell. It then starts a new
   cell at each of its separators and line ends. Returns whether such a cell could be a formula. */
static bool hides_formula(kv_slice text, char delimiter)
{
    const char *in = text.len > 0 ? text.data : "", *end = in + text.len;

    for (const char *c = delimiter == ',' ? ";\t\n" : ",;\t\n"; *c; c++)
        for (const char *at = in; (at = memchr(at, *c, (size_t)(end - at)));) {
            do
                at++;
            while (at < end && (*at == ' ' || *at == '"'));
            if (at < end && is_one_of(*at, "=+-@"))
                return true;
        }
    return false;
}

/* Returns whether a spreadsheet may convert the text, which is not empty. */
static bool may_be_converted(kv_slice text)
{
    static const char months[] = "janfebmaraprmayjunjulaugsepoctnovdec";
    static const char digits[] = "0123456789";
    uint32_t c = 0;

    (void)record_char(text.data, text.len, &c);
    if (c >= 0x80) /* Other scripts have their own signs, digits and months. */
        return has_one_of(text, digits) || c < 0xc0 || (c >= 0x600 && c < 0x1100) ||
               (c >= 0x2000 && c <= 0x3000) || (c >= 0xfe00 && c <= 0xffff);
    if ((c | 0x20) < 'a' || (c | 0x20) > 'z')
        return !is_one_of((char)c, "{[/_<");
    for (const char *month = months; text.len > 3 && *month; month += 3)
        if ((char)(c | 0x20) == *month && strncasecmp(text.data, month, 3) == 0)
            return has_one_of(text, digits);
    return record_is_name(text, "true") || record_is_name(text, "false");
}

static bool add_in_quotes(struct bytes *line, kv_slice text)
{
    size_t most = 2 * text.len + 2;

    if (!bytes_reserve(line, most))
        return false;
    line->len += csv_write(line->data + line->len, most, text.data, text.len);
    return true;
}

/* Adds a key or a value and the delimiter. Returns its encoding, or NULL without memory. */
static const char *add_cell(struct record_writer *w, kv_slice data)
{
    const char special[] = {w->delimiter, '"', '\n', ',', ';', '\t', '\0'};
    const char *encoding = "";
    bool ok;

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
    if (has_one_of(data, special) ||
        (data.len > 0 && ((const char *)data.data)[data.len - 1] == ' '))
        ok = add_in_quotes(&w->line, data);
    else
        ok = bytes_add(&w->line, data.data, data.len);
    return ok && bytes_add(&w->line, &w->delimiter, 1) ? encoding : NULL;
}

static bool add_row(struct record_writer *w, const struct record *record)
{
    const char *key_encoding = add_cell(w, record->key);
    const char *value_encoding = key_encoding ? add_cell(w, record->value) : NULL;
    char expires[RECORD_TIME_SIZE] = "";

    if (!value_encoding)
        return false;
    if (record->expires_ms > 0)
        record_format_time(record->expires_ms, expires);
    return add_text(w, expires) && bytes_add(&w->line, &w->delimiter, 1) &&
           add_text(w, key_encoding) && bytes_add(&w->line, &w->delimiter, 1) &&
           add_text(w, value_encoding) && add_text(w, "\n");
}

/* --- JSON Lines ------------------------------------------------------------------------------- */

static bool add_member(struct record_writer *w, enum record_field field, kv_slice data)
{
    const char *name = record_field_names[field];

    if (!record_is_text(data)) {
        name = field == FIELD_KEY ? MEMBER_KEY_BASE64 : MEMBER_VALUE_BASE64;
        w->cell.len = 0;
        if (!bytes_add_base64(&w->cell, data))
            return false;
        data = bytes_slice(&w->cell);
    }
    return add_text(w, "\"") && add_text(w, name) && add_text(w, "\":") &&
           bytes_add_quoted(&w->line, data, SIZE_MAX) && add_text(w, ",");
}

static bool add_object(struct record_writer *w, const struct record *record)
{
    char expires[RECORD_TIME_SIZE] = "null";

    if (record->expires_ms > 0)
        snprintf(expires, sizeof expires, "%" PRId64, record->expires_ms);
    return add_text(w, "{") && add_member(w, FIELD_KEY, record->key) &&
           add_member(w, FIELD_VALUE, record->value) && add_text(w, "\"" MEMBER_EXPIRES "\":") &&
           add_text(w, expires) && add_text(w, "}\n");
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
    w->line.len = 0;
    if (!(w->format == RECORD_JSONL ? add_object(w, record) : add_row(w, record))) {
        errno = ENOMEM;
        return false;
    }
    (void)fwrite(w->line.data, 1, w->line.len, w->out);
    return !ferror(w->out);
}

void record_writer_deinit(struct record_writer *w)
{
    free(w->cell.data);
    free(w->line.data);
    w->cell = w->line = (struct bytes){0};
}
