/*
 * kvctl touch: renews or removes the time to live of a key.
 */
#include "request.h"

#include <stdlib.h>

static int touch(const kvctl *ctl, kv *db, kv_slice key, const kv_op *op)
{
    kv_result result = KV_RESULT_INIT;
    int err = kv_touch(db, key.data, key.len, op, &result);
    int code = kvctl_check(err, "set the time to live");

    /* The touch has made a new version, and the next renewal has to name that. */
    if (code == KVCTL_OK)
        code = kvctl_save_context(ctl, result.context);
    kv_result_free(&result);
    return err == KV_ENOTFOUND ? KVCTL_NO : code;
}

static int run(kvctl *ctl)
{
    kv_op op = KV_OP_INIT;
    char *context = NULL;
    kv_slice key;
    kv *db;
    int code;

    if (!kvctl_value(ctl, "ttl") == !kvctl_value(ctl, "no-ttl"))
        return kvctl_usage(ctl, "touch needs --ttl or --no-ttl, and only one of them");
    op.ttl_ms = KV_TTL_NONE;
    code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &op.ttl_ms);
    if (code == KVCTL_OK)
        code = kvctl_argument_key(ctl, ctl->arguments[0], &key);
    if (code == KVCTL_OK)
        code = kvctl_read_context(ctl, &op, &context);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_WRITE, &db);
    if (code == KVCTL_OK)
        code = touch(ctl, db, key, &op);
    free(context);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"ttl", 0, "DURATION", "the value expires this long from now, such as 30s or 7d"},
    {"no-ttl", 0, NULL, "the value does not expire"},
    {"context", 0, "FILE", "touch only the version in FILE, and write the new one to it"},
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_touch_command = {
    .name = "touch",
    .summary = "renew or remove the time to live of a key",
    .arguments = "KEY",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Gives the value of KEY a new time to live, or none. It creates nothing: the exit code\n"
        "is 1 if the key has no value. It is 6 if the key was written since get --context. A\n"
        "sharded cluster needs a strong keyspace.\n",
    .examples = "kvctl touch -d data --ttl 30m session:ann || echo 'log in again'\n"
                "kvctl touch -d data --no-ttl session:ann\n",
    .run = run,
};
