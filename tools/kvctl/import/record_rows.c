/* Splits CSV and TSV into rows, and finds the delimiter and the header: see record_rows.h. */
#include "record_rows.h"

#include <csv.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define TITLE_ROWS_MAX 32u  /* the header is among the first rows */
#define NEVER_IN_UTF8  0xff /* as the quote character, it turns quoting off */

/* --- Rows ------------------------------------------------------------------------------------- */

void row_deinit(struct row *row)
{
    free(row->text.data);
    free(row->ends.data);
    *row = (struct row){0};
}

kv_slice row_cell(const struct row *row, size_t index)
{
    size_t start = 0, end;

    if (index >= row->used)
        return (kv_slice){"", 0};
    if (index > 0)
        memcpy(&start, row->ends.data + (index - 1) * sizeof start, sizeof start);
    memcpy(&end, row->ends.data + index * sizeof end, sizeof end);
    return (kv_slice){row->text.data + start, end - start};
}

size_t row_find(const struct row *row, const char *name)
{
    size_t found = ROW_CELLS_MAX;

    for (size_t i = 0; i < row->used; i++) {
        kv_slice cell = row_cell(row, i);

        if (!record_is_name(cell, name))
            continue;
        if (memcmp(cell.data, name, cell.len) == 0)
            return i;
        if (found == ROW_CELLS_MAX)
            found = i;
    }
    return found;
}

static void on_cell(void *data, size_t len, void *user)
{
    struct row *row = user;

    if (row->failed || ++row->count > ROW_CELLS_MAX || !bytes_add(&row->text, data, len) ||
        !bytes_add(&row->ends, &row->text.len, sizeof row->text.len))
        row->failed = true;
    else if (len > 0)
        row->used = row->count;
}

static void on_row(int terminator, void *user)
{
    (void)terminator;
    ((struct row *)user)->complete = true;
}

static int is_space(unsigned char c)
{
    return c == ' ';
}

static int is_nothing(unsigned char c)
{
    (void)c;
    return false;
}

static size_t count_spaces(kv_slice text)
{
    const char *at = text.data, *end = at + text.len;
    size_t count = 0;

    for (; (at = memchr(at, ' ', (size_t)(end - at))); at++)
        count++;
    return count;
}

/* Returns false if the parser has stopped before the end of the piece. */
static bool parse_piece(struct csv_parser *parser, kv_slice piece, struct row *row)
{
    const unsigned char options = (unsigned char)csv_get_opts(parser);
    const char *text = piece.data;
    size_t at = 0;

    /* libcsv grows its buffer by equal steps, which would take quadratic time. */
    csv_set_blk_size(parser, csv_get_buffer_size(parser) + 256);
    while ((at += csv_parse(parser, text + at, piece.len - at, on_cell, on_row, row)) < piece.len) {
        if (csv_error(parser) != CSV_EPARSE || parser->quoted)
            return false;
        /* The strict parser has stopped at a quote inside a plain cell, as in: 3.5" disk */
        csv_set_opts(parser, options & (unsigned char)~CSV_STRICT);
        at += csv_parse(parser, text + at, 1, on_cell, on_row, row);
        csv_set_opts(parser, options);
    }
    return true;
}

/* Adds the number of spaces that it reads to *spaces. */
static bool parse_row(struct csv_parser *parser, struct row *row, struct record_input *input,
                      size_t limit, size_t *spaces)
{
    for (size_t bytes = 0; !row->complete && !row->failed;) {
        kv_slice piece;

        if (!input_piece(input, &piece))
            return false;
        if (piece.len == 0) {
            if (bytes == 0)
                row->line = 0;
            return csv_fini(parser, on_cell, on_row, row) == 0 ||
                   input_fail(input, row->line,
                              "a quote is not closed before the end of the file; if quotes are "
                              "ordinary text in this file, use --no-quotes");
        }
        if (piece.len > limit - bytes)
            return input_fail(input, row->line,
                              "the row has more than %zu bytes; check that its quotes are closed",
                              limit);
        bytes += piece.len;
        *spaces += count_spaces(piece);
        if (parse_piece(parser, piece, row))
            continue;
        if (csv_error(parser) != CSV_EPARSE)
            return input_fail(input, row->line, "out of memory");
        return input_fail(input, row->line,
                          "text follows the closing quote of cell %zu; write a quote inside "
                          "quotes twice, or use --no-quotes",
                          row->count + 1);
    }
    return true;
}

bool row_read(struct row *row, struct record_input *input, const struct dialect *dialect)
{
    /* A sample may end inside quotes, and may be read with the wrong delimiter. */
    unsigned char strict = input->sampling ? 0 : CSV_STRICT | CSV_STRICT_FINI;
    struct csv_parser parser;
    size_t spaces = 0;
    bool ok;

    row->text.len = row->ends.len = row->count = row->used = 0;
    row->complete = row->failed = false;
    row->line = input->line;
    (void)csv_init(&parser, (unsigned char)(strict | CSV_REPALL_NL));
    csv_set_delim(&parser, (unsigned char)dialect->delimiter);
    csv_set_quote(&parser, dialect->no_quotes ? NEVER_IN_UTF8 : '"');
    csv_set_space_func(&parser, dialect->keep_spaces ? is_nothing : is_space);
    ok = parse_row(&parser, row, input, input->sampling ? SIZE_MAX : dialect->row_bytes, &spaces);
    csv_free(&parser);
    row->trimmed = spaces > count_spaces(bytes_slice(&row->text));
    if (dialect->keep_spaces && row->count == 1 && spaces == row->text.len)
        row->used = 0; /* A line of spaces is empty in every dialect. */
    if (ok && row->count > ROW_CELLS_MAX)
        return input_fail(input, row->line, "the row has more than %u cells", ROW_CELLS_MAX);
    return ok && (!row->failed || input_fail(input, row->line, "out of memory"));
}

/* --- Samples ---------------------------------------------------------------------------------- */

/* Returns the line to pass to end_sample(). input_peek() has moved the text to the start. */
static uint64_t begin_sample(struct record_input *input)
{
    input->sampling = true;
    return input->line;
}

static void end_sample(struct record_input *input, uint64_t line, struct row *row)
{
    input->sampling = false;
    input->at = 0;
    input->line = line;
    row_deinit(row);
}

static bool names_key_and_value(const struct row *row)
{
    return row_find(row, record_field_names[FIELD_KEY]) != ROW_CELLS_MAX &&
           row_find(row, record_field_names[FIELD_VALUE]) != ROW_CELLS_MAX;
}

/* Rates a delimiter by the lines of the sample that lie in rows of several cells. It counts lines
   because a wrong delimiter makes many rows of a cell that has many lines. The longest run of such
   lines decides between equal counts. The header of an export outweighs both, because one key may
   fill the rest of the sample. */
static uint64_t score(struct record_input *input, const struct dialect *dialect)
{
    uint64_t first = begin_sample(input), lines = 0, run = 0, longest = 0;
    struct row row = {0};
    bool exported = false;

    while (row_read(&row, input, dialect) && row.line > 0) {
        char last = input->text[input->at - 1];
        uint64_t count = input->line - row.line + (last != '\n' && last != '\r');

        exported = exported || (row.line == first && names_key_and_value(&row));
        run = row.count > 1 ? run + count : 0;
        lines += row.count > 1 ? count : 0;
        longest = run > longest ? run : longest;
    }
    end_sample(input, first, &row);
    return exported ? UINT64_MAX : lines << 32 | longest;
}

bool rows_find_delimiter(struct record_input *input, struct dialect *dialect, char preferred)
{
    struct dialect trial = *dialect;
    uint64_t best = 0;
    char rival = 0;
    kv_slice sample;

    if (!input_peek(input, &sample))
        return false;
    for (const char *c = ",;\t|"; *c; c++) {
        uint64_t points;

        trial.delimiter = *c;
        points = memchr(sample.data, *c, sample.len) ? score(input, &trial) : 0;
        if (points > best || (points == best && *c == preferred)) {
            best = points;
            dialect->delimiter = *c;
            rival = 0;
        } else if (points == best && dialect->delimiter != preferred) {
            rival = *c;
        }
    }
    if (best == 0 && input->undecodable)
        return input_skip_to(input, UINT64_MAX); /* fails, and names the byte */
    if (best == 0)
        return input_fail(input, input->line,
                          "no comma, semicolon, tab or bar separates the columns; name the "
                          "separator with --delimiter");
    if (rival)
        return input_fail(input, input->line,
                          "both \"%s\" and \"%s\" could separate the columns; choose with "
                          "--delimiter",
                          dialect->delimiter == '\t' ? "tab" : (char[]){dialect->delimiter, 0},
                          rival == '\t' ? "tab" : (char[]){rival, 0});
    return true;
}

struct outline {
    uint64_t line;
    size_t used, count;
    uint64_t numbers, words; /* a bit for each of the first 64 cells that is of this kind */
    bool remark;             /* it begins with a label such as "Date:" */
    bool comment;            /* it begins with "# " */
    bool names_key;          /* it has the name of the key column */
};

static bool names_key(const struct row *row, struct key_names key)
{
    const char *first = key.first ? key.first : key.whole;

    if (!first || first[strspn(first, "0123456789")] == '\0')
        return names_key_and_value(row);
    return row_find(row, first) < row->used || row_find(row, key.whole) < row->used;
}

static struct outline outline_of(const struct row *row, struct key_names key)
{
    struct outline o = {.line = row->line, .used = row->used, .count = row->count};
    kv_slice cell = row_cell(row, 0);

    o.remark = cell.len > 1 && ((const char *)cell.data)[cell.len - 1] == ':';
    o.comment = cell.len > 2 && memcmp(cell.data, "# ", 2) == 0;
    o.names_key = names_key(row, key);
    for (size_t i = 0; i < row->used && i < 64; i++) {
        cell = row_cell(row, i);
        if (record_is_number(cell))
            o.numbers |= UINT64_C(1) << i;
        else if (cell.len > 0)
            o.words |= UINT64_C(1) << i;
    }
    return o;
}

static size_t outline_rows(struct record_input *input, const struct dialect *dialect,
                           struct key_names key, struct outline rows[TITLE_ROWS_MAX])
{
    uint64_t first = begin_sample(input);
    struct row row = {0};
    size_t count = 0;

    while (count < TITLE_ROWS_MAX && row_read(&row, input, dialect) && row.line > 0)
        rows[count++] = outline_of(&row, key);
    end_sample(input, first, &row);
    return count;
}

/* Returns whether the first row has a word above a column of several numbers and no other word. */
static bool heads_numbers(const struct outline *rows, size_t count)
{
    uint64_t columns = rows[0].words, once = 0, twice = 0;

    for (size_t i = 1; i < count; i++) {
        columns &= ~rows[i].words;
        twice |= once & rows[i].numbers;
        once |= rows[i].numbers;
    }
    return (columns & twice) != 0;
}

/* A spreadsheet fills a title with empty cells, so that it looks like a row of the table. Returns
   the line of the first such row above rows[header], or 0 if something shows that all are a title:
   the header itself, or an empty row below a single cell. */
static uint64_t find_doubt(const struct outline *rows, size_t count, size_t header)
{
    uint64_t doubt = 0;
    bool is_set_off = false;

    if (rows[header].names_key || heads_numbers(rows + header, count - header))
        return 0;
    for (size_t i = header; i-- > 0;) {
        const struct outline *row = &rows[i];

        if (row->used == 0)
            is_set_off = true;
        else if (row->count >= rows[header].used && !row->comment &&
                 !(is_set_off && (row->used == 1 || row->remark)))
            doubt = row->line;
    }
    return doubt;
}

/* A title consists of rows with only a first cell, of comments, and of a block above an empty row.
   Such a block is a title only if the row after it names the key column, or is wider and has rows
   below it. Anything else is taken for the header, because a skipped row of data would be lost. */
bool rows_find_header(struct record_input *input, const struct dialect *dialect,
                      struct key_names key, uint64_t *line)
{
    struct outline rows[TITLE_ROWS_MAX];
    size_t count, first = 0, widest = 0, block = 0, header;
    uint64_t doubt;
    kv_slice sample;

    if (!input_peek(input, &sample))
        return false;
    count = outline_rows(input, dialect, key, rows);
    for (size_t i = 0; i < count; i++)
        widest = rows[i].used > widest ? rows[i].used : widest;
    while (first < count && rows[first].used < widest && !rows[first].names_key &&
           (rows[first].used <= 1 || rows[first].comment))
        first++;
    header = first;
    for (size_t i = first; i + 1 < count && !rows[i].names_key; i++) {
        const struct outline *next = &rows[i + 1];

        block = rows[i].used > block ? rows[i].used : block;
        if (rows[i].used > 0 || next->used == 0)
            continue;
        if (next->names_key || (next->used > block && i + 2 < count && rows[i + 2].used > block))
            header = i + 1;
        break;
    }
    *line = header < count ? rows[header].line : input->line;
    doubt = header < count ? find_doubt(rows, count, header) : 0;
    if (doubt > 0)
        return input_fail(input, doubt,
                          "the row ends with an empty cell, so it may be a title, the header or "
                          "data; use --header %" PRIu64 " if it is a title, --header %" PRIu64
                          " if it is the header, or --no-header",
                          *line, doubt);
    return true;
}
