/*
 * Any bytes as text that is safe on a terminal, and as JSON.
 *
 * 1. Escaped text has no character that moves the cursor, commands a terminal, or changes the
 *    direction of the text around it.
 * 2. Neither form loses a byte.
 */
#include "kvctl.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/** Decodes the UTF-8 character at p. Returns its length, or 0 if it is invalid. left > 0. */
static size_t decode(const unsigned char *p, size_t left, uint32_t *out)
{
    static const uint32_t LEAST[] = {0, 0, 0x80, 0x800, 0x10000};
    size_t len = *p < 0x80 ? 1 : *p < 0xc0 ? 0 : *p < 0xe0 ? 2 : *p < 0xf0 ? 3 : *p < 0xf8 ? 4 : 0;
    uint32_t c = len == 1 ? *p : *p & (0x7fu >> len);

    if (len == 0 || len > left)
        return 0;
    for (size_t i = 1; i < len; i++) {
        if ((p[i] & 0xc0) != 0x80)
            return 0;
        c = c << 6 | (p[i] & 0x3fu);
    }
    if (c < LEAST[len] || c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff))
        return 0;
    *out = c;
    return len;
}

bool kvctl_is_utf8(const void *data, size_t len)
{
    const unsigned char *bytes = data;

    for (size_t at = 0, step; at < len; at += step) {
        uint32_t c = 0;

        step = decode(bytes + at, len - at, &c);
        if (c == 0)
            return false;
    }
    return true;
}

static bool is_printable(uint32_t c)
{
    bool controls = c < 0x20 || (c >= 0x7f && c < 0xa0);
    bool separates_or_directs = c == 0x61c || c == 0x200e || c == 0x200f ||
                                (c >= 0x2028 && c <= 0x202e) || (c >= 0x2066 && c <= 0x2069);

    return !controls && !separates_or_directs && c != 0xfeff;
}

/* The bytes that have an escape of one letter, and these letters. */
static const char NAMED[] = "\\\t\n\r", LETTERS[] = "\\tnr";

static void print(FILE *out, const unsigned char *bytes, size_t len, bool escapes_backslash)
{
    size_t printed = 0;

    for (size_t at = 0; at < len;) {
        uint32_t c = 0;
        size_t step = decode(bytes + at, len - at, &c);
        const char *named;

        if (is_printable(c) && !(c == '\\' && escapes_backslash)) {
            at += step;
            continue;
        }
        fwrite(bytes + printed, 1, at - printed, out);
        named = memchr(NAMED, bytes[at], sizeof NAMED - 1);
        if (named)
            fprintf(out, "\\%c", LETTERS[named - NAMED]);
        else
            fprintf(out, "\\x%02x", bytes[at]);
        printed = ++at;
    }
    if (printed < len)
        fwrite(bytes + printed, 1, len - printed, out);
}

void kvctl_print_escaped(FILE *out, const void *data, size_t len)
{
    print(out, data, len, true);
}

void kvctl_print_text(FILE *out, const char *text)
{
    print(out, (const unsigned char *)text, strlen(text), false);
}

bool kvctl_unescape(char *text, size_t *len)
{
    char *out = text;

    for (const char *p = text; *p;) {
        const char *letter = *p == '\\' ? memchr(LETTERS, p[1], sizeof LETTERS - 1) : NULL;

        if (*p != '\\') {
            *out++ = *p++;
        } else if (letter) {
            *out++ = NAMED[letter - LETTERS];
            p += 2;
        } else if (p[1] == 'x' && isxdigit((unsigned char)p[2]) && isxdigit((unsigned char)p[3])) {
            char digits[] = {p[2], p[3], '\0'};

            *out++ = (char)strtoul(digits, NULL, 16);
            p += 4;
        } else {
            return false;
        }
    }
    *len = (size_t)(out - text);
    return true;
}

static json_t *json_base64(const unsigned char *bytes, size_t len)
{
    static const char DIGITS[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    char *text = kvctl_resize(NULL, (len + 2) / 3 * 4);
    size_t used = 0;
    json_t *string;

    for (size_t at = 0; at < len; at += 3) {
        uint32_t group = 0;

        for (size_t i = 0; i < 3; i++)
            group = group << 8 | (at + i < len ? bytes[at + i] : 0u);
        for (size_t i = 0; i < 4; i++)
            text[used++] = at + i <= len ? DIGITS[group >> (18 - 6 * i) & 63] : '=';
    }
    string = json_stringn_nocheck(text, used);
    free(text);
    return string;
}

void kvctl_json_set_bytes(json_t *object, const char *name, const void *data, size_t len)
{
    char other[64];

    if (kvctl_is_utf8(data, len)) {
        json_object_set_new(object, name, json_stringn_nocheck(len ? data : "", len));
        return;
    }
    snprintf(other, sizeof other, "%s_base64", name);
    json_object_set_new(object, other, json_base64(data, len));
}

void kvctl_write_json(FILE *out, const json_t *value, bool only_ascii)
{
    char *text =
        json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY | (only_ascii ? JSON_ENSURE_ASCII : 0));
    const char *rest = text;

    /* JSON allows DEL and U+0080 to U+009F in strings, but some terminals obey them. */
    while (rest && *rest) {
        size_t len = strcspn(rest, "\x7f\xc2");
        unsigned char c;

        fwrite(rest, 1, len, out);
        rest += len;
        if (!*rest)
            break;
        rest += *rest == '\x7f' ? 1 : 2;
        c = (unsigned char)rest[-1]; /* in both forms, the last byte is the code point */
        if (c < 0xa0)
            fprintf(out, "\\u%04X", c);
        else
            fwrite(rest - 2, 1, 2, out);
    }
    free(text);
}

void kvctl_print_json(json_t *value)
{
    static _Atomic int is_terminal = -1;

    if (is_terminal < 0)
        is_terminal = isatty(STDOUT_FILENO);
    kvctl_write_json(stdout, value, is_terminal != 0);
    putchar('\n');
    json_decref(value);
}
