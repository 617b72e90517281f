/*
 * kvctl keyspaces: lists, creates and drops named keyspaces.
 */
#include "cluster.h"
#include "request.h"

#include <inttypes.h>
#include <string.h>

static int list(kvctl *ctl)
{
    kvctl_policies all = {0};
    kv *db;
    int code = kvctl_open(ctl, KVCTL_READ, &db);

    if (code == KVCTL_OK)
        code = kvctl_list_policies(ctl->store, &all);
    for (size_t i = 1; i < all.count; i++)
        kvctl_print_space(ctl, &all.at[i], KVCTL_AS_NUMBERS);
    kvctl_free_policies(&all);
    return code;
}

static void print_value(char *text, size_t size, uint64_t value, bool is_quorum)
{
    if (is_quorum && value >= KV_QUORUM)
        snprintf(text, size, "%s", value == KV_ALL ? "all" : "most");
    else
        snprintf(text, size, "%" PRIu64, value);
}

/** Warns if an option differs from the stored policy. given 0: the option was not given. */
static void warn_of_option(const char *name, const char *option, uint64_t has, uint64_t given)
{
    bool is_quorum = strstr(option, "quorum");
    char stored[24], requested[24];

    if (given == 0 || given == has)
        return;
    print_value(stored, sizeof stored, has, is_quorum);
    print_value(requested, sizeof requested, given, is_quorum);
    kvctl_note("warning: keyspace %s exists with another policy, so an option has no effect: %s "
               "(stored %s, requested %s); kvctl policy changes it",
               name, option, stored, requested);
}

/** kv_space() ignores these fields once a plan has changed the policy of the keyspace. */
static void warn_if_ignored(kv *space, const char *name, const kv_policy *given)
{
    kv_policy has = KV_POLICY_INIT;

    if (kv_space_policy(space, &has) != KV_OK)
        return;
    warn_of_option(name, "--replicas", has.n, given->n);
    warn_of_option(name, "--read-quorum", has.r, given->r);
    warn_of_option(name, "--write-quorum", has.w, given->w);
    warn_of_option(name, "--ttl in ms", has.ttl_ms, given->ttl_ms);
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
    if (code == KVCTL_OK && has_policy)
        warn_if_ignored(space, name, &p);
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
            "its keys. In a cluster, a keyspace that is created without --replicas gets as many\n"
            "as the default keyspace. In a sharded one, kvctl policy changes a policy later.\n",
    .examples = "kvctl keyspaces -d data\n"
                "kvctl keyspaces -d data create sessions --ttl 12h\n"
                "kvctl keyspaces -d data drop sessions --yes\n",
    .run = run,
};
