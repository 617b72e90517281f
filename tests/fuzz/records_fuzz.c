/*
 * Fuzzes the readers of kvctl import, and the writer of kvctl export.
 *
 *   input = options u8, a file
 *
 * The size of the input selects further options.
 *
 * There must be no crash. A refusal has a reason, and all messages are safe for a terminal. Keys
 * have a valid length, and lines ascend. The records that were read, and the file itself as a key
 * and a value, are then written in a format: the output is safe for a terminal, and reading it
 * without options gives the same records and no note.
 *
 * jansson judges the syntax of JSON, except for the valid texts that it cannot convert.
 */
#include "../../tools/kvctl/import/record_reader.h"
#include "../../tools/kvctl/import/record_syntax.h"
#include "../../tools/kvctl/import/record_writer.h"

#include "system/base/check.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#define SMALL_RECORD_BYTES 40u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_message(void *user, const char *message)
{
    (void)user;
    KVI_ASSERT(*message && !strchr(message, '\n'));
    KVI_ASSERT(record_is_text((kv_slice){message, strlen(message)}));
}

static void refuse_note(void *user, const char *message)
{
    (void)user;
    kvi_check_failed(message, __FILE__, __LINE__);
}

static struct reader_options options_of(uint8_t bits, size_t size)
{
    struct reader_options o = {.format = (enum record_format)(bits & 3), .note = check_message};

    o.no_header = (bits >> 2 & 7) == 1;
    o.header_line = (bits >> 2 & 7) == 2 ? 2 : 0;
    o.no_quotes = (bits >> 2 & 7) == 3;
    o.delimiter = (bits >> 2 & 7) == 4 ? ';' : '\0';
    o.encoding = (bits >> 2 & 7) == 5 ? "ISO-8859-1" : NULL;
    o.record_bytes = (bits >> 2 & 7) == 6 ? SMALL_RECORD_BYTES : 0;
    o.whole_row = (bits >> 2 & 7) == 7;
    o.keep_spaces = bits & 0x20;
    o.key = bits & 0x40 ? (size % 5 == 0 ? "a,2" : "a") : NULL;
    o.hex_key = size % 7 == 0;
    o.hex_value = size % 11 == 0;
    o.value = bits & 0x80 && !o.whole_row ? "2" : NULL;
    return o;
}

/* Appends all that identifies a record to a log. */
static void log_record(struct bytes *log, const struct record *r)
{
    int64_t head[] = {(int64_t)r->key.len, (int64_t)r->value.len,
                      r->expires_ms > 0 ? r->expires_ms : 0};

    KVI_ASSERT(bytes_add(log, head, sizeof head) && bytes_add(log, r->key.data, r->key.len) &&
               bytes_add(log, r->value.data, r->value.len));
}

/* Logs each record of a file, and writes it if there is a writer. */
static enum reader_step read_all(kv_slice file, const struct reader_options *options,
                                 struct bytes *log, struct record_writer *writer)
{
    FILE *in = fmemopen((void *)file.data, file.len, "r");
    struct record_reader *reader = reader_new(in, options);
    struct record record;
    enum reader_step step;

    KVI_ASSERT(in && reader);
    for (uint64_t line = 0; (step = reader_next(reader, &record)) == READER_RECORD;
         line = record.line) {
        KVI_ASSERT(record.key.len > 0 && record.key.len <= RECORD_KEY_MAX && record.line > line);
        log_record(log, &record);
        KVI_ASSERT(!writer || record_write(writer, &record));
    }
    if (step == READER_FAILED)
        check_message(NULL, reader_problem(reader));
    reader_free(reader);
    fclose(in);
    return step;
}

#define PARSING \
    (JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_REJECT_DUPLICATES)

static bool is_limit_of_jansson(const json_error_t *error)
{
    enum json_error_code code = json_error_code(error);

    return code == json_error_numeric_overflow || code == json_error_stack_overflow ||
           code == json_error_null_byte_in_key || code == json_error_duplicate_key ||
           strstr(error->text, "invalid Unicode '");
}

static void compare_member(struct member member, const char *name, json_t *expected)
{
    json_t *value = json_loadb(member.value.data, member.value.len, PARSING, NULL);
    struct bytes text = {0};
    bool has_half = false;

    KVI_ASSERT(member.name.len == strlen(name) && !memcmp(member.name.data, name, strlen(name)));
    KVI_ASSERT(json_equal(value, expected));
    if (json_is_string(value)) {
        KVI_ASSERT(bytes_add_unquoted(&text, member.value, &has_half) && !has_half);
        KVI_ASSERT(text.len == json_string_length(value) &&
                   !memcmp(text.data, json_string_value(value), text.len));
    }
    json_decref(value);
    free(text.data);
}

static void compare_parsing(kv_slice text)
{
    static struct record_input input;
    struct object object = {0};
    json_error_t error;
    json_t *expected = json_loadb(text.data, text.len, PARSING, &error);
    size_t count = 0;

    if (!object_parse(&object, text, &input, 1)) {
        /* jansson overlooks a NUL after a number or a word. */
        KVI_ASSERT(!json_is_object(expected) || memchr(text.data, '\0', text.len));
    } else if (!expected) {
        KVI_ASSERT(is_limit_of_jansson(&error));
    } else {
        KVI_ASSERT(json_is_object(expected) && json_object_size(expected) == object.count);
        for (void *i = json_object_iter(expected); i; i = json_object_iter_next(expected, i))
            compare_member(object_member(&object, count++), json_object_iter_key(i),
                           json_object_iter_value(i));
    }
    json_decref(expected);
    object_deinit(&object);
}

static void compare_quoting(kv_slice text)
{
    json_t *string = json_stringn(text.data, text.len);
    char *expected = string ? json_dumps(string, JSON_ENCODE_ANY) : NULL;
    struct bytes quoted = {0};

    KVI_ASSERT(bytes_add_quoted(&quoted, text, SIZE_MAX) == (expected != NULL));
    if (expected) {
        KVI_ASSERT(quoted.len == strlen(expected) && !memcmp(quoted.data, expected, quoted.len));
        KVI_ASSERT(!bytes_add_quoted(&quoted, text, 2 * quoted.len - 1));
    }
    free(quoted.data);
    free(expected);
    json_decref(string);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader_options options, plain = {.note = refuse_note};
    struct bytes written = {0}, read_back = {0};
    struct record_writer writer = {.format = (enum record_format)(RECORD_CSV + size % 3)};
    struct record whole;
    char *text = NULL;
    size_t len = 0;

    if (size < 2 || size > RECORD_KEY_MAX)
        return 0;
    options = options_of(data[0], size);
    whole = (struct record){{data + 1, size - 1}, {data, size}, RECORD_NEVER, 0};
    compare_parsing(whole.key);
    compare_quoting(whole.key);
    writer.delimiter = writer.format == RECORD_CSV ? ",;|"[size / 3 % 3] : '\0';
    writer.out = open_memstream(&text, &len);
    KVI_ASSERT(writer.out && record_writer_start(&writer) && record_write(&writer, &whole));
    log_record(&written, &whole);
    (void)read_all(whole.key, &options, &written, &writer);
    KVI_ASSERT(fclose(writer.out) == 0 && record_is_text((kv_slice){text, len}));
    KVI_ASSERT(read_all((kv_slice){text, len}, &plain, &read_back, NULL) == READER_END);
    KVI_ASSERT(read_back.len == written.len && !memcmp(read_back.data, written.data, written.len));
    record_writer_deinit(&writer);
    free(written.data);
    free(read_back.data);
    free(text);
    return 0;
}
