/*
 * Keys and values in the arguments and in the results of commands.
 */
#include "import/record_syntax.h"
#include "kvctl.h"

#include <inttypes.h>
#include <string.h>

#define KEY_MAX 65535

int kvctl_argument_bytes(const kvctl *ctl, char *text, kv_slice *out)
{
    size_t len = strlen(text);

    if (kvctl_value(ctl, "escaped") && !kvctl_unescape(text, &len))
        return kvctl_usage(ctl, "with --escaped, a backslash begins \\xHH, \\t, \\n, \\r or \\\\");
    *out = (kv_slice){text, len};
    return KVCTL_OK;
}

int kvctl_argument_key(const kvctl *ctl, char *text, kv_slice *out)
{
    int code = kvctl_argument_bytes(ctl, text, out);

    if (code == KVCTL_OK && (out->len == 0 || out->len > KEY_MAX))
        return kvctl_usage(ctl, "a key has 1 to %d bytes", KEY_MAX);
    return code;
}

void kvctl_json_set_value(json_t *object, const kv_value *value)
{
    kvctl_json_set_bytes(object, "value", value->data, value->len);
    if (value->expires_ms)
        json_object_set_new(object, "expires_ms", json_integer(value->expires_ms));
}

static bool add_member(struct bytes *line, const char *start, kv_slice text)
{
    return record_is_text(text) && bytes_add(line, start, strlen(start)) &&
           bytes_add_quoted(line, text, SIZE_MAX);
}

/** Prints the same line as jansson would, several times as fast. Returns false, and prints nothing,
 *  unless key and value are plain text. */
static bool print_text_as_json(kv_slice key, const kv_value *value)
{
    static struct bytes line;

    line.len = 0;
    if (!add_member(&line, "{\"key\":", key) ||
        (value && !add_member(&line, ",\"value\":", (kv_slice){value->data, value->len})))
        return false;
    fwrite(line.data, 1, line.len, stdout);
    if (value && value->expires_ms)
        printf(",\"expires_ms\":%" PRId64, value->expires_ms);
    fputs("}\n", stdout);
    return true;
}

void kvctl_print_json_entry(kv_slice key, const kv_value *value)
{
    json_t *entry;

    if (!kvctl_prints_to_terminal() && print_text_as_json(key, value))
        return;
    entry = json_object();
    kvctl_json_set_bytes(entry, "key", key.data, key.len);
    if (value)
        kvctl_json_set_value(entry, value);
    kvctl_print_json(entry);
}

void kvctl_print_entry(const kvctl *ctl, kv_slice key, const kv_value *value)
{
    if (ctl->json) {
        kvctl_print_json_entry(key, value);
        return;
    }
    kvctl_print_escaped(stdout, key.data, key.len);
    if (value) {
        putchar('\t');
        kvctl_print_escaped(stdout, value->data, value->len);
    }
    putchar('\n');
}
