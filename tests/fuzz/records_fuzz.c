/*
 * Fuzzes the readers of kvctl import, and the writer of kvctl export.
 *
 *   input = options u8, a file
 *
 * There must be no crash. A refusal has a reason, and all messages are safe for a terminal. Keys
 * have a valid length, and lines ascend. The records that were read, and the file itself as a key
 * and a value, are then written in a format: the output is safe for a terminal, and reading it
 * without options gives the same records and no note.
 */
#include "../../examples/kvctl/record_reader.h"
#include "../../examples/kvctl/record_writer.h"

#include "system/base/check.h"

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

static struct reader_options options_of(uint8_t bits)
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
    o.key = bits & 0x40 ? "a" : NULL;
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
    options = options_of(data[0]);
    whole = (struct record){{data + 1, size - 1}, {data, size}, RECORD_NEVER, 0};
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
