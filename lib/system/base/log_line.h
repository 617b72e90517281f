/*
 * Formats lines for the host application's log: an event name, then fields as name=value (kv_log_fn
 * documents the syntax). Callers pass typed fields instead of using printf.
 *
 *     kvi_os_log(env, KV_LOG_WARN, "flush-failed", kvi_log_text("error", kvi_error_detail()));
 *
 * 1. A line has at most KVI_LOG_LINE_MAX bytes. A value that does not fit is truncated, and its
 *    closing quote is kept. If a field does not fit at all, it and all later fields are omitted.
 * 2. Control characters in a value are replaced by question marks, so a line never contains a line
 *    break.
 *
 * Pure.
 */
#ifndef KVI_BASE_LOG_LINE_H
#define KVI_BASE_LOG_LINE_H

#include "system/base/base.h"

#define KVI_LOG_LINE_MAX 1023u /* without the NUL */

typedef struct kvi_log_field {
    const char *name; /* NULL: end of the array */
    const char *text; /* NULL: the field's value is `number` */
    uint64_t number;
    bool hex; /* format as an id: hexadecimal, with leading zeros */
} kvi_log_field;

static inline kvi_log_field kvi_log_text(const char *name, const char *text)
{
    return (kvi_log_field){name, text ? text : "", 0, false};
}

static inline kvi_log_field kvi_log_number(const char *name, uint64_t number)
{
    return (kvi_log_field){name, NULL, number, false};
}

/** Makes a hexadecimal field, for a node id or another number whose magnitude has no meaning. */
static inline kvi_log_field kvi_log_id(const char *name, uint64_t id)
{
    return (kvi_log_field){name, NULL, id, true};
}

/** Builds the array of fields, one or more, for kvi_log_format() and kvi_os_log_fields(). */
/* clang-format off */
#define KVI_LOG_FIELDS(...) ((const kvi_log_field[]){__VA_ARGS__, {NULL, NULL, 0, false}})
/* clang-format on */

/** Writes the line and a terminating NUL. */
void kvi_log_format(char out[KVI_LOG_LINE_MAX + 1], const char *event, const kvi_log_field *fields);

#endif
