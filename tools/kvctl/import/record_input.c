/* Turns a stream into pieces of UTF-8: see record_input.h. */
#include "record_input.h"

#include "record_foreign.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

struct signature {
    const char *bytes;
    size_t len;
    const char *meaning;
};

/* The mark of UTF-32LE begins with that of UTF-16LE, so it comes first. */
static const struct signature marks[] = {
    {"\xef\xbb\xbf", 3, "UTF-8"}, {"\xff\xfe\0\0", 4, "UTF-32LE"}, {"\0\0\xfe\xff", 4, "UTF-32BE"},
    {"\xff\xfe", 2, "UTF-16LE"},  {"\xfe\xff", 2, "UTF-16BE"},     {NULL, 0, NULL},
};

bool input_fail(struct record_input *input, uint64_t line, const char *format, ...)
{
    size_t len = 0;
    va_list args;

    if (line > 0)
        len = (size_t)snprintf(input->problem, sizeof input->problem, "line %" PRIu64 ": ", line);
    va_start(args, format);
    vsnprintf(input->problem + len, sizeof input->problem - len, format, args);
    va_end(args);
    return false;
}

static bool read_raw(struct record_input *input)
{
    if (input->ended)
        return true;
    input->raw_len +=
        fread(input->raw + input->raw_len, 1, sizeof input->raw - input->raw_len, input->in);
    if (ferror(input->in))
        return input_fail(input, 0, "%s", strerror(errno));
    input->ended = feof(input->in);
    return true;
}

static void drop_raw(struct record_input *input, size_t len)
{
    input->raw_len -= len;
    memmove(input->raw, input->raw + len, input->raw_len);
}

static const struct signature *find(const struct record_input *input, const struct signature *s)
{
    for (; s->bytes; s++)
        if (input->raw_len >= s->len && memcmp(input->raw, s->bytes, s->len) == 0)
            return s;
    return NULL;
}

/* Recognizes UTF-16 without a mark by the zero bytes of its first two characters. */
static const char *guess_encoding(const struct record_input *input)
{
    const char *raw = input->raw;

    if (input->raw_len >= 4 && raw[0] && !raw[1] && raw[2] && !raw[3])
        return "UTF-16LE";
    if (input->raw_len >= 4 && !raw[0] && raw[1] && !raw[2] && raw[3])
        return "UTF-16BE";
    return "UTF-8";
}

bool input_open(struct record_input *input, FILE *in, const char *encoding)
{
    const struct signature *found;
    const char *kind;
    bool is_read;

    input->in = in;
    input->line = 1;
    is_read = read_raw(input); /* fails for a directory */
    if ((kind = foreign_kind(fileno(in), (kv_slice){input->raw, input->raw_len})))
        return input_fail(input, 0, "the file is %s", kind);
    if (!is_read)
        return false;
    if ((found = find(input, marks))) {
        encoding = found->meaning;
        drop_raw(input, found->len);
    }
    if (!encoding)
        encoding = guess_encoding(input);
    /* With a suffix such as //IGNORE, iconv would drop bytes without a word. */
    if (strchr(encoding, '/') || (input->decoder = iconv_open("UTF-8", encoding)) == (iconv_t)-1)
        return input_fail(input, 0, "the encoding \"%s\" is unknown; `iconv -l` lists the names",
                          record_excerpt((kv_slice){encoding, strlen(encoding)}).text);
    input->encoding = encoding;
    return true;
}

void input_close(struct record_input *input)
{
    if (input->encoding)
        iconv_close(input->decoder);
    input->encoding = NULL;
}

/* Decodes until the buffer is full, the stream has ended, or a byte cannot be decoded. */
static bool fill(struct record_input *input)
{
    input->len -= input->at;
    memmove(input->text, input->text + input->at, input->len);
    input->at = 0;
    while (!input->undecodable) {
        char *from = input->raw, *to = input->text + input->len;
        size_t left, space = sizeof input->text - input->len;
        int err;

        if (!read_raw(input))
            return false;
        left = input->raw_len;
        if (left == 0) {
            /* The decoders of some encodings keep the last character back. */
            (void)iconv(input->decoder, NULL, NULL, &to, &space);
            input->len = sizeof input->text - space;
            break;
        }
        err = iconv(input->decoder, &from, &left, &to, &space) == (size_t)-1 ? errno : 0;
        input->len = sizeof input->text - space;
        drop_raw(input, input->raw_len - left);
        if (err == E2BIG)
            break;
        input->undecodable = err != 0 && (err != EINVAL || input->ended);
    }
    return true;
}

static bool fail_to_decode(struct record_input *input)
{
    if (strcmp(input->encoding, "UTF-8") == 0 && memchr(input->raw, '\0', input->raw_len))
        return input_fail(input, input->line,
                          "the file has binary data, not UTF-8; if it is text, name its encoding, "
                          "such as --encoding UTF-16LE");
    return input_fail(input, input->line,
                      "byte 0x%02x is not valid %s; name the encoding of the file, such as "
                      "--encoding windows-1252",
                      (unsigned)(uint8_t)input->raw[0], input->encoding);
}

bool input_peek(struct record_input *input, kv_slice *text)
{
    if (!fill(input))
        return false;
    *text = (kv_slice){input->text, input->len};
    return input->len > 0 || !input->undecodable || fail_to_decode(input);
}

bool input_piece(struct record_input *input, kv_slice *piece)
{
    size_t end;

    if (input->len - input->at < 2 && !input->sampling && !input_peek(input, piece))
        return false;
    end = input->at;
    while (end < input->len && input->text[end] != '\n' && input->text[end] != '\r')
        end++;
    /* A CR at the end of the buffer waits for the next piece, because an LF may follow it. */
    if (end < input->len &&
        (input->text[end] == '\n' || end + 1 < input->len || end == input->at)) {
        if (input->text[end++] == '\r' && end < input->len && input->text[end] == '\n')
            end++;
        input->line++;
    }
    *piece = (kv_slice){input->text + input->at, end - input->at};
    input->at = end;
    return true;
}

bool input_skip_to(struct record_input *input, uint64_t line)
{
    kv_slice piece = {"", 1};

    while (input->line < line && piece.len > 0)
        if (!input_piece(input, &piece))
            return false;
    return true;
}
