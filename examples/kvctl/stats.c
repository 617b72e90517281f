/*
 * kvctl stats: prints the statistics of the members of a cluster.
 */
#include "cluster.h"

#include <stdlib.h>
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

static int print_member(const kvctl *ctl, const kv_member *m)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_stat stat = KV_STAT_INIT;
    json_t *figures, *line;
    int err = kv_node_stats(ctl->store, m->node, NULL, &stats);

    if (err != KV_OK)
        return kvctl_check(err, "get the statistics of node " KVCTL_ID, m->node);
    figures = ctl->json ? json_object() : NULL;
    for (size_t i = 0; kv_stat_at(&stats, i, &stat) == KV_OK; i++)
        put_stat(m, figures, &stat);
    if (figures) {
        line = kvctl_json_member(m);
        json_object_set_new(line, "statistics", figures);
        kvctl_print_json(line);
    }
    return KVCTL_OK;
}

static int run(kvctl *ctl)
{
    kvctl_members members = {0};
    int first = kvctl_open_members(ctl, &members);

    for (size_t i = 0; i < members.count; i++) {
        int code = print_member(ctl, &members.at[i]);

        first = first != KVCTL_OK ? first : code;
    }
    free(members.at);
    return first;
}

const kvctl_command kvctl_stats_command = {
    .name = "stats",
    .summary = "print the statistics of the nodes",
    .arguments = "[NODE]",
    .max_arguments = 1,
    .shared = KVCTL_CLUSTER,
    .help = "Prints a line for each figure of NODE, or of each member: the node's id and address,\n"
            "the name of the figure, and its value. kv_stats(3) describes the figures.\n",
    .examples = "kvctl stats | grep tombstones\n"
                "kvctl stats --json 10.0.0.3:7000\n",
    .run = run,
};
