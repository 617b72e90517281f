/*
 * The replicas that each keyspace has left, now or after a change: as a table, JSON and a warning.
 *
 * 1. The warning goes to the standard error, so a script with --yes or --json shows it, too.
 */
#include "cluster.h"

#include <string.h>

#define SPACES_AT_FIRST 64 /* with more keyspaces, the members are asked twice */

int kvctl_list_redundancy(kv *db, const kv_ring_change *changes, size_t change_count,
                          const kv_op *op, kvctl_redundancy *spaces)
{
    size_t capacity, found = SPACES_AT_FIRST;
    int err;

    do {
        capacity = found;
        spaces->at = kvctl_resize(spaces->at, capacity * sizeof *spaces->at);
        for (size_t i = 0; i < capacity; i++)
            spaces->at[i] = (kv_redundancy)KV_REDUNDANCY_INIT;
        err = kv_ring_redundancy(db, changes, change_count, op, spaces->at, &found);
    } while (err == KV_OK && found > capacity);
    spaces->count = err == KV_OK ? found : 0;
    return kvctl_check(err, "count the replicas");
}

double kvctl_percent_of(const kv_redundancy *space, uint32_t partitions)
{
    double percent = 100.0 * partitions / space->partitions;

    return partitions > 0 && percent < 0.1 ? 0.1 : percent;
}

void kvctl_print_redundancy(const kvctl_redundancy *spaces)
{
    size_t width = strlen(kvctl_space_title(""));

    for (size_t i = 0; i < spaces->count; i++)
        if (strlen(spaces->at[i].name) > width)
            width = strlen(spaces->at[i].name);
    printf("  %-*s  REPLICAS LEFT  RUNNING  KEYS WITH NONE\n", (int)width, "KEYSPACE");
    for (size_t i = 0; i < spaces->count; i++) {
        const kv_redundancy *s = &spaces->at[i];

        fputs("  ", stdout);
        kvctl_print_cell(kvctl_space_title(s->name), width);
        printf("%8d of %d  %7d  %13.1f%%", s->replicas, s->n, s->replicas_running,
               kvctl_percent_of(s, s->partitions_lost));
        if (s->partitions_silent > 0)
            printf(", and %.1f%% only on nodes that do not answer",
                   kvctl_percent_of(s, s->partitions_silent));
        putchar('\n');
    }
}

json_t *kvctl_json_redundancy(const kvctl_redundancy *spaces)
{
    json_t *all = json_array();

    for (size_t i = 0; i < spaces->count; i++) {
        const kv_redundancy *s = &spaces->at[i];
        json_t *one = json_pack("{si si si si si si}", "replicas", s->n, "replicas_left",
                                s->replicas, "replicas_running", s->replicas_running, "partitions",
                                (int)s->partitions, "partitions_lost", (int)s->partitions_lost,
                                "partitions_silent", (int)s->partitions_silent);

        kvctl_json_set_bytes(one, "name", s->name, strlen(s->name));
        if (s->last_loss_ms > 0)
            json_object_set_new(one, "last_loss",
                                json_pack("{sI si}", "time_ms", (json_int_t)s->last_loss_ms,
                                          "partitions", (int)s->last_loss_partitions));
        json_array_append_new(all, one);
    }
    return all;
}

void kvctl_warn_of_redundancy(const kvctl_redundancy *spaces)
{
    bool loses = false, silent = false, fewer = false;

    fflush(stdout); /* the table comes first; the frame checks the stream */
    for (size_t i = 0; i < spaces->count; i++) {
        const kv_redundancy *s = &spaces->at[i];

        if (s->partitions_lost > 0)
            kvctl_note(
                "warning: DATA LOSS: up to %.1f%% of the keys of keyspace %s are left with no "
                "replica",
                kvctl_percent_of(s, s->partitions_lost), kvctl_space_title(s->name));
        loses = loses || s->partitions_lost > 0;
        silent = silent || s->partitions_silent > 0;
        fewer = fewer || s->replicas < s->n;
    }
    if (loses)
        kvctl_note(
            "a restored copy of a lost node brings back the keys of its backup; if none runs "
            "yet, restore it first: see kvctl restore --help");
    else if (fewer)
        kvctl_note("warning: keys are left with fewer replicas than their keyspace asks for");
    if (silent)
        kvctl_note(
            "warning: some keys are left only on nodes that do not answer: see kvctl status");
}
