/*
 * kvctl policy: shows the policies of keyspaces, or changes them by one plan.
 *
 * 1. A field that no option names stays as each keyspace has it.
 */
#include "plan.h"
#include "request.h"

#include <string.h>

/** Reads the options. A field that none names is 0. */
static int read_options(const kvctl *ctl, kv_policy *given)
{
    int code = kvctl_read_policy(ctl, given);

    if (code != KVCTL_OK || !kvctl_value(ctl, "no-ttl"))
        return code;
    if (given->ttl_ms)
        return kvctl_usage(ctl, "--ttl and --no-ttl exclude each other");
    given->ttl_ms = KV_TTL_NONE;
    return KVCTL_OK;
}

static int check_names(const kvctl *ctl, const kvctl_policies *all)
{
    for (int i = 0; i < ctl->argument_count; i++)
        if (!kvctl_policy_of(all, ctl->arguments[i]))
            return kvctl_fail(KVCTL_FAILED, "there is no keyspace \"%s\"", ctl->arguments[i]);
    return KVCTL_OK;
}

static bool is_selected(const kvctl *ctl, const char *name)
{
    for (int i = 0; i < ctl->argument_count; i++)
        if (strcmp(ctl->arguments[i], name) == 0)
            return true;
    return ctl->argument_count == 0 && (!*name || kvctl_value(ctl, "all"));
}

static int show(kvctl *ctl)
{
    kvctl_policies all = {0};
    int code = kvctl_open_store(ctl, KVCTL_READ_FILES);

    if (code == KVCTL_OK && ctl->argument_count == 0 && !kvctl_value(ctl, "all"))
        code = kvctl_list_ring_policies(ctl->store, &all);
    else if (code == KVCTL_OK)
        code = kvctl_list_policies(ctl->store, &all);
    if (code == KVCTL_OK)
        code = check_names(ctl, &all);
    for (size_t i = 0; code == KVCTL_OK && i < all.count; i++)
        if (is_selected(ctl, all.at[i].name))
            kvctl_print_space(ctl, &all.at[i], KVCTL_AS_SET);
    kvctl_free_policies(&all);
    return code;
}

static int add_change(kvctl_draft *d, const kvctl_space *s, const kv_policy *given)
{
    size_t at = d->plan.change_count;
    kv_policy p = s->policy;

    if (at == KV_RING_CHANGES_MAX)
        return kvctl_fail(KVCTL_FAILED,
                          "a plan changes at most %u keyspaces: name them, in several runs",
                          KV_RING_CHANGES_MAX);
    p.n = given->n ? given->n : p.n;
    p.r = given->r ? given->r : p.r;
    p.w = given->w ? given->w : p.w;
    p.ttl_ms = given->ttl_ms ? given->ttl_ms : p.ttl_ms;
    if (p.mode != KV_AP && (p.r != s->policy.r || p.w != s->policy.w))
        return kvctl_fail(KVCTL_FAILED, "keyspace %s is %s", kvctl_space_title(s->name),
                          p.mode == KV_STRONG ? "strong, so its quorums can only be most; "
                                                "name only keyspaces that are not strong"
                                              : "serializable, so its quorums can only be most");
    d->wanted[at] = p;
    d->changes[at] = (kv_ring_change){.size = sizeof *d->changes,
                                      .what = KV_RING_POLICY,
                                      .space = s->name,
                                      .policy = &d->wanted[at]};
    d->plan.change_count++;
    return KVCTL_OK;
}

/** Returns the replicas before a change, or 0 if it keeps the replicas and the quorums. */
static uint8_t replicas_before(const kvctl_draft *d, const kv_ring_change *c)
{
    const kv_policy *old = kvctl_policy_of(&d->policies, c->space), *p = c->policy;

    return p->n != old->n || p->r != old->r || p->w != old->w ? old->n : 0;
}

/** kv_ring_plan() has the same rule, but does not name the keyspaces. */
static int check_same_replicas(const kvctl_draft *d)
{
    const kv_ring_change *end = d->changes + d->plan.change_count;
    uint8_t first = 0;
    bool differ = false;

    for (const kv_ring_change *c = d->changes; c < end; c++) {
        uint8_t n = replicas_before(d, c);

        first = first ? first : n;
        differ = differ || (n && n != first);
    }
    if (!differ)
        return KVCTL_OK;
    for (const kv_ring_change *c = d->changes; c < end; c++)
        if (replicas_before(d, c))
            kvctl_note("keyspace %s has replicas=%d", kvctl_space_title(c->space),
                       replicas_before(d, c));
    return kvctl_fail(
        KVCTL_FAILED,
        "the keyspaces of one plan must have the same number of replicas: run kvctl "
        "policy once for each number, and name its keyspaces ('' is the default one)");
}

static int check_serializable(const kvctl *ctl, const kv_policy *given)
{
    if (given->ttl_ms)
        return kvctl_fail(KVCTL_FAILED, "cannot change a policy: in a serializable cluster, a "
                                        "keyspace keeps the --ttl with which it was created");
    for (int i = 0; i < ctl->argument_count; i++)
        if (*ctl->arguments[i])
            return kvctl_fail(KVCTL_FAILED, "cannot change a policy: the keyspaces of a "
                                            "serializable cluster share their replicas; use --all");
    return KVCTL_OK;
}

static int fill(kvctl *ctl, kvctl_draft *d)
{
    kv_policy given = KV_POLICY_INIT;
    int code = read_options(ctl, &given);

    if (kvctl_value(ctl, "dir") && d->members.count > 1)
        return kvctl_fail(
            KVCTL_FAILED,
            "cannot change a policy: %s is one of %zu nodes; start them, and use --seeds",
            kvctl_value(ctl, "dir"), d->members.count);
    if (code == KVCTL_OK && kvctl_is_serializable(d->db))
        code = check_serializable(ctl, &given);
    if (code == KVCTL_OK)
        code = check_names(ctl, &d->policies);
    for (size_t i = 0; code == KVCTL_OK && i < d->policies.count; i++)
        if (is_selected(ctl, d->policies.at[i].name))
            code = add_change(d, &d->policies.at[i], &given);
    return code == KVCTL_OK ? check_same_replicas(d) : code;
}

static int run(kvctl *ctl)
{
    kv_policy given = KV_POLICY_INIT;
    int code = read_options(ctl, &given);

    if (code != KVCTL_OK)
        return code;
    if (ctl->argument_count > 0 && kvctl_value(ctl, "all"))
        return kvctl_usage(ctl, "--all and the names of keyspaces exclude each other");
    if (!given.ttl_ms && !kvctl_policy_needs_cluster(&given))
        return show(ctl);
    code = kvctl_open_store(ctl, KVCTL_WRITE);
    if (code != KVCTL_OK)
        return code;
    if (!kvctl_is_placed(ctl->store))
        return kvctl_fail(
            KVCTL_FAILED,
            "cannot change a policy: %s is a standalone store, not a node; kvctl dump "
            "and kvctl load --placed make a node of it",
            kvctl_value(ctl, "dir"));
    return kvctl_change_ring(ctl, fill);
}

static const kvctl_option OPTIONS[] = {
    {"replicas", 0, "NUMBER", "the replication factor"},
    {"read-quorum", 0, "COUNT", "replicas that answer a read: a number, most or all"},
    {"write-quorum", 0, "COUNT", "replicas that store a write"},
    {"ttl", 0, "DURATION", "values that are put from now on expire after this time"},
    {"no-ttl", 0, NULL, "they do not expire"},
    {"all", 0, NULL, "all keyspaces, including the default one"},
    KVCTL_CHANGE_OPTIONS,
    {0},
};

const kvctl_command kvctl_policy_command = {
    .name = "policy",
    .summary = "show or change the replicas, quorums and expiry of keyspaces",
    .arguments = "[KEYSPACE]...",
    .max_arguments = KV_RING_CHANGES_MAX,
    .shared = KVCTL_TARGET,
    .options = OPTIONS,
    .help = "Shows the policy of each KEYSPACE, or changes the parts of it that the options name.\n"
            "No name, or an empty one, stands for the default keyspace. Change keyspaces that\n"
            "share batches in one command. With --dir, a change needs the only node of a cluster,\n"
            "which must not run. The policies of a standalone store are fixed. In a\n"
            "serializable cluster only --replicas can change, for all keyspaces together.\n"
            "\nThe command shows its plan, asks, and waits until the data has moved. The cluster\n"
            "serves meanwhile. The plan goes on if kvctl is interrupted; see kvctl abort.\n"
            "Nodes and programs still start with their old options.\n",
    .examples = "kvctl policy --all\n"
                "kvctl policy --all --replicas 3\n"
                "kvctl policy sessions carts --ttl 12h\n",
    .run = run,
};
