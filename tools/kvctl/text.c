/*
 * Any bytes as text that is safe on a terminal, and as JSON.
 *
 * 1. Escaped text has no character that moves the cursor, commands a terminal, or changes the
 *    direction of the text around it.
 * 2. Neither form loses a byte.
 */
#include "import/record.h"
#include "kvctl.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

bool kvctl_is_utf8(const void *data, size_t len)
{
    const char *bytes = data;

    for (size_t at = 0, step; at < len; at += step) {
        uint32_t c = 0;

        step = record_decode(bytes + at, len - at, &c);
        if (c == 0)
            return false;
    }
    return true;
}

/* The bytes that have an escape of one letter, and these letters. */
static const char NAMED[] = "\\\t\n\r", LETTERS[] = "\\tnr";

static void print(FILE *out, const unsigned char *bytes, size_t len, bool escapes_backslash)
{
    size_t printed = 0;

    for (size_t at = 0; at < len;) {
        uint32_t c = 0;
        size_t step;
        const char *named;

        at += record_span_ascii((const char *)bytes + at, len - at, '\\', 0);
        if (at == len)
            break;
        step = record_char((const char *)bytes + at, len - at, &c);
        if (c >= ' ' && !(c == '\\' && escapes_backslash)) {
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

static json_t *json_base64(kv_slice data)
{
    struct bytes text = {0};
    json_t *string;

    if (!bytes_add_base64(&text, data))
        _exit(kvctl_fail(KVCTL_FAILED, "out of memory"));
    string = json_stringn_nocheck(text.data, text.len);
    free(text.data);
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
    json_object_set_new(object, other, json_base64((kv_slice){data, len}));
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

bool kvctl_prints_to_terminal(void)
{
    static _Atomic int is_terminal = -1;

    if (is_terminal < 0)
        is_terminal = isatty(STDOUT_FILENO);
    return is_terminal != 0;
}

void kvctl_print_json(json_t *value)
{
    kvctl_write_json(stdout, value, kvctl_prints_to_terminal());
    putchar('\n');
    json_decref(value);
}
