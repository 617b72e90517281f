/*
 * Log lines; see the header for the contract.
 */
#include "system/base/log_line.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "system/base/check.h"

typedef struct line {
    char *out;
    size_t len;
} line;

/** Appends c. Returns false if the line already has `most` bytes. */
static bool put(line *l, char c, size_t most)
{
    if (l->len >= most)
        return false;
    l->out[l->len++] = c;
    return true;
}

/** Appends the whole text, or nothing if it does not fit. */
static bool put_text(line *l, const char *text)
{
    size_t len = strlen(text);

    if (len > KVI_LOG_LINE_MAX - l->len)
        return false;
    memcpy(l->out + l->len, text, len);
    l->len += len;
    return true;
}

static bool is_plain(const char *text)
{
    if (text[0] == '\0')
        return false;
    for (const char *p = text; *p; p++)
        if ((unsigned char)*p <= ' ' || *p == '"' || *p == '=' || *p == '\\' || *p == 0x7f)
            return false;
    return true;
}

/** Truncates the text if it does not fit. Space for the closing quote is reserved. */
static void put_quoted(line *l, const char *text)
{
    size_t most = KVI_LOG_LINE_MAX - 1;

    if (!put(l, '"', most))
        return;
    for (const char *p = text; *p; p++) {
        char c = *p;
        bool escape = c == '"' || c == '\\';

        if ((unsigned char)c < ' ' || c == 0x7f)
            c = '?';
        if (l->len + (escape ? 2 : 1) > most)
            break;
        if (escape)
            (void)put(l, '\\', most);
        (void)put(l, c, most);
    }
    (void)put(l, '"', KVI_LOG_LINE_MAX);
}

static void put_value(line *l, const kvi_log_field *f)
{
    char number[24];

    if (!f->text) {
        (void)snprintf(number, sizeof number, f->hex ? "%016" PRIx64 : "%" PRIu64, f->number);
        (void)put_text(l, number);
    } else if (!is_plain(f->text) || !put_text(l, f->text)) {
        put_quoted(l, f->text);
    }
}

/** Returns the space that a log field needs at least. A text field counts with an empty text, and a
 *  numeric field with the longest possible number. */
static size_t least_of(const kvi_log_field *f)
{
    return strlen(f->name) + (f->text ? sizeof " =\"\"" : sizeof " =18446744073709551615");
}

void kvi_log_format(char out[KVI_LOG_LINE_MAX + 1], const char *event, const kvi_log_field *fields)
{
    line l = {out, 0};
    bool fits = put_text(&l, event);

    KVI_ASSERT(fits);
    for (const kvi_log_field *f = fields; f->name; f++) {
        if (l.len + least_of(f) > KVI_LOG_LINE_MAX)
            break;
        (void)put_text(&l, " ");
        (void)put_text(&l, f->name);
        (void)put_text(&l, "=");
        put_value(&l, f);
    }
    out[l.len] = '\0';
}
