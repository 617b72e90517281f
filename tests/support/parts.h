/*
 * Joins the parts of a message, as a transport does.
 */
#ifndef KVT_SUPPORT_PARTS_H
#define KVT_SUPPORT_PARTS_H

#include <kv.h>
#include <stdlib.h>
#include <string.h>

/** Returns a copy of all parts, which the caller frees, and sets *len. Aborts without memory. */
static inline uint8_t *kvt_parts_join(const kv_slice *parts, size_t count, size_t *len)
{
    size_t total = 0;
    uint8_t *bytes;

    for (size_t i = 0; i < count; i++)
        total += parts[i].len;
    bytes = malloc(total + 1);
    if (!bytes)
        abort();
    *len = 0;
    for (size_t i = 0; i < count; *len += parts[i++].len)
        if (parts[i].len > 0)
            memcpy(bytes + *len, parts[i].data, parts[i].len);
    return bytes;
}

#endif
