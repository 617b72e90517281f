/* The syntax of JSON: see record_syntax.h. */
#include "record_syntax.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

/* The characters that have an escape of one letter, and these letters. */
static const char NAMED[] = "\"\\/\b\f\n\r\t", LETTERS[] = "\"\\/bfnrt";

/* --- Strings ---------------------------------------------------------------------------------- */

/* Returns the end of the characters that need no escape in a string. */
static const char *skip_literal(const char *at, const char *end)
{
    for (;;) {
        uint32_t code;
        size_t count;

        at += record_span_ascii(at, (size_t)(end - at), '"', '\\');
        if (at == end || (uint8_t)*at < 0x7f ||
            !(count = record_decode(at, (size_t)(end - at), &code)))
            return at;
        at += count;
    }
}

/* Returns the length of the escape that begins at `at`, and sets *code. Returns 0 for none. */
static size_t read_escape(const char *at, const char *end, uint32_t *code)
{
    const char *letter;
    char digits[5] = "";

    if (end - at < 2 || *at != '\\')
        return 0;
    if ((letter = memchr(LETTERS, at[1], sizeof LETTERS - 1))) {
        *code = (uint8_t)NAMED[letter - LETTERS];
        return 2;
    }
    if (end - at < 6 || at[1] != 'u')
        return 0;
    memcpy(digits, at + 2, 4);
    *code = (uint32_t)strtoul(digits, NULL, 16);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? 6 : 0;
}

static bool add_utf8(struct bytes *b, uint32_t code)
{
    static const uint8_t first[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t count = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    uint8_t out[4];

    for (size_t i = count - 1; i > 0; i--, code >>= 6)
        out[i] = (uint8_t)(0x80 | (code & 0x3f));
    out[0] = (uint8_t)(first[count] | code);
    return bytes_add(b, out, count);
}

bool bytes_add_unquoted(struct bytes *b, kv_slice string, bool *has_half)
{
    const char *at = (const char *)string.data + 1, *end = at + string.len - 2, *escape;

    while ((escape = memchr(at, '\\', (size_t)(end - at)))) {
        uint32_t code = 0, low = 0;

        if (!bytes_add(b, at, (size_t)(escape - at)))
            return false;
        at = escape + read_escape(escape, end, &code);
        if ((code & 0xfc00) == 0xd800 && read_escape(at, end, &low) && (low & 0xfc00) == 0xdc00) {
            code = 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff));
            at += 6;
        } else if ((code & 0xf800) == 0xd800) {
            *has_half = true;
        }
        if (!add_utf8(b, code))
            return false;
    }
    return bytes_add(b, at, (size_t)(end - at));
}

static bool add_escape(struct bytes *b, char c)
{
    const char *named = memchr(NAMED, c, sizeof NAMED - 1);
    char escape[8];

    if (named)
        return bytes_add(b, (char[]){'\\', LETTERS[named - NAMED]}, 2);
    snprintf(escape, sizeof escape, "\\u%04X", (unsigned)(uint8_t)c);
    return bytes_add(b, escape, 6);
}

bool bytes_add_quoted(struct bytes *b, kv_slice text, size_t limit)
{
    const char *at = text.len > 0 ? text.data : "", *end = at + text.len;

    if (!bytes_add(b, "\"", 1))
        return false;
    for (;;) {
        const char *stop = skip_literal(at, end);

        if (!bytes_add(b, at, (size_t)(stop - at)) || b->len >= limit)
            return false;
        if (stop == end)
            return bytes_add(b, "\"", 1);
        if ((uint8_t)*stop >= 0x80 || !add_escape(b, *stop))
            return false;
        at = stop + 1;
    }
}

/* --- Values. A function take_x() consumes an x, or returns false at the first wrong byte. ----- */

struct scan {
    const char *at, *end;
    bool out_of_memory;
};

static bool take(struct scan *s, char c)
{
    if (s->at == s->end || *s->at != c)
        return false;
    s->at++;
    return true;
}

static void skip_space(struct scan *s)
{
    while (take(s, ' ') || take(s, '\t') || take(s, '\r') || take(s, '\n'))
        continue;
}

/* Consumes a bracket, a comma or a colon, and the space before it. */
static bool take_mark(struct scan *s, char c)
{
    skip_space(s);
    return take(s, c);
}

static bool take_word(struct scan *s, const char *word)
{
    while (*word && take(s, *word))
        word++;
    return !*word;
}

static bool take_digits(struct scan *s)
{
    const char *start = s->at;

    while (s->at < s->end && isdigit((unsigned char)*s->at))
        s->at++;
    return s->at > start;
}

static bool take_number(struct scan *s)
{
    (void)take(s, '-');
    if ((!take(s, '0') && !take_digits(s)) || (take(s, '.') && !take_digits(s)))
        return false;
    if (!take(s, 'e') && !take(s, 'E'))
        return true;
    if (!take(s, '+'))
        (void)take(s, '-');
    return take_digits(s);
}

static bool take_string(struct scan *s)
{
    size_t escape = 0;
    uint32_t code;

    if (!take(s, '"'))
        return false;
    do
        s->at = skip_literal(s->at + escape, s->end);
    while ((escape = read_escape(s->at, s->end, &code)) > 0);
    return take(s, '"');
}

static bool take_scalar(struct scan *s)
{
    switch (s->at < s->end ? *s->at : '\0') {
    case '"':
        return take_string(s);
    case 't':
        return take_word(s, "true");
    case 'f':
        return take_word(s, "false");
    case 'n':
        return take_word(s, "null");
    default:
        return take_number(s);
    }
}

/* Consumes the name of a member and its colon. Sets *name to the string with its quotes. */
static bool take_name(struct scan *s, kv_slice *name)
{
    const char *start;

    skip_space(s);
    start = s->at;
    if (!take_string(s))
        return false;
    *name = (kv_slice){start, (size_t)(s->at - start)};
    return take_mark(s, ':');
}

/* Uses open as its stack, so that only the length of the text limits the depth. */
static bool take_value(struct scan *s, struct bytes *open)
{
    kv_slice name;

    open->len = 0;
    do {
        char closing = (char)(take_mark(s, '{') ? '}' : take(s, '[') ? ']' : '\0');

        if (!closing && !take_scalar(s))
            return false;
        if (closing && !take_mark(s, closing)) {
            s->out_of_memory = !bytes_add(open, &closing, 1);
            continue;
        }
        while (open->len > 0 && take_mark(s, open->data[open->len - 1]))
            open->len--;
        if (open->len == 0)
            return true;
        if (!take_mark(s, ','))
            return false;
    } while (!s->out_of_memory && (open->data[open->len - 1] == ']' || take_name(s, &name)));
    return false;
}

/* --- Objects ---------------------------------------------------------------------------------- */

/* An element of object.members. */
struct place {
    size_t name_start, name_end; /* in object.names */
    kv_slice value;
};

static bool take_member(struct scan *s, struct object *object)
{
    struct place place = {.name_start = object->names.len};
    const char *start;
    kv_slice name;
    bool has_half;

    if (++object->count > OBJECT_MEMBERS_MAX || !take_name(s, &name))
        return false;
    skip_space(s);
    start = s->at;
    if (!take_value(s, &object->open))
        return false;
    place.value = (kv_slice){start, (size_t)(s->at - start)};
    s->out_of_memory = !bytes_add_unquoted(&object->names, name, &has_half);
    place.name_end = object->names.len;
    s->out_of_memory |= !bytes_add(&object->members, &place, sizeof place);
    return !s->out_of_memory;
}

static bool take_object(struct scan *s, struct object *object)
{
    if (!take_mark(s, '{'))
        return false;
    while (!take_mark(s, '}'))
        if ((object->count > 0 && !take_mark(s, ',')) || !take_member(s, object))
            return false;
    skip_space(s);
    return true;
}

bool object_parse(struct object *object, kv_slice text, struct record_input *input, uint64_t line)
{
    struct scan s = {text.data, (const char *)text.data + text.len, false};
    size_t column = 1;

    object->count = object->members.len = object->names.len = 0;
    if (take_object(&s, object) && s.at == s.end)
        return true;
    if (s.out_of_memory)
        return input_fail(input, line, "out of memory");
    if (object->count > OBJECT_MEMBERS_MAX)
        return input_fail(input, line, "the object has more than %u members", OBJECT_MEMBERS_MAX);
    if (s.at == s.end)
        return input_fail(input, line,
                          "invalid JSON: the line ends inside the object; each line must be one "
                          "whole object, as jq -c writes it");
    for (const char *c = text.data; c < s.at; c++)
        column += (*c & 0xc0) != 0x80;
    return input_fail(
        input, line,
        "invalid JSON at character %zu: unexpected \"%s\"; each line must be one whole object",
        column, record_excerpt((kv_slice){s.at, (size_t)(s.end - s.at)}).text);
}

struct member object_member(const struct object *object, size_t index)
{
    struct place p;

    memcpy(&p, object->members.data + index * sizeof p, sizeof p);
    return (struct member){{object->names.data + p.name_start, p.name_end - p.name_start}, p.value};
}

void object_deinit(struct object *object)
{
    free(object->members.data);
    free(object->names.data);
    free(object->open.data);
    *object = (struct object){0};
}
