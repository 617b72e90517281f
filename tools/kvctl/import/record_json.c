/*
 * Finds the fields of records in JSON Lines. See record_parts.h.
 *
 * The first record decides which members are the key and the value. A string gives its characters.
 * Any other JSON value, and a whole row, gives its text from the file, so no number is rounded.
 */
#include "record_parts.h"

#include <inttypes.h>
#include <stdlib.h>

#define STRING_START "\""
#define NUMBER_START "-0123456789"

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

static bool is_same(kv_slice a, kv_slice b)
{
    return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

static bool begins_with_one_of(kv_slice value, const char *set)
{
    return strchr(set, *(const char *)value.data) != NULL;
}

/* Returns how many members have the name. Sets *value to the text of the last of them. */
static size_t find_members(const struct record_reader *r, kv_slice name, kv_slice *value)
{
    size_t count = 0;

    for (size_t i = 0; i < r->object.count; i++) {
        struct member member = object_member(&r->object, i);

        if (is_same(member.name, name)) {
            *value = member.value;
            count++;
        }
    }
    return count;
}

static bool has_member(const struct record_reader *r, const char *name)
{
    kv_slice value;

    return find_members(r, slice_of_string(name), &value) > 0;
}

/* Sets *value to the text of a member that the import uses. It is empty if there is none. */
static bool get_member(struct record_reader *r, kv_slice name, kv_slice *value)
{
    *value = slice_of_string("");
    return find_members(r, name, value) <= 1 ||
           input_fail(&r->input, r->line,
                      "duplicate object key \"%s\"; remove one of these members",
                      record_excerpt(name).text);
}

/* Returns the name under which the object has the key or the value of an export, or NULL. */
static const char *exported_name(const struct record_reader *r, enum record_field field)
{
    const char *base64 = field == FIELD_KEY ? MEMBER_KEY_BASE64 : MEMBER_VALUE_BASE64;

    if (has_member(r, record_field_names[field]))
        return record_field_names[field];
    return has_member(r, base64) ? base64 : NULL;
}

static bool set_string(struct record_reader *r, enum record_field field, kv_slice string)
{
    bool has_half = false;

    if (!bytes_add_unquoted(&r->fields[field], string, &has_half))
        return input_fail(&r->input, r->line, "out of memory");
    if (has_half && !r->noted_half)
        reader_note(r,
                    "the %s in line %" PRIu64 " has half a surrogate pair, such as a cut emoji; "
                    "each half is stored as three bytes that are not valid UTF-8",
                    record_field_names[field], r->line);
    r->noted_half |= has_half;
    return true;
}

/* Sets the key or the value. */
static bool set_member(struct record_reader *r, enum record_field field, kv_slice name)
{
    const char *exported = r->is_export ? exported_name(r, field) : NULL;
    kv_slice value;

    if (!get_member(r, exported ? slice_of_string(exported) : name, &value))
        return false;
    if (value.len == 0)
        return input_fail(&r->input, r->line,
                          "the object has no member \"%s\"; add it, or choose the %s with --%s",
                          record_excerpt(name).text, record_field_names[field],
                          field == FIELD_KEY ? "key" : "value or --row");
    if (exported && exported != record_field_names[field]) {
        if (!begins_with_one_of(value, STRING_START))
            return input_fail(&r->input, r->line, "%s is not a string", exported);
        if (!reader_set(r, field == FIELD_KEY ? FIELD_KEY_ENCODING : FIELD_VALUE_ENCODING,
                        slice_of_string(ENCODING_BASE64)))
            return false;
    }
    if (begins_with_one_of(value, STRING_START))
        return set_string(r, field, value);
    if (field == FIELD_KEY && !begins_with_one_of(value, NUMBER_START))
        return input_fail(&r->input, r->line, "the key \"%s\" is neither a string nor a number",
                          record_excerpt(name).text);
    return reader_set(r, field, value);
}

static bool set_expiry(struct record_reader *r)
{
    kv_slice value;
    double ms = -1;

    if (!get_member(r, slice_of_string(MEMBER_EXPIRES), &value))
        return false;
    if (value.len == 0)
        return true;
    if (is_same(value, slice_of_string("null"))) {
        ms = RECORD_NEVER;
    } else if (begins_with_one_of(value, NUMBER_START)) {
        char *number = calloc(value.len + 1, 1);

        if (!number)
            return input_fail(&r->input, r->line, "out of memory");
        ms = strtod(memcpy(number, value.data, value.len), NULL);
        free(number);
    }
    if (ms < 0 || ms > EXPIRES_MAX_MS)
        return input_fail(&r->input, r->line,
                          MEMBER_EXPIRES " must be null or the milliseconds since 1970");
    r->expires_ms = (int64_t)ms;
    return true;
}

static bool choose_members(struct record_reader *r)
{
    struct reader_options *o = &r->options;
    kv_slice key;

    if (!o->key && r->object.count == 0)
        return input_fail(&r->input, r->line, "the object is empty");
    key = o->key                        ? slice_of_string(o->key)
          : exported_name(r, FIELD_KEY) ? slice_of_string("key")
          : has_member(r, "id")         ? slice_of_string("id")
                                        : object_member(&r->object, 0).name;
    if (!bytes_add(&r->key_name, key.data, key.len))
        return input_fail(&r->input, r->line, "out of memory");
    if (o->key && has_member(r, o->key))
        r->part_count = 0;
    r->is_export = is_same(key, slice_of_string("key")) && !o->whole_row &&
                   (o->value ? !strcmp(o->value, "value") : !!exported_name(r, FIELD_VALUE));
    if (r->is_export)
        o->value = "value";
    else if (!o->value)
        reader_note(r, "the key is member%s \"%s\", and the value is the whole object",
                    r->part_count > 0 ? "s" : "", record_excerpt(key).text);
    else if (!o->key)
        reader_note(r, "the key is member \"%s\"", record_excerpt(key).text);
    return true;
}

static void note_unused(struct record_reader *r)
{
    const char *used[] = {exported_name(r, FIELD_KEY), exported_name(r, FIELD_VALUE),
                          MEMBER_EXPIRES};

    for (size_t i = 0; i < r->object.count && !r->noted_unused; i++) {
        kv_slice name = object_member(&r->object, i).name;

        r->noted_unused = true;
        for (size_t u = 0; u < sizeof used / sizeof *used; u++)
            if (used[u] && is_same(name, slice_of_string(used[u])))
                r->noted_unused = false;
        if (r->noted_unused)
            reader_note(r,
                        "further members, such as \"%s\" in line %" PRIu64
                        ", are not imported; --row imports all",
                        record_excerpt(name).text, r->line);
    }
}

static bool set_key(struct record_reader *r)
{
    for (size_t i = 0; i < r->part_count; i++) {
        size_t from = r->fields[FIELD_KEY].len;

        if (!set_member(r, FIELD_KEY, slice_of_string(r->parts[i].name)) ||
            !key_end_part(r, i, from))
            return false;
    }
    return r->part_count > 0 || set_member(r, FIELD_KEY, bytes_slice(&r->key_name));
}

static bool set_fields(struct record_reader *r, kv_slice line)
{
    if ((!r->key_name.data && !choose_members(r)) || !set_key(r))
        return false;
    if (!r->options.value)
        return reader_set(r, FIELD_VALUE, line);
    if (!set_member(r, FIELD_VALUE, slice_of_string(r->options.value)))
        return false;
    if (!r->is_export)
        return true;
    note_unused(r);
    return set_expiry(r);
}

bool jsonl_next(struct record_reader *r)
{
    kv_slice line;

    if (!read_line(r, &line))
        return false;
    if (r->line == 0)
        return true;
    if (*(const char *)line.data == '[')
        return input_fail(&r->input, r->line,
                          "an array begins here, but each line must be one object; jq -c '.[]' "
                          "converts an array");
    if (*(const char *)line.data != '{')
        return input_fail(&r->input, r->line, "\"%s\" is not a JSON object",
                          record_excerpt(line).text);
    return object_parse(&r->object, line, &r->input, r->line) && set_fields(r, line);
}
