/*
 * kvctl delete: deletes a key.
 */
#include "request.h"

#include <stdlib.h>

static int run(kvctl *ctl)
{
    kv_op op = KV_OP_INIT;
    char *context = NULL;
    kv_slice key;
    kv *db;
    int code = kvctl_argument_bytes(ctl, ctl->arguments[0], &key);

    if (code == KVCTL_OK)
        code = kvctl_read_quorums(ctl, &op);
    if (code == KVCTL_OK)
        code = kvctl_read_context(ctl, &op, &context);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_WRITE, &db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_delete(db, key.data, key.len, &op, NULL), "delete the key");
    free(context);
    return code;
}

static const kvctl_option OPTIONS[] = {
    KVCTL_CONTEXT_OPTION,
    KVCTL_WRITE_OPTIONS,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_delete_command = {
    .name = "delete",
    .summary = "delete a key",
    .arguments = "KEY",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Deletes KEY and its value. It is no error if the key has none.\n",
    .examples = "kvctl delete -d data hello\n",
    .run = run,
};
