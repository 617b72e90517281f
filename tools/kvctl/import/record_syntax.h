/*
 * The syntax of JSON: splits an object into its members, and converts strings.
 *
 * An import stores most values as their text, so it accepts the whole grammar of RFC 8259. jansson
 * cannot check that: it converts each value, and so refuses half a surrogate pair, 1e999, a NUL in
 * a name, and deep nesting. It also does not tell where the text of a value is.
 */
#ifndef KVCTL_RECORD_SYNTAX_H
#define KVCTL_RECORD_SYNTAX_H

#include "record_input.h"

#define OBJECT_MEMBERS_MAX 1000000u /* not counting those of nested objects */

/* All zero is empty. */
struct object {
    size_t count; /* members */
    struct bytes members, names;
    struct bytes open; /* the closing bracket of each array and object that is being read */
};

struct member {
    kv_slice name;  /* decoded; points into the object */
    kv_slice value; /* JSON; points into the text */
};

/* Replaces object by that of text. Returns false after input_fail() for line. */
bool object_parse(struct object *object, kv_slice text, struct record_input *input, uint64_t line);

/* Returns a member, counted from 0 in the order of the text. Names may repeat. */
struct member object_member(const struct object *object, size_t index);

void object_deinit(struct object *object);

/* Adds the characters of a string, with quotes, that object_parse() has accepted. Half a surrogate
   pair becomes three bytes, as in WTF-8, and sets *has_half. Returns false without memory. */
bool bytes_add_unquoted(struct bytes *b, kv_slice string, bool *has_half);

/* Adds text as a string with quotes. Returns false if text is not UTF-8, if b would have more than
   limit bytes, or without memory. */
bool bytes_add_quoted(struct bytes *b, kv_slice text, size_t limit);

#endif
