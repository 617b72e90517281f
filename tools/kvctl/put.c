/*
 * kvctl put: sets the value of a key.
 */
#include "request.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define VALUE_MAX ((size_t)64 << 20)

/** Reads the standard input. The caller frees *bytes, also after a failure. */
static int read_value(char **bytes, size_t *len)
{
    size_t capacity = 0;

    while (*len == capacity && *len <= VALUE_MAX) {
        capacity = capacity == VALUE_MAX ? capacity + 1 : capacity ? 2 * capacity : 4096;
        *bytes = kvctl_resize(*bytes, capacity);
        *len += fread(*bytes + *len, 1, capacity - *len, stdin);
    }
    if (ferror(stdin))
        return kvctl_fail(KVCTL_FAILED, "cannot read the value: %s", strerror(errno));
    if (*len > VALUE_MAX)
        return kvctl_fail(KVCTL_FAILED, "the value has more than %s", kvctl_bytes(VALUE_MAX).text);
    return KVCTL_OK;
}

static int read_options(const kvctl *ctl, kv_op *op)
{
    bool absent = kvctl_value(ctl, "if-absent"), present = kvctl_value(ctl, "if-present");
    int code;

    if (absent + present + !!kvctl_value(ctl, "context") > 1)
        return kvctl_usage(ctl, "--if-absent, --if-present and --context exclude each other");
    op->condition = absent ? KV_IF_ABSENT : present ? KV_IF_PRESENT : KV_ALWAYS;
    code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &op->ttl_ms);
    return code == KVCTL_OK ? kvctl_read_quorums(ctl, op) : code;
}

static int put(kv *db, kv_slice key, kv_slice value, kv_op *op)
{
    int err = kv_put(db, key.data, key.len, value.data, value.len, op, NULL);

    /* Only the keyspaces that can have siblings take the flag. */
    if (err == KV_ESIBLINGS && op->context.len == 0) {
        op->flags |= KV_OVERWRITE;
        err = kv_put(db, key.data, key.len, value.data, value.len, op, NULL);
    }
    return kvctl_check(err, "put the key");
}

/** Creates nothing for a put that would then be refused. A new keyspace has no value, and in a
 *  sharded cluster it is not strong, so it takes no conditions. */
static kvctl_access access_for(const kv_op *op)
{
    return op->condition == KV_IF_PRESENT || op->context.len > 0 ? KVCTL_WRITE
           : op->condition == KV_IF_ABSENT                       ? KVCTL_CREATE_ORDERED
                                                                 : KVCTL_CREATE;
}

static int run(kvctl *ctl)
{
    kv_op op = KV_OP_INIT;
    kv_slice key = {NULL, 0}, value = {NULL, 0};
    char *input = NULL, *context = NULL;
    kv *db;
    int code = read_options(ctl, &op);

    if (code == KVCTL_OK)
        code = kvctl_argument_key(ctl, ctl->arguments[0], &key);
    if (code == KVCTL_OK && ctl->argument_count == 2) {
        code = kvctl_argument_bytes(ctl, ctl->arguments[1], &value);
    } else if (code == KVCTL_OK && ctl->shell) {
        code = kvctl_usage(ctl, "in the shell, put needs VALUE");
    } else if (code == KVCTL_OK) {
        code = read_value(&input, &value.len);
        value.data = input;
    }
    /* A get that feeds the standard input may write the context until that input ends. */
    if (code == KVCTL_OK)
        code = kvctl_read_context(ctl, &op, &context);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, access_for(&op), &db);
    if (code == KVCTL_OK)
        code = put(db, key, value, &op);
    free(context);
    free(input);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"ttl", 0, "DURATION", "the value expires after this time, such as 30s or 7d"},
    {"if-absent", 0, NULL, "write only if the key has no value"},
    {"if-present", 0, NULL, "write only if the key has a value"},
    KVCTL_CONTEXT_OPTION,
    KVCTL_WRITE_OPTIONS,
    KVCTL_ESCAPED_OPTION,
    KVCTL_TABLE_FORMAT_OPTION,
    {0},
};

const kvctl_command kvctl_put_command = {
    .name = "put",
    .summary = "set the value of a key",
    .arguments = "KEY [VALUE]",
    .min_arguments = 1,
    .max_arguments = 2,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Sets the value of KEY to VALUE, or to the bytes of the standard input. Creates the\n"
            "store in a directory, and the keyspace, if they are missing. The exit code is 6 if a\n"
            "condition does not hold. In a sharded cluster, conditions need a strong keyspace\n"
            "that exists. --if-present creates nothing.\n",
    .examples = "kvctl put -d data hello world\n"
                "kvctl put -d data -k photos cat <cat.jpg\n"
                "kvctl put -d data --if-absent --ttl 30s lock mine\n"
                "old=$(kvctl get --context seen n) && kvctl put --context seen n $((old * 2))\n",
    .run = run,
};
