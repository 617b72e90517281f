/*
 * kvctl repair: has members compare their data with all other replicas now.
 */
#include "cluster.h"
#include "maintain.h"

static int repair(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    kv_repair_report r = KV_REPAIR_REPORT_INIT;
    int code = kvctl_check(kv_node_repair(ctl->store, member->node, op, &r),
                           "repair node " KVCTL_ID, member->node);
    json_t *object;

    if (code == KVCTL_DENIED)
        return code;
    object = json_pack("{sb sI sI sI sI sI sI}", "complete", code == KVCTL_OK, "nodes",
                       (json_int_t)r.nodes, "nodes_compared", (json_int_t)r.nodes_compared,
                       "keys_different", (json_int_t)r.keys_different, "keys_received",
                       (json_int_t)r.keys_received, "keys_sent", (json_int_t)r.keys_sent,
                       "keys_failed", (json_int_t)r.keys_failed);

    kvctl_print_outcome(ctl, member, object,
                        "%s, compared with %" PRIu32 " of %" PRIu32 " nodes; keys: %" PRIu64
                        " different, %" PRIu64 " received, %" PRIu64 " sent, %" PRIu64 " failed",
                        code == KVCTL_OK ? "complete" : "incomplete", r.nodes_compared, r.nodes,
                        r.keys_different, r.keys_received, r.keys_sent, r.keys_failed);
    return code;
}

static int run(kvctl *ctl)
{
    return kvctl_each_member(ctl, "repairing", repair);
}

static const kvctl_option OPTIONS[] = {KVCTL_MEMBER_OPTIONS, {0}};

const kvctl_command kvctl_repair_command = {
    .name = "repair",
    .summary = "run anti-entropy now: compare and repair the replicas",
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Has each member in turn compare its data with the other replicas. Nodes also do this\n"
            "by themselves. Use it to be sure after an outage.\n",
    .examples = "kvctl repair\n"
                "kvctl repair --json --node 10.0.0.3:7000\n",
    .run = run,
};
