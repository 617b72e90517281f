/*
 * kvctl explain: shows the nodes that may store a key, and the version that each one has.
 */
#include "cluster.h"

#include <string.h>
#include <time.h>

static const char *role_of(const kv_replica *r)
{
    return r->role == KV_PRIMARY ? "primary" : "fallback";
}

static const char *content_of(const kv_replica *r)
{
    if (r->answer == KV_ENOTFOUND)
        return "nothing";
    if (r->answer != KV_OK)
        return "unknown";
    if (r->values == 0)
        return r->expired ? "expired" : "deleted";
    return r->values == 1 ? "value" : "siblings";
}

static void print_version(const kv_replica *r)
{
    time_t seconds = (time_t)(r->written_ms / 1000);
    char written[32] = "";
    struct tm utc;

    if (gmtime_r(&seconds, &utc))
        strftime(written, sizeof written, "%Y-%m-%dT%H:%M:%SZ", &utc);
    printf("%-8s  " KVCTL_ID "  %-20s  %s\n", content_of(r), r->version, written,
           kvctl_bytes(r->bytes).text);
}

static void print_table(const kv_replica *replicas, size_t count)
{
    size_t width = strlen("ADDRESS");

    for (size_t i = 0; i < count; i++)
        if (strlen(replicas[i].address) > width)
            width = strlen(replicas[i].address);
    printf("%-16s  %-*s  %-8s  %-7s  %-8s  %-16s  %-20s  SIZE\n", "NODE", (int)width, "ADDRESS",
           "ROLE", "STATE", "HAS", "VERSION", "WRITTEN");
    for (const kv_replica *r = replicas; r < replicas + count; r++) {
        printf(KVCTL_ID "  ", r->node);
        kvctl_print_cell(r->address, width);
        printf("%-8s  %-7s  ", role_of(r), kvctl_state_name(r->state));
        if (r->answer == KV_OK)
            print_version(r);
        else
            puts(r->answer == KV_ENOTFOUND ? content_of(r) : kv_strerror(r->answer));
    }
}

json_t *kvctl_json_replica(const kv_replica *r)
{
    json_t *line = json_pack("{so ss ss ss}", "node", kvctl_json_id(r->node), "role", role_of(r),
                             "state", kvctl_state_name(r->state), "has", content_of(r));

    kvctl_json_set_bytes(line, "address", r->address, strlen(r->address));
    if (r->answer == KV_OK) {
        json_object_set_new(line, "values", json_integer(r->values));
        json_object_set_new(line, "version", json_sprintf(KVCTL_ID, r->version));
        json_object_set_new(line, "written_ms", json_integer(r->written_ms));
        json_object_set_new(line, "bytes", json_integer((json_int_t)r->bytes));
    } else if (r->answer != KV_ENOTFOUND) {
        json_object_set_new(line, "error", json_string(kv_strerror(r->answer)));
    }
    return line;
}

static int run(kvctl *ctl)
{
    kv_replica replicas[KVCTL_REPLICAS_MAX];
    size_t count = sizeof replicas / sizeof *replicas, capacity = count;
    kv_slice key;
    kv *db;
    int code = kvctl_argument_bytes(ctl, ctl->arguments[0], &key);

    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code != KVCTL_OK)
        return code;
    for (size_t i = 0; i < count; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    code = kvctl_check(kv_explain(db, key.data, key.len, NULL, replicas, &count), "find the key");
    if (code != KVCTL_OK)
        return code;
    count = count < capacity ? count : capacity;
    if (!ctl->json)
        print_table(replicas, count);
    for (size_t i = 0; ctl->json && i < count; i++)
        kvctl_print_json(kvctl_json_replica(&replicas[i]));
    return KVCTL_OK;
}

static const kvctl_option OPTIONS[] = {KVCTL_ESCAPED_OPTION, {0}};

const kvctl_command kvctl_explain_command = {
    .name = "explain",
    .summary = "show which nodes have a key, and in which version",
    .arguments = "KEY",
    .min_arguments = 1,
    .max_arguments = 1,
    .shared = KVCTL_CLUSTER | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Lists the primary and fallback replicas of KEY, and what each one has. Replicas with\n"
            "the same version are equal. The command repairs nothing.\n",
    .examples = "kvctl explain -s 10.0.0.1:7000 --key-file cluster.key hello\n",
    .run = run,
};
