/*
 * Parses lines of the host application's log, whose form kv_log_fn describes.
 */
#ifndef KVT_SUPPORT_LOGLINES_H
#define KVT_SUPPORT_LOGLINES_H

#include <stddef.h>

#define KVT_LOG_FIELDS_MAX 16u

typedef struct kvt_logline {
    char bytes[2048]; /* storage of all strings below */
    const char *event;
    size_t count;
    struct {
        const char *name, *value; /* without quotes and backslashes */
    } fields[KVT_LOG_FIELDS_MAX];
} kvt_logline;

/** Returns false if the line does not have that form. */
bool kvt_logline_parse(const char *line, kvt_logline *out);

/** Returns the value of the first field with this name, or NULL. */
const char *kvt_logline_value(const kvt_logline *line, const char *name);

#endif
