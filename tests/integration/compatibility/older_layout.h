/*
 * A table with the layout of the public structs and the values of the constants in older/kv.h. One
 * table is filled from the older header and one from today's. A file must include one of the two
 * headers before this one.
 */
#ifndef KVT_OLDER_LAYOUT_H
#define KVT_OLDER_LAYOUT_H

#include <stddef.h>
#include <stdint.h>

typedef struct kvt_layout {
    const char *name;
    uint64_t place; /* offset of a field, or value of a constant */
    uint64_t size;  /* size of a field */
} kvt_layout;

#define KVT_LAYOUT_FIELD(type, field) \
    {#type "." #field, offsetof(type, field), sizeof(((type *)NULL)->field)},
#define KVT_LAYOUT_VALUE(name) {#name, (uint64_t)(name), 0},

/** The layout of today's kv.h. Ends with an element without a name. */
extern const kvt_layout kvt_layout_today[];

#endif
