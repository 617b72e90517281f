/*
 * kvctl get: prints the value of a key.
 */
#include "request.h"

#include <unistd.h>

static void print_value(const kvctl *ctl, kv_slice key, const kv_value *value, bool as_line)
{
    if (ctl->json) {
        kvctl_print_json_entry(key, value);
    } else if (as_line) {
        kvctl_print_escaped(stdout, value->data, value->len);
        putchar('\n');
    } else if (value->len > 0) {
        fwrite(value->data, 1, value->len, stdout);
    }
}

static int run(kvctl *ctl)
{
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    kv_slice key;
    kv *db;
    int err, code = kvctl_argument_bytes(ctl, ctl->arguments[0], &key);

    if (code == KVCTL_OK)
        code = kvctl_read_quorums(ctl, &op);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code != KVCTL_OK)
        return code;
    err = kv_get(db, key.data, key.len, &op, &result);
    if (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS)
        code = kvctl_save_context(ctl, result.context);
    else
        code = kvctl_check(err, "get the key");
    if (code == KVCTL_OK && err == KV_ENOTFOUND)
        code = kvctl_fail(KVCTL_NO, "the key has no value");
    else if (code == KVCTL_OK && err == KV_ESIBLINGS)
        code = kvctl_fail(KVCTL_CONFLICT, "concurrent writes left %u values; a put replaces them",
                          (unsigned)result.count);
    for (uint32_t i = 0; i < result.count; i++)
        print_value(ctl, key, &result.values[i],
                    result.count > 1 || ctl->shell || isatty(STDOUT_FILENO));
    if (err == KV_ENOTFOUND && ctl->shell) /* the reader of a shell waits for a line */
        print_value(ctl, key, ctl->json ? NULL : &(kv_value){.data = ""}, true);
    kv_result_free(&result);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"context", 0, "FILE", "also write the key's version to FILE, for put or delete"},
    KVCTL_GET_OPTIONS,
    KVCTL_ZONE_OPTION,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_get_command = {
    .name = "get",
    .summary = "print the value of a key",
    .arguments = "KEY",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Prints the value of KEY. A file or a pipe gets exactly its bytes. A terminal gets one\n"
        "line with escapes. The exit code is 1 if the key has no value. If concurrent writes\n"
        "left several values, each gets such a line, and the exit code is 6.\n",
    .examples = "kvctl get -d data hello\n"
                "kvctl get -d data -k photos cat >cat.jpg\n"
                "kvctl get -d data --json --escaped 'id\\x00\\x01'\n",
    .run = run,
};
