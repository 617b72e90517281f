/*
 * kvctl lose and abort: the two ways to end a cluster's wait for a node. Each shows first what it
 * gives up.
 */
#include "cluster.h"

#include <stdlib.h>

#define LOSS_KNOWN_MS 10000 /* longest wait until this client has the ring with the loss */
#define NEW_MEMBER_MS 5000  /* longest wait until this client hears of a member that runs */

typedef struct loss {
    kv *db;
    kvctl_members members;
    uint64_t nodes[KV_RING_CHANGES_MAX];
    size_t count;
    kvctl_redundancy spaces; /* after the loss */
} loss;

static int choose(const kvctl *ctl, loss *l)
{
    for (int i = 0; i < ctl->argument_count; i++) {
        const kv_member *m;
        int code = kvctl_find_member(&l->members, ctl->arguments[i], KVCTL_SILENT_ONE, &m);

        if (code != KVCTL_OK)
            return code;
        if (m->state == KV_MEMBER_ALIVE)
            return kvctl_fail(KVCTL_UNAVAILABLE,
                              "node " KVCTL_ID " at %s is not lost: it answers, or did a moment "
                              "ago; kvctl remove takes out a running node",
                              m->node, m->address);
        l->nodes[l->count++] = m->node;
    }
    return KVCTL_OK;
}

static int count_replicas(loss *l)
{
    kv_ring_change changes[KV_RING_CHANGES_MAX];

    for (size_t i = 0; i < KV_RING_CHANGES_MAX; i++)
        changes[i] =
            (kv_ring_change){.size = sizeof *changes, .what = KV_RING_LOSE, .node = l->nodes[i]};
    return kvctl_list_redundancy(l->db, changes, l->count, NULL, &l->spaces);
}

static void print_loss(const kvctl *ctl, const loss *l)
{
    for (size_t i = 0; i < l->count; i++) {
        const kv_member *m = kvctl_member_with(&l->members, l->nodes[i]);

        if (ctl->json) {
            json_t *object = kvctl_json_member(m);

            json_object_set_new(object, "keyspaces", kvctl_json_redundancy(&l->spaces));
            kvctl_print_json(object);
            continue;
        }
        fputs("Declare ", stdout);
        kvctl_print_member(&l->members, m->node);
        printf(" lost. It is %s, and owns %" PRIu32 " partitions.\n", kvctl_state_name(m->state),
               m->partitions);
    }
    if (!ctl->json) {
        puts("Replicas after the loss:");
        kvctl_print_redundancy(&l->spaces);
        puts("Data that only a lost node has is given up. This cannot be undone.");
    }
    kvctl_warn_of_redundancy(&l->spaces);
}

static bool is_known(const loss *l)
{
    for (size_t i = 0; i < l->count; i++) {
        const kv_member *m = kvctl_member_with(&l->members, l->nodes[i]);

        if (m && m->state != KV_MEMBER_LOST)
            return false;
    }
    return true;
}

/** Returns a member that keeps all plans from ending, or NULL. A member that has never answered
 *  stays unknown. One that joins is unknown only for a moment. */
static const kv_member *silent_member(const loss *l, uint64_t waited_ms)
{
    for (size_t i = 0; i < l->members.count; i++) {
        const kv_member *m = &l->members.at[i];

        if (m->state == KV_MEMBER_DEAD ||
            (m->state == KV_MEMBER_UNKNOWN && waited_ms >= NEW_MEMBER_MS))
            return m;
    }
    return NULL;
}

/** Waits for the plans that the lost nodes have held up, and names the next step. */
static int await_effect(loss *l)
{
    uint64_t begin_ms = kvctl_now_ms();
    kvctl_follower f = {0};
    const kv_member *silent = NULL;
    int code;

    while ((code = kvctl_list_members(l->db, &l->members)) == KVCTL_OK && !is_known(l) &&
           kvctl_now_ms() - begin_ms < LOSS_KNOWN_MS)
        kvctl_pause();
    while (code == KVCTL_OK && f.ring.stage != KV_RING_SETTLED &&
           (silent = silent_member(l, kvctl_now_ms() - begin_ms)) == NULL) {
        kvctl_pause();
        code = kvctl_follow(l->db, &f);
        if (code == KVCTL_OK)
            code = kvctl_list_members(l->db, &l->members);
    }
    for (size_t i = 0; code == KVCTL_OK && i < l->count; i++) {
        const kv_member *m = kvctl_member_with(&l->members, l->nodes[i]);

        kvctl_note("node " KVCTL_ID " is lost%s", l->nodes[i],
                   m && m->weight > 0 ? "; go on with kvctl replace or kvctl remove" : "");
    }
    if (silent)
        kvctl_note("node " KVCTL_ID " is %s, and can hold up changes of the ring: see kvctl status",
                   silent->node, kvctl_state_name(silent->state));
    return code;
}

static bool has_majority(const kvctl_members *members)
{
    int surplus = 0;

    for (size_t i = 0; i < members->count; i++)
        if (members->at[i].voter)
            surplus += members->at[i].state == KV_MEMBER_ALIVE ? 1 : -1;
    return surplus > 0;
}

static int declare(const loss *l, uint64_t node)
{
    int err = kv_ring_lose(l->db, node, NULL);

    /* The library's detail is for a node, which records the loss. This client keeps nothing. */
    if (err == KV_EUNAVAILABLE && !has_majority(&l->members))
        return kvctl_fail(KVCTL_UNAVAILABLE,
                          "cannot declare node " KVCTL_ID
                          " lost: no majority of the voters runs; if "
                          "they are gone for good, restart the others with kvctl serve --lost: "
                          "kvctl status gives the options",
                          node);
    return kvctl_check(err, "declare node " KVCTL_ID " lost", node);
}

static int run_lose(kvctl *ctl)
{
    loss l = {0};
    bool go = false;
    int code = kvctl_open(ctl, KVCTL_WRITE, &l.db);

    if (code == KVCTL_OK)
        code = kvctl_list_members(l.db, &l.members);
    if (code == KVCTL_OK)
        code = choose(ctl, &l);
    if (code == KVCTL_OK)
        code = count_replicas(&l);
    if (code == KVCTL_OK) {
        print_loss(ctl, &l);
        code = kvctl_confirm(ctl, &go);
    }
    for (size_t i = 0; go && code == KVCTL_OK && i < l.count; i++)
        code = declare(&l, l.nodes[i]);
    if (go && code == KVCTL_OK && !kvctl_value(ctl, "no-wait"))
        code = await_effect(&l);
    free(l.spaces.at);
    free(l.members.at);
    return code;
}

static int run_abort(kvctl *ctl)
{
    kvctl_follower f = {0};
    const kv_ring_status *r = &f.ring;
    bool go;
    kv *db;
    int code = kvctl_open(ctl, KVCTL_WRITE, &db);

    if (code == KVCTL_OK)
        code = kvctl_follow(db, &f);
    if (code != KVCTL_OK)
        return code;
    kvctl_progress_end();
    if (r->stage != KV_RING_MOVING)
        return kvctl_fail(KVCTL_NO, r->stage == KV_RING_TURNED
                                        ? "it is too late to abort: the new owners are in use"
                                        : "no plan is in progress");
    if (ctl->json)
        kvctl_print_json(json_pack("{so sI sI}", "id", kvctl_json_id(r->plan), "partitions",
                                   (json_int_t)r->partitions, "partitions_moved",
                                   (json_int_t)r->partitions_moved));
    else
        printf("Abort plan " KVCTL_ID ", which is %" PRIu64
               "%% done. All data stays with its old owners.\n",
               r->plan, kvctl_plan_percent(r));
    code = kvctl_confirm(ctl, &go);
    return go ? kvctl_check(kv_ring_abort(db, r->plan, NULL), "abort the plan") : code;
}

static const kvctl_option LOSE_OPTIONS[] = {KVCTL_CHANGE_OPTIONS, {0}};
static const kvctl_option ABORT_OPTIONS[] = {KVCTL_CONSENT_OPTIONS, {0}};

const kvctl_command kvctl_lose_command = {
    .name = "lose",
    .summary = "declare nodes and their data permanently lost",
    .arguments = "NODE...",
    .min_arguments = 1,
    .max_arguments = KV_RING_CHANGES_MAX,
    .shared = KVCTL_CLUSTER,
    .options = LOSE_OPTIONS,
    .help = "Declares nodes lost, so that the cluster no longer waits for them. Do this after a\n"
            "lost disk, and never to a node that can be started again. A node is named by its id\n"
            "or address. If a new node has taken the address, it stands for the old one.\n"
            "The command first shows the replicas that each keyspace has left, and the share of\n"
            "keys with none. Only a backup can save these keys, so restore it before.\n"
            "A plan that has not cut over yet is aborted if it adds a lost node, or if it would\n"
            "give that node the only replica of a key.\n"
            "\nAfter the loss of disks:\n"
            "  fewer than half  Start the nodes as usual, after kvctl restore --for node or with\n"
            "                   empty directories. When kvctl status shows the old ones as dead,\n"
            "                   run kvctl lose for them.\n"
            "  half or more     With backups, declare no node lost: use kvctl restore --for\n"
            "                   cluster. Without, see the loss with kvctl lose --dry-run. Restart\n"
            "                   each remaining node once with its usual kvctl serve, and --lost\n"
            "                   NODE for each lost one. Start the lost nodes with empty\n"
            "                   directories, and restart the clients.\n"
            "  all              Start no node yet, because empty nodes form an empty cluster.\n"
            "                   Use kvctl restore --for cluster: see kvctl restore --help.\n"
            "Then follow kvctl status until the cluster is healthy.\n",
    .examples = "kvctl lose 10.0.0.3:7000\n"
                "kvctl lose --dry-run 10.0.0.2:7000 10.0.0.3:7000\n",
    .run = run_lose,
};

const kvctl_command kvctl_abort_command = {
    .name = "abort",
    .summary = "abort the rebalancing plan in progress",
    .shared = KVCTL_CLUSTER,
    .options = ABORT_OPTIONS,
    .help = "Aborts the change of the ring that is in progress, unless it has cut over\n"
            "already. A node whose join is aborted has no data until kvctl weight gives it some.\n",
    .examples = "kvctl abort --yes\n",
    .run = run_abort,
};
