/* The text forms of the fields of a record: see record.h. */
#include "record.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXCERPT_BYTES 48u /* of the user's text; each takes up to 4 in the excerpt */
#define DAY_MS        INT64_C(86400000)

const char *const record_field_names[FIELD_COUNT] = {"key", "value", "expires", "key_encoding",
                                                     "value_encoding"};

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* --- Bytes ------------------------------------------------------------------------------------ */

bool bytes_reserve(struct bytes *b, size_t more)
{
    size_t capacity;
    char *data;

    if (b->data && more <= b->capacity - b->len)
        return true;
    if (more > SIZE_MAX / 2 - b->len)
        return false;
    capacity = b->len + more + b->len / 2 + 64;
    data = realloc(b->data, capacity);
    if (!data)
        return false;
    b->data = data;
    b->capacity = capacity;
    return true;
}

bool bytes_add_base64(struct bytes *b, kv_slice data)
{
    const uint8_t *in = data.data;

    if (!bytes_reserve(b, data.len / 3 * 4 + 4))
        return false;
    for (size_t at = 0; at < data.len; at += 3) {
        size_t count = data.len - at < 3 ? data.len - at : 3;
        uint32_t group = 0;

        for (size_t i = 0; i < count; i++)
            group |= (uint32_t)in[at + i] << (16 - 8 * i);
        for (size_t i = 0; i < 4; i++)
            b->data[b->len++] =
                (char)(i <= count ? base64_digits[group >> (18 - 6 * i) & 63] : '=');
    }
    return true;
}

bool bytes_decode_base64(struct bytes *b)
{
    size_t digits = b->len, len = 0;
    uint32_t group = 0, bits = 0;

    if (digits % 4 != 0)
        return false;
    while (digits > 0 && b->len - digits < 2 && b->data[digits - 1] == '=')
        digits--;
    for (size_t i = 0; i < digits; i++) {
        const char *digit = memchr(base64_digits, b->data[i], 64);

        if (!digit)
            return false;
        group = (group & 0xff) << 6 | (uint32_t)(digit - base64_digits);
        bits += 6;
        if (bits >= 8) {
            bits -= 8;
            b->data[len++] = (char)(group >> bits & 0xff);
        }
    }
    b->len = len;
    return true;
}

/* Returns -1 if c is not a hexadecimal digit. */
static int hex_digit(char c)
{
    int lower = c | 0x20;

    return c >= '0' && c <= '9' ? c - '0' : lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

bool record_is_hex(kv_slice text)
{
    const char *in = text.data;
    bool has_prefix = text.len >= 2 && (in[0] == '0' || in[0] == '\\') && (in[1] | 0x20) == 'x';

    for (size_t i = has_prefix ? 2 : 0; i < text.len; i++)
        if (hex_digit(in[i]) < 0)
            return false;
    return text.len % 2 == 0;
}

void bytes_decode_hex(struct bytes *b, size_t from)
{
    size_t len = from;

    for (size_t i = from; i < b->len; i += 2) {
        int low = hex_digit(b->data[i + 1]);

        if (low >= 0) /* otherwise the pair is the prefix */
            b->data[len++] = (char)(hex_digit(b->data[i]) * 16 + low);
    }
    b->len = len;
}

/* --- Text ------------------------------------------------------------------------------------- */

/* Control characters, line separators, changes of the writing direction, and the byte order mark,
   which a reader may drop. */
static bool is_hidden(uint32_t c)
{
    return (c < 0x20 && c != '\t' && c != '\n') || (c >= 0x7f && c <= 0x9f) || c == 0x61c ||
           c == 0x200e || c == 0x200f || (c >= 0x2028 && c <= 0x202e) ||
           (c >= 0x2066 && c <= 0x2069) || c == 0xfeff;
}

size_t record_decode(const char *text, size_t len, uint32_t *code)
{
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    const uint8_t *in = (const uint8_t *)text;
    size_t count = in[0] < 0x80 ? 1 : in[0] < 0xc0 ? 0 : in[0] < 0xe0 ? 2 : in[0] < 0xf0 ? 3 : 4;
    uint32_t c = count == 1 ? in[0] : in[0] & (0xffu >> count);

    if (count == 0 || count > len)
        return 0;
    for (size_t i = 1; i < count; i++) {
        if ((in[i] & 0xc0) != 0x80)
            return 0;
        c = c << 6 | (in[i] & 0x3fu);
    }
    if (c < least[count] || c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff))
        return 0;
    *code = c;
    return count;
}

size_t record_char(const char *text, size_t len, uint32_t *code)
{
    uint32_t c = 0;
    size_t count = record_decode(text, len, &c);

    if (count == 0 || is_hidden(c))
        return 0;
    *code = c;
    return count;
}

bool record_is_text(kv_slice data)
{
    const char *text = data.data;

    for (size_t at = 0, count; at < data.len; at += count) {
        uint32_t code;

        count = record_span_ascii(text + at, data.len - at, 0, 0);
        if (count == 0 && (count = record_char(text + at, data.len - at, &code)) == 0)
            return false;
    }
    return true;
}

kv_slice record_trimmed(kv_slice text)
{
    const char *at = text.data;
    size_t len = text.len;

    while (len > 0 && memchr(" \t\r\n", at[len - 1], 4))
        len--;
    for (; len > 0 && memchr(" \t\r\n", *at, 4); len--)
        at++;
    return (kv_slice){at, len};
}

static int folded(char c)
{
    return c == ' ' ? '_' : c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

bool record_is_name(kv_slice text, const char *name)
{
    if (text.len != strlen(name))
        return false;
    for (size_t i = 0; i < text.len; i++)
        if (folded(((const char *)text.data)[i]) != folded(name[i]))
            return false;
    return true;
}

bool record_is_number(kv_slice cell)
{
    const char *text = cell.data;
    bool has_digit = false;

    for (size_t i = 0; i < cell.len; i++) {
        if (text[i] >= '0' && text[i] <= '9')
            has_digit = true;
        else if (!memchr("+-.,:/ ", text[i], 7))
            return false;
    }
    return has_digit;
}

struct excerpt record_excerpt(kv_slice data)
{
    const char *in = data.data;
    struct excerpt e = {{0}};
    size_t at = 0, len = 0;

    while (at < data.len && at < EXCERPT_BYTES) {
        uint32_t code = 0;
        size_t count = record_char(in + at, data.len - at, &code);

        if (count == 0 || code < ' ') {
            len += (size_t)snprintf(e.text + len, 5, "\\x%02x", (unsigned)(uint8_t)in[at++]);
        } else {
            memcpy(e.text + len, in + at, count);
            len += count;
            at += count;
        }
    }
    if (at < data.len)
        memcpy(e.text + len, "...", 4);
    return e;
}

/* --- Times. A value may live for 1,000 years, which a time_t of 32 bits cannot express. ------- */

static int days_of_month(int64_t year, int month)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};

    return days[month - 1] + (month == 2 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
}

/* Returns the days from the start of 1970 to the start of a year. */
static int64_t days_before(int64_t year)
{
    int64_t past = year - 1;

    return past * 365 + past / 4 - past / 100 + past / 400 - 719162;
}

void record_format_time(int64_t ms, char out[RECORD_TIME_SIZE])
{
    int64_t day = ms / DAY_MS, year = 1970 + day / 365;
    int rest = (int)(ms % DAY_MS), month = 1;

    while (days_before(year) > day)
        year--;
    for (day -= days_before(year); day >= days_of_month(year, month); month++)
        day -= days_of_month(year, month);
    snprintf(out, RECORD_TIME_SIZE, "%04d-%02d-%02dT%02d:%02d:%02d.%03dZ", (int)year, month,
             (int)day + 1, rest / 3600000, rest / 60000 % 60, rest / 1000 % 60, rest % 1000);
}

/* Reads a number of exactly `digits` digits and at most max. Then reads one of the characters in
   after, unless that is empty. */
static bool take(const char **at, int digits, int max, const char *after, int *number)
{
    for (*number = 0; digits > 0; digits--, ++*at) {
        if (**at < '0' || **at > '9')
            return false;
        *number = *number * 10 + (**at - '0');
    }
    return *number <= max && (!*after || (**at && strchr(after, *(*at)++)));
}

bool record_parse_time(kv_slice text, int64_t *ms)
{
    char copy[RECORD_TIME_SIZE] = {0}, zone;
    const char *at = copy;
    int year, month, day, hour, minute, second, milli = 0, zone_hour = 0, zone_minute = 0;
    int64_t total;

    if (text.len == 0 || text.len >= sizeof copy - 1)
        return false;
    memcpy(copy, text.data, text.len);
    if (!take(&at, 4, 9999, "-", &year) || !take(&at, 2, 12, "-", &month) ||
        !take(&at, 2, 31, "Tt ", &day) || !take(&at, 2, 23, ":", &hour) ||
        !take(&at, 2, 59, ":", &minute) || !take(&at, 2, 60, "", &second) || month == 0 ||
        day == 0 || day > days_of_month(year, month))
        return false;
    if (*at == '.')
        for (int unit = 100; *++at >= '0' && *at <= '9'; unit /= 10)
            milli += unit * (*at - '0');
    zone = *at++;
    if (zone == '+' || zone == '-') {
        if (!take(&at, 2, 23, ":", &zone_hour) || !take(&at, 2, 59, "", &zone_minute))
            return false;
    } else if (zone != 'Z' && zone != 'z') {
        return false;
    }
    if (at != copy + text.len)
        return false;
    while (--month > 0)
        day += days_of_month(year, month);
    minute += hour * 60 + (zone == '-' ? 1 : -1) * (zone_hour * 60 + zone_minute);
    total = (days_before(year) + day - 1) * DAY_MS + ((int64_t)minute * 60 + second) * 1000 + milli;
    *ms = total > 0 ? total : 1;
    return true;
}
