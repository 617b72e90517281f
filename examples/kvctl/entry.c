/*
 * Keys and values in the arguments and in the results of commands.
 */
#include "kvctl.h"

#include <string.h>

int kvctl_argument_bytes(const kvctl *ctl, char *text, kv_slice *out)
{
    size_t len = strlen(text);

    if (kvctl_value(ctl, "escaped") && !kvctl_unescape(text, &len))
        return kvctl_usage(ctl, "with --escaped, a backslash begins \\xHH, \\t, \\n, \\r or \\\\");
    *out = (kv_slice){text, len};
    return KVCTL_OK;
}

void kvctl_print_json_entry(kv_slice key, const kv_value *value)
{
    json_t *entry = json_object();

    kvctl_json_set_bytes(entry, "key", key.data, key.len);
    if (value)
        kvctl_json_set_bytes(entry, "value", value->data, value->len);
    if (value && value->expires_ms)
        json_object_set_new(entry, "expires_ms", json_integer(value->expires_ms));
    kvctl_print_json(entry);
}
