/*
 * Prints the tables.
 */
#include "cluster/report.h"

#include <inttypes.h>
#include <kv.h>
#include <stdio.h>
#include <unistd.h>

cluster_row cluster_row_of(const char *name, const load_outcome *out)
{
    return (cluster_row){.name = name,
                         .out = out,
                         .cpu_us = (double)out->cpu_ns / 1e3 / (double)(out->all + (out->all == 0)),
                         .syscalls = -1};
}

void cluster_report_begin(const options *o, const char *dir, bool counts_syscalls)
{
    if (o->tsv) {
        printf(
            "figure\tdurability\tvalue_bytes\tin_flight\tsystem\tops\tops_per_s\tp50_us\tp99_us\t"
            "max_us\tcpu_us_per_op\tsyscalls_per_op\tof_best_peer\tof_bare\n");
        return;
    }
    printf("libkv %s in %s, %ld processors\n", kv_version(), dir, sysconf(_SC_NPROCESSORS_ONLN));
    printf("up to %" PRIu64 " records of each size, keys of %u bytes; %" PRIu64
           " s for each figure, seed %" PRIu64 "\n",
           o->num, RECORD_KEY_LEN, o->seconds, o->seed);
    if (o->repeat > 1)
        printf("each figure is the median of %u rounds\n", o->repeat);
    if (!counts_syscalls)
        printf("system calls are not counted: permission is missing, or tracefs is not mounted\n");
}

void cluster_report_system(const options *o, const char *name, const char *note)
{
    if (o->tsv)
        printf("# %s: %s\n", name, note);
    else
        printf("  %-18s %s\n", name, note);
    fflush(stdout);
}

static double micros(const load_outcome *out, double share)
{
    return (double)latency_percentile(&out->latency, share) / 1e3;
}

/** Returns the rate of libkv relative to the best other system with the same promises, or to the
 *  bare exchange. 0: not available. */
static double compare(const cluster_row *rows, size_t count, const cluster_row *judged, bool bare)
{
    double best = 0;
    for (size_t i = 0; i < count; i++) {
        bool peer = rows[i].peer && (rows[i].linearizable || !judged->linearizable) &&
                    rows[i].at_follower == judged->at_follower;
        if ((bare ? rows[i].bare : peer) && load_outcome_rate(rows[i].out) > best)
            best = load_outcome_rate(rows[i].out);
    }
    return judged->judged && best > 0 ? load_outcome_rate(judged->out) / best : 0;
}

static const char *durability(const cluster_cell *c)
{
    return c->disk ? "disk" : "os";
}

/** Returns the name of a figure. */
static const char *figure(const cluster_cell *c)
{
    static const char *const shared[] = {[CLUSTER_ONE_KEY] = "put one key",
                                         [CLUSTER_COUNTER] = "counter",
                                         [CLUSTER_ADDITIONS] = "add",
                                         [CLUSTER_TRANSACTIONS] = "transaction"};
    if (c->title != NULL)
        return c->title;
    if (c->shared != CLUSTER_DISTINCT)
        return shared[c->shared];
    return c->put ? "put" : "get";
}

static void print_values(const cluster_cell *c, const cluster_row *row, double of_peer,
                         double of_bare)
{
    printf("%s\t%s\t%zu\t%u\t%s\t%" PRIu64 "\t%.1f\t%.3f\t%.3f\t%.3f\t%.3f\t", figure(c),
           durability(c), c->value_size, c->in_flight, row->name, row->out->ops,
           load_outcome_rate(row->out), micros(row->out, 0.5), micros(row->out, 0.99),
           (double)row->out->latency.max / 1e3, row->cpu_us);
    if (row->syscalls >= 0)
        printf("%.3f", row->syscalls);
    printf("\t");
    if (of_peer > 0)
        printf("%.3f", of_peer);
    printf("\t");
    if (of_bare > 0)
        printf("%.4f", of_bare);
    printf("\n");
}

static void print_line(const cluster_row *row, double of_peer, double of_bare)
{
    printf("  %-28s %10.0f %9.1f %9.1f %9.0f %9.1f ", row->name, load_outcome_rate(row->out),
           micros(row->out, 0.5), micros(row->out, 0.99), (double)row->out->latency.max / 1e3,
           row->cpu_us);
    if (row->syscalls >= 0)
        printf("%9.2f", row->syscalls);
    else
        printf("%9s", "-");
    if (of_peer > 0)
        printf("  %.2f of the best %speer", of_peer, row->linearizable ? "linearizable " : "");
    if (of_bare > 0)
        printf("%s %.3f of the bare exchange", of_peer > 0 ? "," : " ", of_bare);
    printf("\n");
}

void cluster_report_cell(const options *o, const cluster_cell *cell, const cluster_row *rows,
                         size_t count)
{
    char title[64];
    if (cell->title != NULL)
        snprintf(title, sizeof title, "%s", cell->title);
    else if (cell->shared != CLUSTER_DISTINCT)
        snprintf(title, sizeof title, "%s, %u in flight", figure(cell), cell->in_flight);
    else
        snprintf(title, sizeof title, "%s%s, %zu B, %u in flight", cell->put ? "put " : "get",
                 cell->put ? durability(cell) : "", cell->value_size, cell->in_flight);
    if (!o->tsv)
        printf("\n%-30s %10s %9s %9s %9s %9s %9s\n", title, "ops/s", "p50 us", "p99 us", "max us",
               "CPU us/op", "calls/op");
    for (size_t i = 0; i < count; i++) {
        double of_peer = compare(rows, count, &rows[i], false);
        double of_bare = compare(rows, count, &rows[i], true);
        if (o->tsv)
            print_values(cell, &rows[i], of_peer, of_bare);
        else
            print_line(&rows[i], of_peer, of_bare);
    }
    fflush(stdout);
}

static void print_upkeep(const cluster_cost *u)
{
    printf("  %-14s %-5s %12.0f %10.1f %12.2f ", u->name, u->disk ? "disk" : "os",
           (double)u->serve_ns / 1e6, (double)u->resident / 1048576, u->idle_ms);
    if (u->lost)
        printf("%s%9.1f %8" PRIu64 "  %s\n", u->silent ? ">" : " ", (double)u->gap_ns / 1e6,
               u->failed, u->error);
    else
        printf("%10s %8s\n", "-", "-");
}

void cluster_report_cost(const options *o, const cluster_cost *list, size_t count)
{
    if (o->tsv)
        printf("system\tdurability\tserve_ms\tidle_resident_bytes\tidle_cpu_ms_per_s\toutage_ms\t"
               "came_back\tfailed\terror\n");
    else
        printf("\n  %-20s %12s %10s %12s %10s %8s\n", "", "serves, ms", "idle, MiB", "idle, CPU‰",
               "outage, ms", "failed");
    for (size_t i = 0; i < count; i++) {
        const cluster_cost *u = &list[i];
        if (!o->tsv) {
            print_upkeep(u);
            continue;
        }
        printf("%s\t%s\t%.3f\t%" PRIu64 "\t%.3f\t", u->name, u->disk ? "disk" : "os",
               (double)u->serve_ns / 1e6, u->resident, u->idle_ms);
        if (u->lost)
            printf("%.3f\t%s\t%" PRIu64 "\t%s\n", (double)u->gap_ns / 1e6, u->silent ? "no" : "yes",
                   u->failed, u->error);
        else
            printf("\t\t\t\n");
    }
}
