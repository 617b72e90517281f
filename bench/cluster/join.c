/*
 * A fourth node joins three.
 *
 * 1. One of the three nodes generates the load itself, in consecutive slices of one second. The
 *    load is measured for some time before the join, and then until the new node has its share of
 *    the data and every node knows it.
 * 2. Between two slices, another of the three nodes is asked for the progress.
 */
#include "cluster/join.h"

#include <inttypes.h>
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cluster/nodes.h"
#include "common/interrupts.h"
#include "common/temp_store.h"
#include "system/base/base.h"

#define NODES       4
#define NEWCOMER    3
#define SLICE_NS    KVI_SECOND_NS
#define FILL_FLIGHT 64
#define FILL_S      600 /* limit for filling the cluster, which ends when all records are written */
#define THREADS     32
#define LIMIT_S     1800 /* limit for the join */
#define MIB         1048576.0

typedef struct joining {
    const options *options;
    place place;
    char program[PLACE_PATH_MAX];
    node_process nodes[NODES];
    node_command command;
    node_answer answer;
    uint64_t requests; /* number of requests so far */
    load_outcome before, during;
} joining;

static bool ask(joining *j, unsigned node)
{
    return !interrupts_pending() && node_tell(&j->nodes[node], &j->command) &&
           node_hear(&j->nodes[node], &j->answer);
}

static bool start(joining *j, unsigned i)
{
    node_process *p = &j->nodes[i];
    p->setup = (node_setup){.memory = j->options->memory, .durability = KV_OS};
    snprintf(p->setup.dir, sizeof p->setup.dir, "%s/kv-%u", j->place.dir, i);
    if (i > 0)
        memcpy(p->setup.seed, j->nodes[0].setup.listen, sizeof p->setup.seed);
    return node_address(p->setup.listen) && node_start(p, j->program);
}

static load make_load(const joining *j)
{
    const options *o = j->options;
    return (load){.stride = 1,
                  .value_size = o->value_size,
                  .seed = o->seed,
                  .count = o->num,
                  .keys = o->num,
                  .run_ns = SLICE_NS};
}

/** Writes every record once. */
static bool fill(joining *j)
{
    uint64_t written = 0;
    j->command.call = NODE_LOAD;
    for (unsigned s = 0; s < FILL_S && written < j->options->num; s++) {
        j->command.load = make_load(j);
        j->command.load.put = true;
        j->command.load.in_flight = FILL_FLIGHT;
        j->command.load.first = written;
        if (!ask(j, 0))
            return false;
        if (j->answer.out.failed > 0) {
            fprintf(stderr, "kv_bench: cannot load the records: %s\n", j->answer.out.error);
            return false;
        }
        written += j->answer.out.all;
    }
    return written >= j->options->num;
}

static bool slice(joining *j, load_outcome *into)
{
    j->command.call = NODE_LOAD;
    j->command.load = make_load(j);
    j->command.load.put = true;
    j->command.load.in_flight = THREADS;
    j->command.load.rate = j->options->write_rate;
    j->command.load.first = j->requests;
    j->requests += j->options->write_rate;
    if (!ask(j, 0))
        return false;
    load_outcome_merge(into, &j->answer.out);
    return true;
}

/** Sets *done to whether the new node has its share and no data is left to move. */
static bool look(joining *j, bool *done)
{
    j->command.call = NODE_LOOK;
    if (!ask(j, 1))
        return false;
    *done = j->answer.settled && j->answer.members == NODES;
    return true;
}

static void print(const char *name, const load_outcome *out)
{
    printf("%-10s %10" PRIu64 " %8" PRIu64 " %10.1f %10.1f %10.1f %10.1f\n", name, out->ops,
           out->failed, (double)latency_percentile(&out->latency, 0.5) / 1e3,
           (double)latency_percentile(&out->latency, 0.99) / 1e3,
           (double)latency_percentile(&out->latency, 0.999) / 1e3, (double)out->latency.max / 1e3);
    fflush(stdout);
}

static bool judge(const joining *j)
{
    uint64_t failed = j->before.failed + j->during.failed;
    double slower = (double)latency_percentile(&j->during.latency, 0.99) /
                    (double)latency_percentile(&j->before.latency, 0.99);
    printf("p99 during the join: %.2f times the p99 before it\n", slower);
    if (failed > 0)
        fprintf(stderr, "kv_bench: %" PRIu64 " requests failed: %s\n", failed,
                j->during.failed > 0 ? j->during.error : j->before.error);
    return failed == 0 && slower <= JOIN_SLOWER;
}

static bool measure(joining *j)
{
    const options *o = j->options;
    bool ok = true, done = false;
    for (unsigned i = 0; i < NEWCOMER && ok; i++)
        ok = start(j, i);
    j->command.call = NODE_FIRST;
    if (!ok || !ask(j, 0) || !fill(j))
        return false;
    printf("libkv %s: three nodes with %.0f MiB each, %" PRIu64 " requests per second, half of "
           "them puts\n%-10s %10s %8s %10s %10s %10s %10s\n",
           kv_version(), (double)o->num * (double)(o->value_size + RECORD_KEY_LEN) / MIB,
           o->write_rate, "", "requests", "failed", "p50 us", "p99 us", "p99.9 us", "max us");
    for (uint64_t s = 0; s < o->seconds; s++)
        if (!slice(j, &j->before))
            return false;
    print("before", &j->before);
    uint64_t begin = clock_ns();
    if (!start(j, NEWCOMER))
        return false;
    for (unsigned s = 0; s < LIMIT_S && !done; s++)
        if (!slice(j, &j->during) || !look(j, &done))
            return false;
    print("joining", &j->during);
    if (!done) {
        fprintf(stderr, "kv_bench: the new node has not received its share within %d s\n", LIMIT_S);
        return false;
    }
    printf("the new node had its share after %.1f s\n", (double)(clock_ns() - begin) / 1e9);
    return judge(j);
}

bool cluster_join_run(const options *o)
{
    if (o->value_size > LOAD_VALUE_MAX) {
        fprintf(stderr, "kv_bench: --join supports values of at most %u bytes\n", LOAD_VALUE_MAX);
        return false;
    }
    joining *j = calloc(1, sizeof *j);
    if (j == NULL || !place_make(&j->place, o->db)) {
        free(j);
        return false;
    }
    interrupts_catch();
    j->options = o;
    bool ok = node_find_program(j->program, sizeof j->program) && measure(j);
    for (unsigned i = 0; i < NODES; i++)
        node_stop(&j->nodes[i]);
    bool removed = place_remove(&j->place);
    free(j);
    return ok && removed;
}
