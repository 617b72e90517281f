/*
 * kvctl remove, replace, weight and zone: each makes a plan, shows it, commits it, and follows it.
 * kvctl policy takes the same course (plan.h).
 *
 * 1. The plan that is committed is the one that was shown. If the ring has changed in between, the
 *    cluster refuses it.
 * 2. The members and policies decide whether a plan has succeeded, not its id: the cluster may
 *    abort a plan, and begin the next one, between two checks.
 */
#include "plan.h"

#include <stdlib.h>
#include <string.h>

#define MOVES_SHOWN 20 /* in text; JSON has all */

static kv_ring_change *add_change(kvctl_draft *d, uint8_t what, const kv_member *member)
{
    kv_ring_change *change = &d->changes[d->plan.change_count++];

    *change = (kv_ring_change)KV_RING_CHANGE_INIT;
    change->what = what;
    change->node = member->node;
    return change;
}

/** Returns whether the members and the policies are as the plan leaves them. */
static bool is_in_effect(const kvctl_draft *d, const kvctl_policies *now)
{
    for (const kv_ring_change *c = d->changes; c < d->changes + d->plan.change_count; c++) {
        const kv_member *m = kvctl_member_with(&d->members, c->node);
        const kv_policy *p = c->space ? kvctl_policy_of(now, c->space) : NULL;

        if (c->what == KV_RING_POLICY   ? !p || !kvctl_same_policy(p, c->policy)
            : c->what == KV_RING_WEIGHT ? !m || m->weight != c->weight
            : c->what == KV_RING_ZONE   ? !m || strcmp(m->zone, c->zone) != 0
                                        : m != NULL)
            return false;
    }
    return true;
}

/* --- Showing a plan ------------------------------------------------------------------------ */

static const char *const VERBS[] = {[KV_RING_WEIGHT] = "weight",
                                    [KV_RING_ZONE] = "zone",
                                    [KV_RING_REMOVE] = "remove",
                                    [KV_RING_REPLACE] = "replace",
                                    [KV_RING_POLICY] = "policy"};

static void print_policies(const kvctl_draft *d, const kv_ring_change *c)
{
    const kv_policy *old = kvctl_policy_of(&d->policies, c->space);
    bool stays = kvctl_same_policy(old, c->policy);

    fputs(stays ? "Keep keyspace " : "Change keyspace ", stdout);
    kvctl_print_text(stdout, kvctl_space_title(c->space));
    kvctl_print_policy(stays ? " at " : "\n  from  ", old, KVCTL_AS_SET);
    if (!stays)
        kvctl_print_policy("  to    ", c->policy, KVCTL_AS_SET);
}

static void print_change(const kvctl_draft *d, const kv_ring_change *c)
{
    fputs(c->what == KV_RING_REMOVE    ? "Remove "
          : c->what == KV_RING_REPLACE ? "Replace "
                                       : "Give ",
          stdout);
    kvctl_print_member(&d->members, c->node);
    if (c->what == KV_RING_WEIGHT) {
        printf(" the weight %u", (unsigned)c->weight);
    } else if (c->what == KV_RING_ZONE) {
        fputs(" the zone \"", stdout);
        kvctl_print_text(stdout, c->zone);
        putchar('"');
    } else if (c->what == KV_RING_REPLACE) {
        fputs(" by ", stdout);
        kvctl_print_member(&d->members, c->newcomer);
    }
    puts(".");
}

static void print_text(const kvctl_draft *d)
{
    const kv_plan *p = &d->plan;

    for (size_t i = 0; i < p->change_count; i++)
        (d->changes[i].space ? print_policies : print_change)(d, &d->changes[i]);
    if (p->move_count == 0)
        puts("No data moves.");
    else
        printf("This moves about %s, in about %" PRIu64 " s:\n", kvctl_bytes(p->bytes).text,
               p->seconds);
    for (size_t i = 0; i < p->move_count && i < MOVES_SHOWN; i++) {
        const kv_ring_move *move = &p->moves[i];

        /* The plan counts a partition once in each keyspace, unlike kvctl status. */
        printf("  %5.1f%%%s  %10s  ", 100.0 * (double)move->partitions / (double)p->partitions,
               d->changes[0].what == KV_RING_POLICY ? " of the moved data" : "",
               kvctl_bytes(move->bytes).text);
        if (move->from)
            kvctl_print_member(&d->members, move->from);
        else
            fputs("further replicas", stdout);
        fputs(" -> ", stdout);
        kvctl_print_member(&d->members, move->to);
        putchar('\n');
    }
    if (p->move_count > MOVES_SHOWN)
        printf("  and between %zu more pairs of nodes\n", p->move_count - MOVES_SHOWN);
    puts("Replicas after the plan:");
    kvctl_print_redundancy(&d->spaces);
}

static void set_policies(json_t *object, const kvctl_draft *d, const kv_ring_change *c)
{
    json_object_set_new(
        object, "from",
        kvctl_json_policy(c->space, kvctl_policy_of(&d->policies, c->space), KVCTL_AS_SET));
    json_object_set_new(object, "to", kvctl_json_policy(c->space, c->policy, KVCTL_AS_SET));
}

static void print_json(const kvctl_draft *d)
{
    const kv_plan *p = &d->plan;
    json_t *changes = json_array(), *moves = json_array();

    for (const kv_ring_change *c = d->changes; c < d->changes + p->change_count; c++) {
        json_t *one = json_pack("{ss so}", "what", VERBS[c->what], "node", kvctl_json_id(c->node));

        if (c->what == KV_RING_WEIGHT)
            json_object_set_new(one, "weight", json_integer(c->weight));
        else if (c->what == KV_RING_ZONE)
            kvctl_json_set_bytes(one, "zone", c->zone, strlen(c->zone));
        else if (c->what == KV_RING_REPLACE)
            json_object_set_new(one, "newcomer", kvctl_json_id(c->newcomer));
        else if (c->what == KV_RING_POLICY)
            set_policies(one, d, c);
        json_array_append_new(changes, one);
    }
    for (size_t i = 0; i < p->move_count; i++)
        json_array_append_new(moves,
                              json_pack("{so so sI sI}", "from", kvctl_json_id(p->moves[i].from),
                                        "to", kvctl_json_id(p->moves[i].to), "partitions",
                                        (json_int_t)p->moves[i].partitions, "bytes",
                                        (json_int_t)p->moves[i].bytes));
    kvctl_print_json(json_pack("{so so sI sI sI so sI so so}", "id", kvctl_json_id(p->id),
                               "changes", changes, "partitions", (json_int_t)p->partitions, "bytes",
                               (json_int_t)p->bytes, "seconds", (json_int_t)p->seconds, "full_node",
                               kvctl_json_id(p->full_node), "missing_bytes",
                               (json_int_t)p->missing_bytes, "moves", moves, "keyspaces",
                               kvctl_json_redundancy(&d->spaces)));
}

static void warn_of_dead_members(const kvctl_draft *d)
{
    for (const kv_member *m = d->members.at; m < d->members.at + d->members.count; m++)
        if (m->state == KV_MEMBER_DEAD && m->weight > 0)
            kvctl_note("node " KVCTL_ID " is dead, so the cluster refuses this plan or cannot "
                       "complete it: start the node, or see kvctl lose",
                       m->node);
}

/* --- Carrying it out ----------------------------------------------------------------------- */

static int calculate(kvctl_draft *d)
{
    size_t capacity;
    int err;

    d->plan.changes = d->changes;
    d->plan.move_count = MOVES_SHOWN;
    do {
        capacity = d->plan.move_count;
        d->plan.moves = kvctl_resize(d->plan.moves, capacity * sizeof *d->plan.moves);
        for (size_t i = 0; i < capacity; i++)
            d->plan.moves[i] = (kv_ring_move)KV_RING_MOVE_INIT;
        err = kv_ring_plan(d->db, &d->plan, NULL);
    } while (err == KV_OK && d->plan.move_count > capacity);
    if (err != KV_OK)
        return kvctl_check(err, "make the plan");
    return kvctl_list_redundancy(d->db, d->changes, d->plan.change_count, NULL, &d->spaces);
}

static int await_end(kvctl_draft *d)
{
    kvctl_follower f = {0};
    kvctl_policies now = {0};
    const kv_ring_status *r = &f.ring;
    int code;

    while ((code = kvctl_follow(d->db, &f)) == KVCTL_OK &&
           (r->epoch <= d->plan.epoch ||
            (r->plan == d->plan.id && (r->stage == KV_RING_MOVING || r->stage == KV_RING_TURNED))))
        kvctl_pause();
    if (code == KVCTL_OK)
        code = kvctl_list_members(d->db, &d->members);
    if (code == KVCTL_OK)
        code = kvctl_list_ring_policies(d->db, &now);
    if (code == KVCTL_OK && !is_in_effect(d, &now))
        code = kvctl_fail(KVCTL_FAILED, "the plan was aborted; see kvctl status");
    if (code == KVCTL_OK)
        kvctl_note("the plan is complete");
    kvctl_free_policies(&now);
    return code;
}

static int carry_out(kvctl *ctl, kvctl_draft *d)
{
    bool go;
    int code = calculate(d);

    if (code != KVCTL_OK)
        return code;
    (ctl->json ? print_json : print_text)(d);
    if (is_in_effect(d, &d->policies)) {
        kvctl_note("the cluster is like this already");
        return KVCTL_OK;
    }
    kvctl_warn_of_redundancy(&d->spaces);
    if (d->changes[0].what == KV_RING_POLICY)
        kvctl_warn_of_policies(&d->policies, &d->plan);
    if (d->plan.full_node)
        kvctl_note("warning: node " KVCTL_ID
                   " lacks about %s of disk space for this plan, so it would refuse puts, and the "
                   "plan may not end; free space, or add a node first",
                   d->plan.full_node, kvctl_bytes(d->plan.missing_bytes).text);
    warn_of_dead_members(d);
    code = kvctl_confirm(ctl, &go);
    if (!go)
        return code;
    code = kvctl_check(kv_ring_commit(d->db, &d->plan, NULL), "commit the plan");
    return code != KVCTL_OK || kvctl_value(ctl, "no-wait") ? code : await_end(d);
}

int kvctl_change_ring(kvctl *ctl, int (*fill)(kvctl *ctl, kvctl_draft *d))
{
    kvctl_draft d = {.plan = KV_PLAN_INIT};
    int code = kvctl_open(ctl, KVCTL_WRITE, &d.db);

    if (code == KVCTL_OK)
        code = kvctl_list_members(d.db, &d.members);
    if (code == KVCTL_OK)
        code = kvctl_list_ring_policies(d.db, &d.policies);
    if (code == KVCTL_OK)
        code = fill(ctl, &d);
    if (code == KVCTL_OK)
        code = carry_out(ctl, &d);
    kvctl_free_policies(&d.policies);
    free(d.spaces.at);
    free(d.plan.moves);
    free(d.members.at);
    return code;
}

/* --- The commands -------------------------------------------------------------------------- */

static int fill_remove(kvctl *ctl, kvctl_draft *d)
{
    for (int i = 0; i < ctl->argument_count; i++) {
        const kv_member *m;
        int code = kvctl_find_member(&d->members, ctl->arguments[i], KVCTL_ONLY_ONE, &m);

        if (code != KVCTL_OK)
            return code;
        add_change(d, KV_RING_REMOVE, m);
    }
    return KVCTL_OK;
}

static int fill_replace(kvctl *ctl, kvctl_draft *d)
{
    const kv_member *old, *newcomer;
    int code = kvctl_find_member(&d->members, ctl->arguments[0], KVCTL_SILENT_ONE, &old);

    if (code == KVCTL_OK)
        code = kvctl_find_member(&d->members, ctl->arguments[1], KVCTL_LIVING_ONE, &newcomer);
    if (code != KVCTL_OK)
        return code;
    if (old == newcomer)
        return kvctl_usage(ctl, "OLD and NEW are the same member");
    if (old->weight == 0)
        return kvctl_fail(KVCTL_FAILED,
                          "node " KVCTL_ID " has no share that another could take; see %s",
                          old->node, old->state == KV_MEMBER_ALIVE ? "kvctl remove" : "kvctl lose");
    if (newcomer->weight == 0) {
        add_change(d, KV_RING_REPLACE, old)->newcomer = newcomer->node;
    } else {
        /* A node gets a share as soon as it joins, and KV_RING_REPLACE then refuses it. */
        add_change(d, KV_RING_REMOVE, old);
        if (newcomer->weight != old->weight)
            add_change(d, KV_RING_WEIGHT, newcomer)->weight = old->weight;
    }
    return KVCTL_OK;
}

static int fill_weight(kvctl *ctl, kvctl_draft *d)
{
    const char *text = ctl->arguments[1];
    unsigned long weight = strtoul(text, NULL, 10);
    const kv_member *m;
    int code;

    if (!*text || text[strspn(text, "0123456789")] || weight > UINT16_MAX)
        return kvctl_usage(ctl, "the weight is \"%s\", not a number from 0 to 65535", text);
    code = kvctl_find_member(&d->members, ctl->arguments[0], KVCTL_LIVING_ONE, &m);
    if (code == KVCTL_OK)
        add_change(d, KV_RING_WEIGHT, m)->weight = (uint16_t)weight;
    return code;
}

static int fill_zone(kvctl *ctl, kvctl_draft *d)
{
    const kv_member *m;
    int code = kvctl_find_member(&d->members, ctl->arguments[0], KVCTL_LIVING_ONE, &m);

    if (code == KVCTL_OK)
        add_change(d, KV_RING_ZONE, m)->zone = ctl->arguments[1];
    return code;
}

static int run_remove(kvctl *ctl)
{
    return kvctl_change_ring(ctl, fill_remove);
}

static int run_replace(kvctl *ctl)
{
    return kvctl_change_ring(ctl, fill_replace);
}

static int run_weight(kvctl *ctl)
{
    return kvctl_change_ring(ctl, fill_weight);
}

static int run_zone(kvctl *ctl)
{
    return kvctl_change_ring(ctl, fill_zone);
}

static const kvctl_option OPTIONS[] = {KVCTL_CHANGE_OPTIONS, {0}};

#define HOW                                                                                     \
    "\nA node is named by its id or address, as in kvctl status. The command shows its plan,\n" \
    "the replicas that each keyspace has left, and the share of keys with none. It then\n"      \
    "asks, and waits until the data has moved. The plan goes on if kvctl is interrupted.\n"

const kvctl_command kvctl_remove_command = {
    .name = "remove",
    .summary = "move the data of nodes to the others, and remove them",
    .arguments = "NODE...",
    .min_arguments = 1,
    .max_arguments = KV_RING_CHANGES_MAX,
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Removes nodes from the cluster. Their kvctl serve then ends. A node that does not\n"
            "run must be declared lost first: see kvctl lose.\n" HOW,
    .examples = "kvctl remove 10.0.0.4:7000\n"
                "kvctl remove --yes 5d1c0c2f7a3e9b04\n",
    .run = run_remove,
};

const kvctl_command kvctl_replace_command = {
    .name = "replace",
    .summary = "replace a node with another member",
    .arguments = "OLD NEW",
    .min_arguments = 2,
    .max_arguments = 2,
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Removes the node OLD, and gives its weight to the member NEW. If OLD does not run,\n"
            "declare it lost first. A new node at the address of a dead one replaces it by\n"
            "itself, and only kvctl lose is needed.\n" HOW,
    .examples = "kvctl replace 10.0.0.3:7000 10.0.0.4:7000\n",
    .run = run_replace,
};

const kvctl_command kvctl_weight_command = {
    .name = "weight",
    .summary = "change a node's share of the data",
    .arguments = "NODE WEIGHT",
    .min_arguments = 2,
    .max_arguments = 2,
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Sets the weight of NODE, from 0 to 65535. The usual weight is 100. With 0, the node\n"
            "remains a member without data.\n" HOW,
    .examples = "kvctl weight --dry-run 10.0.0.4:7000 200\n",
    .run = run_weight,
};

const kvctl_command kvctl_zone_command = {
    .name = "zone",
    .summary = "put a node into another zone",
    .arguments = "NODE ZONE",
    .min_arguments = 2,
    .max_arguments = 2,
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Sets the zone of NODE. The replicas of a key are spread over the zones.\n" HOW,
    .examples = "kvctl zone 10.0.0.4:7000 rack2\n",
    .run = run_zone,
};
