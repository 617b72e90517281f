/*
 * Records, the unit of import and export, and the text forms of their fields. The readers
 * (record_reader.h) and the writer (record_writer.h) share them. Nothing here uses a store.
 */
#ifndef KVCTL_RECORD_H
#define KVCTL_RECORD_H

#include <kv.h>
#include <string.h>

#define RECORD_KEY_MAX   65535u
#define RECORD_VALUE_MAX ((size_t)64 << 20)
#define RECORD_TIME_SIZE 64u /* bytes for the text of any time, with its NUL */

#define RECORD_NEVER    INT64_C(0)  /* record.expires_ms: the value does not expire */
#define RECORD_UNSTATED INT64_C(-1) /* record.expires_ms: the file has no field for it */

enum record_format { RECORD_ANY, RECORD_CSV, RECORD_TSV, RECORD_JSONL };

struct record {
    kv_slice key, value;
    int64_t expires_ms; /* since 1970-01-01 UTC, RECORD_NEVER or RECORD_UNSTATED */
    uint64_t line;      /* at which the record begins, from 1 */
};

/* The fields of an exported record, in the order of the columns of CSV and TSV. */
enum record_field {
    FIELD_KEY,
    FIELD_VALUE,
    FIELD_EXPIRES,
    FIELD_KEY_ENCODING,
    FIELD_VALUE_ENCODING,
    FIELD_COUNT
};
extern const char *const record_field_names[FIELD_COUNT];

/* The values of the two encoding fields. An empty field says that the text is literal. */
#define ENCODING_APOSTROPHE "apostrophe" /* an apostrophe, then the literal text */
#define ENCODING_BASE64     "base64"     /* an optional apostrophe, then base64 (RFC 4648) */
#define ENCODING_HEX        "hex"        /* an optional apostrophe, then hex; never exported */

/* JSON Lines have these members besides key and value, like the results of --json. */
#define MEMBER_KEY_BASE64   "key_base64"
#define MEMBER_VALUE_BASE64 "value_base64"
#define MEMBER_EXPIRES      "expires_ms"

/* Bytes on the heap. All zero is empty. The owner frees data. */
struct bytes {
    char *data;
    size_t len, capacity;
};

/* These three return false if memory is exhausted. data must not point into b. */
bool bytes_reserve(struct bytes *b, size_t more);
bool bytes_add_base64(struct bytes *b, kv_slice data);

static inline bool bytes_add(struct bytes *b, const void *data, size_t len)
{
    if (len >= b->capacity - b->len && !bytes_reserve(b, len))
        return false;
    if (len > 0)
        memcpy(b->data + b->len, data, len);
    b->len += len;
    return true;
}

static inline kv_slice bytes_slice(const struct bytes *b)
{
    return (kv_slice){b->data ? b->data : "", b->len};
}

/* Decodes base64 with padding in place. Returns false if b has anything else. */
bool bytes_decode_base64(struct bytes *b);

/* Returns whether text is pairs of hexadecimal digits, after an optional 0x or \x. */
bool record_is_hex(kv_slice text);

/* Decodes the end of b in place, from an offset. record_is_hex() has accepted that text. */
void bytes_decode_hex(struct bytes *b, size_t from);

/* Returns the length of the printable ASCII at the start of text, up to the first a or b. These may
   be 0. It tests eight bytes at a time, as in Warren's "Hacker's Delight", section 6-1. */
static inline size_t record_span_ascii(const char *text, size_t len, char a, char b)
{
    const uint64_t ones = UINT64_MAX / 255;
    size_t at = 0;

    for (uint64_t word; len - at >= sizeof word; at += sizeof word) {
        memcpy(&word, text + at, sizeof word);
        /* A term sets the high bit of a byte that ends the span. Only such a byte has a carry. */
        if (((word - ones * ' ') | (word + ones) | (a ? (word ^ ones * (uint8_t)a) - ones : 0) |
             (b ? (word ^ ones * (uint8_t)b) - ones : 0)) &
            ones * 0x80)
            break;
    }
    while (at < len && text[at] >= ' ' && text[at] <= '~' && text[at] != a && text[at] != b)
        at++;
    return at;
}

/* Returns the length of the UTF-8 character at the start of text, and sets *code. Returns 0 if the
   bytes are not UTF-8. len is at least 1. */
size_t record_decode(const char *text, size_t len, uint32_t *code);

/* The same, but also returns 0 if a terminal would obey the character instead of showing it. Tab
   and line feed count as shown. */
size_t record_char(const char *text, size_t len, uint32_t *code);

/* Returns whether record_char() accepts all characters of data. */
bool record_is_text(kv_slice data);

/* Returns text without the spaces, tabs and line ends around it. */
kv_slice record_trimmed(kv_slice text);

/* Returns whether text is name, apart from ASCII case, and from spaces for underscores. */
bool record_is_name(kv_slice text, const char *name);

/* Returns whether a cell looks like a number, a date or a time. */
bool record_is_number(kv_slice cell);

/* The start of a user's text, for a message: one line, with \xNN for bytes that are not shown. */
struct excerpt {
    char text[200];
};
struct excerpt record_excerpt(kv_slice data);

/* Writes a time after 1970 as 2030-01-31T12:00:00.000Z. */
void record_format_time(int64_t ms, char out[RECORD_TIME_SIZE]);

/* Parses a time of RFC 3339. A time up to the start of 1970 gives 1, which is long past. */
bool record_parse_time(kv_slice text, int64_t *ms);

#endif
