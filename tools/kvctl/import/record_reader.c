/* Chooses the format of a stream, and decodes the fields of its records: see record_reader.h. */
#include "record_parts.h"

#include <stdarg.h>
#include <stdlib.h>

struct record_reader *reader_new(FILE *in, const struct reader_options *options)
{
    struct record_reader *r = calloc(1, sizeof *r);

    if (!r)
        return NULL;
    r->in = in;
    r->options = *options;
    if (r->options.record_bytes == 0)
        r->options.record_bytes = RECORD_BYTES_DEFAULT;
    if (!r->options.key_separator)
        r->options.key_separator = ":";
    return r;
}

void reader_free(struct record_reader *r)
{
    if (!r)
        return;
    for (int i = 0; i < FIELD_COUNT; i++)
        free(r->fields[i].data);
    row_deinit(&r->header);
    row_deinit(&r->row);
    free(r->text.data);
    object_deinit(&r->object);
    free(r->key_name.data);
    free(r->parts);
    free(r->part_names);
    input_close(&r->input);
    free(r);
}

const char *reader_problem(const struct record_reader *r)
{
    return r->input.problem;
}

void reader_note(struct record_reader *r, const char *format, ...)
{
    char message[INPUT_PROBLEM_SIZE];
    va_list args;

    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    if (r->options.note)
        r->options.note(r->options.user, message);
}

bool reader_set(struct record_reader *r, enum record_field field, kv_slice text)
{
    return bytes_add(&r->fields[field], text.data, text.len) ||
           input_fail(&r->input, r->line, "out of memory");
}

/* Returns the first character of text that is not white space, or -1. */
static int first_character(kv_slice text)
{
    const unsigned char *in = text.data;

    for (size_t i = 0; i < text.len; i++)
        if (in[i] != ' ' && in[i] != '\t' && in[i] != '\r' && in[i] != '\n')
            return in[i];
    return -1;
}

static bool start(struct record_reader *r)
{
    struct reader_options *o = &r->options;
    bool table_options = o->delimiter || o->no_quotes || o->no_header || o->header_line;
    kv_slice text;
    int first;

    r->started = true;
    if (!key_split_names(r) || !input_open(&r->input, r->in, o->encoding) ||
        !input_peek(&r->input, &text))
        return false;
    first = first_character(text);
    if (o->format == RECORD_ANY)
        o->format = (first == '{' || first == '[') && !table_options ? RECORD_JSONL : RECORD_CSV;
    if (o->format == RECORD_JSONL)
        return !table_options ||
               input_fail(&r->input, 0,
                          "--delimiter, --header, --no-header and --no-quotes do not apply to "
                          "JSON Lines");
    if (first < 0 && r->input.ended && r->input.raw_len == 0)
        return input_fail(&r->input, 0, "the input is empty");
    return table_start(r);
}

/* The writer encodes every CR. So a CR before an LF comes from a conversion of line ends. */
static void undo_crlf(struct bytes *b)
{
    size_t len = 0;

    for (size_t i = 0; i < b->len; i++)
        if (b->data[i] != '\r' || i + 1 == b->len || b->data[i + 1] != '\n')
            b->data[len++] = b->data[i];
    b->len = len;
}

bool reader_decode_hex(struct record_reader *r, enum record_field field, size_t from)
{
    struct bytes *b = &r->fields[field];
    kv_slice text = {(const char *)bytes_slice(b).data + from, b->len - from};

    if (!record_is_hex(text))
        return input_fail(&r->input, r->line, "the %s \"%s\" is not pairs of hexadecimal digits%s",
                          record_field_names[field], record_excerpt(text).text,
                          r->options.hex_key && r->options.hex_value
                              ? "; --hex-key and --hex-value decode only one field"
                              : "");
    bytes_decode_hex(b, from);
    return true;
}

/* hex: an option says that the text is hexadecimal. */
static bool decode(struct record_reader *r, enum record_field field, enum record_field encoding,
                   bool hex)
{
    kv_slice name = record_trimmed(bytes_slice(&r->fields[encoding]));
    bool apostrophe = record_is_name(name, ENCODING_APOSTROPHE);
    bool base64 = record_is_name(name, ENCODING_BASE64);
    struct bytes *b = &r->fields[field];

    if (r->options.format != RECORD_JSONL && r->columns[encoding] != ROW_CELLS_MAX)
        undo_crlf(b);
    if (name.len == 0)
        return !hex || reader_decode_hex(r, field, 0);
    if (record_is_name(name, ENCODING_HEX))
        hex = true;
    else if (!base64 && !apostrophe)
        return input_fail(&r->input, r->line,
                          "%s is \"%s\", but must be empty, " ENCODING_APOSTROPHE
                          ", " ENCODING_BASE64 " or " ENCODING_HEX,
                          record_field_names[encoding], record_excerpt(name).text);
    if (b->len > 0 && b->data[0] == '\'')
        memmove(b->data, b->data + 1, --b->len);
    else if (apostrophe)
        return input_fail(&r->input, r->line,
                          "the %s has lost its apostrophe, so a spreadsheet may have changed it; "
                          "if it is right, empty its %s",
                          record_field_names[field], record_field_names[encoding]);
    if (base64 && !bytes_decode_base64(b))
        return input_fail(&r->input, r->line, "the %s is marked as base64, but is not",
                          record_field_names[field]);
    return !hex || reader_decode_hex(r, field, 0);
}

static bool finish(struct record_reader *r, struct record *record)
{
    kv_slice expires = record_trimmed(bytes_slice(&r->fields[FIELD_EXPIRES]));
    int64_t expires_ms = r->expires_ms;
    size_t key_len;

    if (!decode(r, FIELD_KEY, FIELD_KEY_ENCODING, r->options.hex_key && r->part_count == 0) ||
        !decode(r, FIELD_VALUE, FIELD_VALUE_ENCODING, r->options.hex_value))
        return false;
    key_len = r->fields[FIELD_KEY].len;
    if (key_len == 0)
        return input_fail(&r->input, r->line,
                          "the key is empty; remove the line, or choose other keys with --key");
    if (key_len > RECORD_KEY_MAX)
        return input_fail(&r->input, r->line, "the key has %zu bytes, but the limit is %u", key_len,
                          RECORD_KEY_MAX);
    if (r->fields[FIELD_VALUE].len > RECORD_VALUE_MAX)
        return input_fail(&r->input, r->line, "the value has %zu bytes, but the limit is %zu",
                          r->fields[FIELD_VALUE].len, RECORD_VALUE_MAX);
    if (expires.len > 0 && !record_parse_time(expires, &expires_ms))
        return input_fail(&r->input, r->line,
                          "expires is \"%s\", but must be empty or a time such as "
                          "2030-01-31T12:00:00Z",
                          record_excerpt(expires).text);
    *record = (struct record){bytes_slice(&r->fields[FIELD_KEY]),
                              bytes_slice(&r->fields[FIELD_VALUE]), expires_ms, r->line};
    return true;
}

enum reader_step reader_next(struct record_reader *r, struct record *record)
{
    if (!r->started && !start(r))
        return READER_FAILED;
    for (int i = 0; i < FIELD_COUNT; i++)
        r->fields[i].len = 0;
    r->expires_ms = RECORD_UNSTATED;
    if (!(r->options.format == RECORD_JSONL ? jsonl_next(r) : table_next(r)))
        return READER_FAILED;
    if (r->line == 0)
        return READER_END;
    return finish(r, record) ? READER_RECORD : READER_FAILED;
}
