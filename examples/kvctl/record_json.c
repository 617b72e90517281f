/*
 * Finds the fields of records in JSON Lines. See record_parts.h.
 *
 * The first record decides which members are the key and the value. A string gives its characters.
 * Any other JSON value, and a whole row, gives its text from the file, so no number is rounded.
 */
#include "record_parts.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>

/* Numbers are only checked here. As reals, they may have more than 64 bits. */
#define PARSING (JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL)

/* jansson needs up to 300 bytes for each value in a line, however short its text is. */
#define ITEMS_MAX 1000000u

#define EXPIRES_MAX_MS 253402300799999.0 /* the end of the year 9999 */

/* Reads the next line that is not blank, and sets r->line. */
static bool read_line(struct record_reader *r, kv_slice *line)
{
    kv_slice piece;

    do {
        r->line = r->input.line;
        r->text.len = 0;
        do {
            if (!input_piece(&r->input, &piece))
                return false;
            if (piece.len > r->options.record_bytes - r->text.len)
                return input_fail(&r->input, r->line, "the line has more than %zu bytes",
                                  r->options.record_bytes);
            if (!bytes_add(&r->text, piece.data, piece.len))
                return input_fail(&r->input, r->line, "out of memory");
        } while (piece.len > 0 && r->input.line == r->line);
        *line = record_trimmed(bytes_slice(&r->text));
    } while (line->len == 0 && piece.len > 0);
    if (line->len == 0)
        r->line = 0;
    return true;
}

/* Returns whether the line has too many elements, members and nested values. */
static bool has_too_many_items(kv_slice line)
{
    const char *text = line.data;
    bool in_string = false;
    size_t items = 0;

    for (size_t at = 0; line.len > ITEMS_MAX && at < line.len; at++) {
        if (text[at] == '"')
            in_string = !in_string;
        else if (in_string)
            at += text[at] == '\\';
        else
            items += text[at] == ',' || text[at] == '[' || text[at] == '{';
    }
    return items > ITEMS_MAX;
}

/* Returns the end of the member's name or value that begins at text[at]: the position of the colon,
   comma or brace after it. jansson has accepted text, but does not tell where a member is. */
static size_t end_of_part(const char *text, size_t at)
{
    for (size_t depth = 0; depth > 0 || !memchr(":,}", text[at], 3); at++) {
        if (text[at] == '"') {
            while (text[++at] != '"')
                at += text[at] == '\\';
        } else if (text[at] == '{' || text[at] == '[') {
            depth++;
        } else if (text[at] == '}' || text[at] == ']') {
            depth--;
        }
    }
    return at;
}

/* Returns the text of a member of object, which was parsed from line. jansson keeps the members in
   their order, and has refused duplicates. */
static kv_slice text_of_member(kv_slice line, json_t *object, const char *name)
{
    const char *text = line.data;
    size_t start = 0, end = 0;

    for (void *i = json_object_iter(object); i; i = json_object_iter_next(object, i)) {
        start = end_of_part(text, end + 1) + 1;
        end = end_of_part(text, start);
        if (strcmp(json_object_iter_key(i), name) == 0)
            break;
    }
    return record_trimmed((kv_slice){text + start, end - start});
}

/* Returns the name under which object has the key or the value of an export, or NULL. */
static const char *exported_name(const json_t *object, enum record_field field)
{
    const char *base64 = field == FIELD_KEY ? MEMBER_KEY_BASE64 : MEMBER_VALUE_BASE64;

    if (json_object_get(object, record_field_names[field]))
        return record_field_names[field];
    return json_object_get(object, base64) ? base64 : NULL;
}

/* Sets the key or the value. */
static bool set_member(struct record_reader *r, enum record_field field, kv_slice line,
                       json_t *object, const char *name)
{
    const char *exported = r->is_export ? exported_name(object, field) : NULL;
    const json_t *member = json_object_get(object, exported ? exported : name);

    if (!member)
        return input_fail(&r->input, r->line,
                          "the object has no member \"%s\"; add it, or choose the %s with --%s",
                          record_excerpt(slice_of_string(name)).text, record_field_names[field],
                          field == FIELD_KEY ? "key" : "value or --row");
    if (exported && exported != record_field_names[field]) {
        if (!json_is_string(member))
            return input_fail(&r->input, r->line, "%s is not a string", exported);
        if (!reader_set(r, field == FIELD_KEY ? FIELD_KEY_ENCODING : FIELD_VALUE_ENCODING,
                        slice_of_string(ENCODING_BASE64)))
            return false;
    }
    if (json_is_string(member))
        return reader_set(r, field,
                          (kv_slice){json_string_value(member), json_string_length(member)});
    if (field == FIELD_KEY && !json_is_number(member))
        return input_fail(&r->input, r->line, "the key \"%s\" is neither a string nor a number",
                          record_excerpt(slice_of_string(name)).text);
    return reader_set(r, field, text_of_member(line, object, name));
}

static bool set_expiry(struct record_reader *r, const json_t *object)
{
    const json_t *member = json_object_get(object, MEMBER_EXPIRES);
    double ms = json_number_value(member);

    if (!member)
        return true;
    if (!json_is_null(member) && (!json_is_number(member) || ms < 0 || ms > EXPIRES_MAX_MS))
        return input_fail(&r->input, r->line,
                          MEMBER_EXPIRES " must be null or the milliseconds since 1970");
    r->expires_ms = (int64_t)ms;
    return true;
}

static bool choose_members(struct record_reader *r, json_t *object)
{
    struct reader_options *o = &r->options;
    const char *key = o->key;

    if (!key && json_object_size(object) == 0)
        return input_fail(&r->input, r->line, "the object is empty");
    if (!key)
        key = exported_name(object, FIELD_KEY) ? "key"
              : json_object_get(object, "id")  ? "id"
                                               : json_object_iter_key(json_object_iter(object));
    r->key_name = strdup(key);
    if (!r->key_name)
        return input_fail(&r->input, r->line, "out of memory");
    r->is_export = strcmp(key, "key") == 0 && !o->whole_row &&
                   (o->value ? !strcmp(o->value, "value") : !!exported_name(object, FIELD_VALUE));
    if (r->is_export)
        o->value = "value";
    else if (!o->value)
        reader_note(r, "the key is member \"%s\", and the value is the whole object",
                    record_excerpt(slice_of_string(key)).text);
    else if (!o->key)
        reader_note(r, "the key is member \"%s\"", record_excerpt(slice_of_string(key)).text);
    return true;
}

static void note_unused(struct record_reader *r, json_t *object)
{
    const char *used[] = {exported_name(object, FIELD_KEY), exported_name(object, FIELD_VALUE),
                          MEMBER_EXPIRES};

    for (void *i = json_object_iter(object); i && !r->noted_unused;
         i = json_object_iter_next(object, i)) {
        const char *name = json_object_iter_key(i);

        r->noted_unused = true;
        for (size_t u = 0; u < sizeof used / sizeof *used; u++)
            if (used[u] && strcmp(name, used[u]) == 0)
                r->noted_unused = false;
        if (r->noted_unused)
            reader_note(r,
                        "further members, such as \"%s\" in line %" PRIu64
                        ", are not imported; --row imports all",
                        record_excerpt(slice_of_string(name)).text, r->line);
    }
}

static bool set_fields(struct record_reader *r, kv_slice line, json_t *object)
{
    if ((!r->key_name && !choose_members(r, object)) ||
        !set_member(r, FIELD_KEY, line, object, r->key_name))
        return false;
    if (!r->options.value)
        return reader_set(r, FIELD_VALUE, line);
    if (!set_member(r, FIELD_VALUE, line, object, r->options.value))
        return false;
    if (!r->is_export)
        return true;
    note_unused(r, object);
    return set_expiry(r, object);
}

bool jsonl_next(struct record_reader *r)
{
    json_error_t error;
    json_t *object;
    kv_slice line;
    bool ok;

    if (!read_line(r, &line))
        return false;
    if (r->line == 0)
        return true;
    if (*(const char *)line.data == '[')
        return input_fail(&r->input, r->line,
                          "an array begins here, but each line must be one object; jq -c '.[]' "
                          "converts an array");
    if (*(const char *)line.data != '{' || memchr(line.data, '\0', line.len))
        return input_fail(&r->input, r->line, "\"%s\" is not a JSON object",
                          record_excerpt(line).text);
    if (has_too_many_items(line))
        return input_fail(&r->input, r->line, "the object has more than %u JSON values", ITEMS_MAX);
    object = json_loadb(line.data, line.len, PARSING | JSON_REJECT_DUPLICATES, &error);
    if (!object)
        return input_fail(&r->input, r->line,
                          "invalid JSON at character %d: %s; each line must be one whole object",
                          error.column, record_excerpt(slice_of_string(error.text)).text);
    ok = set_fields(r, line, object);
    json_decref(object);
    return ok;
}
