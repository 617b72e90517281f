/*
 * kvctl stats: prints the statistics of the members of a cluster.
 */
#include "cluster.h"
#include "maintain.h"

#include <string.h>

#define NAME_MAX_LEN 96

/** Prints one figure, or adds it to the object if there is one. */
static void put(const kv_member *m, json_t *object, const char *name, uint64_t value, bool is_id)
{
    if (object) {
        json_object_set_new(object, name,
                            is_id               ? kvctl_json_id(value)
                            : value > INT64_MAX ? json_real((double)value)
                                                : json_integer((json_int_t)value));
        return;
    }
    printf(KVCTL_ID " ", m->node);
    kvctl_print_text(stdout, m->address);
    printf(is_id ? " %s " KVCTL_ID "\n" : " %s %" PRIu64 "\n", name, value);
}

static void put_stat(const kv_member *m, json_t *object, const kv_stat *stat)
{
    static const int PERCENTILES[] = {50, 99};
    char name[NAME_MAX_LEN];

    if (stat->level >= 0)
        snprintf(name, sizeof name, "%s_%d", stat->name, (int)stat->level);
    else
        snprintf(name, sizeof name, "%s%s", stat->name, stat->latency ? "_count" : "");
    put(m, object, name, stat->value, strcmp(stat->unit, "id") == 0);
    for (size_t i = 0; stat->latency && i < sizeof PERCENTILES / sizeof *PERCENTILES; i++) {
        snprintf(name, sizeof name, "%s_p%d_ns", stat->name, PERCENTILES[i]);
        put(m, object, name, kv_latency_percentile(stat->latency, PERCENTILES[i]), false);
    }
}

static int print_member(const kvctl *ctl, const kv_member *m, const kv_op *op)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_stat stat = KV_STAT_INIT;
    json_t *figures;
    int err = kv_node_stats(ctl->store, m->node, NULL, &stats);

    (void)op; /* its time limit is for long work; --timeout applies */
    kvctl_progress_end();
    if (err != KV_OK)
        return kvctl_check(err, "get the statistics of node " KVCTL_ID, m->node);
    figures = ctl->json ? json_object() : NULL;
    for (size_t i = 0; kv_stat_at(&stats, i, &stat) == KV_OK; i++)
        put_stat(m, figures, &stat);
    if (figures)
        kvctl_print_json(
            json_pack("{so so}", "statistics", figures, "member", kvctl_json_member(m)));
    return KVCTL_OK;
}

static int run(kvctl *ctl)
{
    return kvctl_each_member(ctl, "asking", print_member);
}

static const kvctl_option OPTIONS[] = {
    {"node", 0, "NODE", "only the member with this id or address"},
    {0},
};

const kvctl_command kvctl_stats_command = {
    .name = "stats",
    .summary = "print the statistics of the nodes",
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help = "Prints a line for each metric of each member: the node's id and address, the name of\n"
            "the metric, and its value. kv_stats(3) describes the metrics.\n",
    .examples = "kvctl stats | grep tombstones\n"
                "kvctl stats --json --node 10.0.0.3:7000\n",
    .run = run,
};
