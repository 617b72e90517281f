/*
 * Composite keys: --key names several columns or members, whose texts are joined by a separator.
 * See record_parts.h.
 *
 * 1. Different parts give different keys, because only the last part may contain the separator. An
 *    empty separator leaves that to the user, whose parts may have fixed widths.
 */
#include "record_parts.h"

#include <inttypes.h>
#include <stdlib.h>

bool key_split_names(struct record_reader *r)
{
    size_t count = 1;
    char *rest;

    for (const char *c = r->options.key; c && *c; c++)
        count += *c == ',';
    if (count == 1)
        return true;
    rest = r->part_names = strdup(r->options.key);
    r->parts = calloc(count, sizeof *r->parts);
    if (!rest || !r->parts)
        return input_fail(&r->input, 0, "out of memory");
    while (rest) {
        const char *name = strsep(&rest, ",");

        r->parts[r->part_count++] = (struct key_part){name + strspn(name, " "), ROW_CELLS_MAX};
    }
    return true;
}

bool key_end_part(struct record_reader *r, size_t index, size_t from)
{
    kv_slice separator = slice_of_string(r->options.key_separator);
    kv_slice name = slice_of_string(r->parts[index].name);
    struct bytes *key = &r->fields[FIELD_KEY];

    if (r->options.hex_key && !reader_decode_hex(r, FIELD_KEY, from))
        return false;
    if (key->len == from && !r->noted_empty_part) {
        reader_note(r, "the part \"%s\" of the key is empty, first in line %" PRIu64,
                    record_excerpt(name).text, r->line);
        r->noted_empty_part = true;
    }
    if (index + 1 == r->part_count) {
        if (key->len == index * separator.len) /* separators alone count as an empty key */
            key->len = 0;
        return true;
    }
    if (!reader_set(r, FIELD_KEY, separator))
        return false;
    /* A match may begin in the part and end in the separator after it. */
    if (separator.len > 0 &&
        memmem(key->data + from, key->len - from - 1, separator.data, separator.len))
        return input_fail(&r->input, r->line,
                          "the part \"%s\" of the key contains the separator \"%s\"; choose "
                          "another with --key-separator",
                          record_excerpt(name).text, record_excerpt(separator).text);
    return true;
}
