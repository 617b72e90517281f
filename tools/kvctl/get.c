/*
 * kvctl get: prints the values of keys.
 */
#include "import/record.h"
#include "request.h"

#include <stdlib.h>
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

static int get_one(const kvctl *ctl, kv *db, kv_slice key, const kv_op *op)
{
    kv_result result = KV_RESULT_INIT;
    int code, err = kv_get(db, key.data, key.len, op, &result);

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

/** Says why a key does not get exactly one line. */
static void note_key(kv_slice key, int err)
{
    kvctl_note("\"%s\" %s", record_excerpt(key).text,
               err == KV_ENOTFOUND   ? "has no value"
               : err == KV_ESIBLINGS ? "has several values of concurrent writes"
                                     : "was not read");
}

/** In the exit code, an error comes before siblings, and these before a missing value. */
static int get_many(const kvctl *ctl, kv *db, const kv_slice *keys, size_t count, const kv_op *op)
{
    kv_result *results = kvctl_resize(NULL, count * sizeof *results);
    int *errs = kvctl_resize(NULL, count * sizeof *errs);
    int code;

    for (size_t i = 0; i < count; i++)
        results[i] = (kv_result)KV_RESULT_INIT;
    code = kvctl_check(kv_get_many(db, keys, count, op, results, errs), "get all keys");
    for (size_t i = 0; i < count; i++) {
        for (uint32_t v = 0; v < results[i].count; v++)
            kvctl_print_entry(ctl, keys[i], &results[i].values[v]);
        if (errs[i] != KV_OK)
            note_key(keys[i], errs[i]);
        if (errs[i] != KV_OK && (code == KVCTL_OK || code == KVCTL_NO))
            code = errs[i] == KV_ESIBLINGS ? KVCTL_CONFLICT : KVCTL_NO;
        kv_result_free(&results[i]);
    }
    free(errs);
    free(results);
    return code;
}

static int run(kvctl *ctl)
{
    size_t count = (size_t)ctl->argument_count;
    bool many = count > 1 || kvctl_value(ctl, "with-keys");
    kv_slice *keys = kvctl_resize(NULL, count * sizeof *keys);
    kv_op op = KV_OP_INIT;
    kv *db;
    int code = kvctl_read_quorums(ctl, &op);

    if (code == KVCTL_OK && many && kvctl_value(ctl, "context"))
        code = kvctl_usage(ctl, "--context is for one key, without --with-keys");
    for (size_t i = 0; code == KVCTL_OK && i < count; i++)
        code = (many ? kvctl_argument_key : kvctl_argument_bytes)(ctl, ctl->arguments[i], &keys[i]);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code == KVCTL_OK)
        code = many ? get_many(ctl, db, keys, count, &op) : get_one(ctl, db, keys[0], &op);
    free(keys);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"with-keys", 0, NULL, "print one key in the form of several"},
    {"context", 0, "FILE", "also write the key's version to FILE, for put or delete"},
    KVCTL_GET_OPTIONS,
    KVCTL_ZONE_OPTION,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_get_command = {
    .name = "get",
    .summary = "print the values of keys",
    .arguments = "KEY...",
    .min_arguments = 1,
    .max_arguments = KV_GET_MANY_MAX,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Prints the value of KEY. A file or a pipe gets exactly its bytes. A terminal gets one\n"
        "line with escapes. The exit code is 1 if the key has no value. If concurrent writes\n"
        "left several values, each gets such a line, and the exit code is 6.\n"
        "\nWith several keys, each value gets a line as in scan: the key, a tab, and the value.\n"
        "A key without a value gets a message instead.\n",
    .examples = "kvctl get -d data hello\n"
                "kvctl get -d data user:1 user:2\n"
                "kvctl get -d data -k photos cat >cat.jpg\n"
                "kvctl get -d data --json --escaped 'id\\x00\\x01'\n",
    .run = run,
};
