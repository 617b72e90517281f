/*
 * kvctl add: adds to the number that a key holds.
 */
#include "kvctl.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static int read_delta(const kvctl *ctl, int64_t *delta)
{
    const char *text = ctl->argument_count == 2 ? ctl->arguments[1] : "1";
    const char *digits = text + (*text == '-' || *text == '+');
    char *end;

    errno = 0;
    *delta = strtoll(text, &end, 10);
    if (*digits >= '0' && *digits <= '9' && !*end && errno == 0)
        return KVCTL_OK;
    return kvctl_usage(ctl, "\"%s\" is not a whole number of 64 bits", text);
}

static void print_sum(const kvctl *ctl, kv_slice key, int64_t sum)
{
    json_t *line;

    if (!ctl->json) {
        printf("%" PRId64 "\n", sum);
        return;
    }
    line = json_object();
    kvctl_json_set_bytes(line, "key", key.data, key.len);
    json_object_set_new(line, "sum", json_integer(sum));
    kvctl_print_json(line);
}

static int run(kvctl *ctl)
{
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    bool present = kvctl_value(ctl, "if-present");
    kv_slice key;
    int64_t delta;
    kv *db;
    int code = read_delta(ctl, &delta);

    op.condition = present ? KV_IF_PRESENT : KV_ALWAYS;
    if (code == KVCTL_OK)
        code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &op.ttl_ms);
    if (code == KVCTL_OK)
        code = kvctl_argument_key(ctl, ctl->arguments[0], &key);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, present ? KVCTL_WRITE : KVCTL_CREATE_ORDERED, &db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_add(db, key.data, key.len, delta, &op, &result), "add to the key");
    if (code == KVCTL_OK)
        print_sum(ctl, key, result.sum);
    if (code == KVCTL_OK && fflush(stdout) != 0) /* a script must not add again unawares */
        code = kvctl_fail(KVCTL_UNCERTAIN, "the number was added, but cannot write the sum: %s",
                          strerror(errno));
    kv_result_free(&result);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"ttl", 0, "DURATION", "a key that is created expires after this time, such as 30s"},
    {"if-present", 0, NULL, "add only if the key has a value"},
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_add_command = {
    .name = "add",
    .summary = "add to the number that a key holds",
    .arguments = "KEY [NUMBER]",
    .min_arguments = 1,
    .max_arguments = 2,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Adds NUMBER, or 1, to the decimal number that KEY holds, and prints the sum. A key\n"
            "without a value counts as 0. Put -- before a negative number. A sharded cluster\n"
            "needs a strong keyspace. After exit code 7, the number may have been added or not.\n",
    .examples = "kvctl add -d data visits\n"
                "kvctl add -d data -- stock -5\n"
                "[ $(kvctl add -k limits --ttl 1m ann) -le 100 ] || echo 'too many requests'\n",
    .run = run,
};
