/*
 * kvctl repair: has members compare their data with all other replicas now.
 *
 * 1. The members repair one after the other, so that the cluster goes on serving. A failure of one
 *    does not keep the others from it.
 */
#include "cluster.h"

#include <stdlib.h>

#define REPAIR_MS (3600 * 1000) /* for each member, without --timeout */

static void print_report(const kvctl *ctl, const kvctl_members *members, uint64_t node,
                         const kv_repair_report *r, bool complete)
{
    if (ctl->json) {
        kvctl_print_json(json_pack(
            "{so sb sI sI sI sI sI sI}", "node", kvctl_json_id(node), "complete", complete, "nodes",
            (json_int_t)r->nodes, "nodes_compared", (json_int_t)r->nodes_compared, "keys_different",
            (json_int_t)r->keys_different, "keys_received", (json_int_t)r->keys_received,
            "keys_sent", (json_int_t)r->keys_sent, "keys_failed", (json_int_t)r->keys_failed));
        return;
    }
    kvctl_print_member(members, node);
    printf(": %s, compared with %" PRIu32 " of %" PRIu32 " nodes; keys: %" PRIu64
           " different, %" PRIu64 " received, %" PRIu64 " sent, %" PRIu64 " failed\n",
           complete ? "complete" : "incomplete", r->nodes_compared, r->nodes, r->keys_different,
           r->keys_received, r->keys_sent, r->keys_failed);
}

static int repair_each(const kvctl *ctl, const kvctl_members *members)
{
    kv_op op = KV_OP_INIT;
    int first = KVCTL_OK;

    op.timeout_ms = kvctl_value(ctl, "timeout") ? 0 : REPAIR_MS;
    for (size_t i = 0; i < members->count; i++) {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;
        uint64_t node = members->at[i].node;
        int code;

        kvctl_progress("repairing", i, members->count, "nodes");
        code = kvctl_check(kv_node_repair(ctl->store, node, &op, &report), "repair node " KVCTL_ID,
                           node);
        kvctl_progress_end();
        print_report(ctl, members, node, &report, code == KVCTL_OK);
        fflush(stdout);
        first = first != KVCTL_OK ? first : code;
    }
    return first;
}

static int run(kvctl *ctl)
{
    kvctl_members members = {0};
    int code = kvctl_open_members(ctl, &members);

    if (code == KVCTL_OK)
        code = repair_each(ctl, &members);
    free(members.at);
    return code;
}

const kvctl_command kvctl_repair_command = {
    .name = "repair",
    .summary = "compare the replicas now, and repair the differences",
    .arguments = "[NODE]",
    .max_arguments = 1,
    .shared = KVCTL_CLUSTER,
    .help =
        "Has NODE, or each member in turn, compare its data with the other replicas. Nodes also\n"
        "do this by themselves. Use it to be sure after an outage. Without --timeout, each\n"
        "member may take an hour.\n",
    .examples = "kvctl repair\n"
                "kvctl repair --json 10.0.0.3:7000\n",
    .run = run,
};
