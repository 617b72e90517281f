/*
 * kvctl keyspaces: lists, creates and drops named keyspaces.
 */
#include "request.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char *kind_of(const kv_space_info *s)
{
    return s->mode == KV_STRONG         ? "strong"
           : s->conflict == KV_SIBLINGS ? "siblings"
                                        : "last-write-wins";
}

/** Returns the number of replicas that an r or w of the policy stands for. */
static int replicas(const kv_space_info *s, uint8_t count)
{
    return count == KV_ALL ? s->n : count == KV_QUORUM || count == 0 ? s->n / 2 + 1 : count;
}

static void print_space(const kvctl *ctl, const kv_space_info *s)
{
    uint64_t ttl_ms = s->ttl_ms == KV_TTL_NONE ? 0 : s->ttl_ms;
    json_t *object;

    if (!ctl->json) {
        kvctl_print_escaped(stdout, s->name, strlen(s->name));
        if (s->n > 0)
            printf("\treplicas=%d r=%d w=%d %s", s->n, replicas(s, s->r), replicas(s, s->w),
                   kind_of(s));
        if (ttl_ms > 0)
            printf("%cttl=%" PRIu64 "ms", s->n > 0 ? ' ' : '\t', ttl_ms);
        putchar('\n');
        return;
    }
    object = json_object();
    kvctl_json_set_bytes(object, "name", s->name, strlen(s->name));
    if (s->n > 0) {
        json_object_set_new(object, "replicas", json_integer(s->n));
        json_object_set_new(object, "r", json_integer(replicas(s, s->r)));
        json_object_set_new(object, "w", json_integer(replicas(s, s->w)));
        json_object_set_new(object, "kind", json_string(kind_of(s)));
    }
    if (ttl_ms > 0)
        json_object_set_new(object, "ttl_ms", json_integer((json_int_t)ttl_ms));
    kvctl_print_json(object);
}

static int list(kvctl *ctl)
{
    kv_space_info *spaces = NULL;
    size_t count = 0;
    kv *db;
    int code = kvctl_open(ctl, KVCTL_READ, &db);

    if (code == KVCTL_OK)
        code = kvctl_list_spaces(db, &spaces, &count);
    for (size_t i = 0; i < count; i++)
        print_space(ctl, &spaces[i]);
    free(spaces);
    return code;
}

static int create(kvctl *ctl, const char *name)
{
    kv_policy p = KV_POLICY_INIT;
    kv *db, *space = NULL;
    int code = kvctl_read_policy(ctl, &p);
    bool needs_cluster = kvctl_policy_needs_cluster(&p);
    bool has_policy = p.ttl_ms || needs_cluster;

    if (code == KVCTL_OK)
        code = kvctl_check_space_name(ctl, name);
    if (code == KVCTL_OK) /* a new store would be ordered, and refuse the policy */
        code = kvctl_open(ctl, needs_cluster ? KVCTL_WRITE : KVCTL_CREATE, &db);
    if (code == KVCTL_FAILED && needs_cluster && kvctl_value(ctl, "dir"))
        kvctl_note("this policy is for a cluster, so no store is created for it");
    if (code == KVCTL_OK)
        code = kvctl_check(kv_space(db, name, has_policy ? &p : NULL, &space), "create %s", name);
    kv_close(space);
    return code;
}

static int drop(kvctl *ctl, const char *name)
{
    kv *db;
    int code;

    if (!kvctl_value(ctl, "yes"))
        return kvctl_usage(ctl, "drop deletes all keys of %s for good, so it needs --yes", name);
    code = kvctl_open(ctl, KVCTL_WRITE, &db);
    return code == KVCTL_OK ? kvctl_check(kv_space_drop(db, name), "drop %s", name) : code;
}

static int run(kvctl *ctl)
{
    const char *verb = ctl->argument_count > 0 ? ctl->arguments[0] : "list";
    bool has_name = ctl->argument_count == 2;

    if (strcmp(verb, "list") == 0 && !has_name)
        return list(ctl);
    if (strcmp(verb, "create") == 0 && has_name)
        return create(ctl, ctl->arguments[1]);
    if (strcmp(verb, "drop") == 0 && has_name)
        return drop(ctl, ctl->arguments[1]);
    return kvctl_usage(ctl, "keyspaces takes list, create NAME or drop NAME");
}

static const kvctl_option OPTIONS[] = {
    KVCTL_POLICY_OPTIONS,
    {"yes", 'y', NULL, "drop: confirms the loss of all keys"},
    {0},
};

const kvctl_command kvctl_keyspaces_command = {
    .name = "keyspaces",
    .summary = "list, create or drop keyspaces",
    .arguments = "[list | create NAME | drop NAME]",
    .max_arguments = 2,
    .words = "list create drop",
    .shared = KVCTL_TARGET,
    .options = OPTIONS,
    .help = "Lists the named keyspaces with their policies, creates one, or drops one with all\n"
            "its keys. A policy cannot be changed later. In a cluster, a keyspace that is created\n"
            "without any option of a policy gets that of the default keyspace.\n",
    .examples = "kvctl keyspaces -d data\n"
                "kvctl keyspaces -d data create sessions --ttl 12h\n"
                "kvctl keyspaces -d data drop sessions --yes\n",
    .run = run,
};
