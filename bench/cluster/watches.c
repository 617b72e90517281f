/*
 * Measures the delay of events, and the cost of many watches; see the header for the contract.
 */
#include "cluster/watches.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cluster/nodes.h"
#include "cluster/process.h"
#include "cluster/report.h"
#include "cluster/system.h"
#include "common/interrupts.h"
#include "system/base/base.h"

#define VALUE_BYTES     100u
#define CHANGES         100u /* for each of --seconds and --repeat */
/* Before each change. It outlasts the rounds that the previous change has caused. Its random part
 * keeps the changes out of step with the timers of the nodes. */
#define PAUSE_NS        (30 * KVI_MS_NS)
#define PAUSE_RANDOM_NS (10 * KVI_MS_NS)
#define MANY_WATCHES    10000u
#define PUT_KEYS        10000u
#define PUT_FLIGHT      64u
#define PUT_WARM_NS     (200 * KVI_MS_NS)
#define IDLE_S          2

enum { WRITER, WATCHER, THIRD }; /* the nodes */

/** What an idle cluster uses. */
typedef struct idle_use {
    double resident[CLUSTER_NODES]; /* bytes */
    double cpu_ms;                  /* of all nodes, per second */
} idle_use;

/** Starts a cluster. Returns NULL if that fails. */
static cluster_system *start(const options *o, const char *dir, const char *program, bool strong)
{
    const cluster_kv_options setup = {.program = program, .memory = o->memory, .strong = strong};
    cluster_system *s = cluster_kv_new(&setup);
    if (s == NULL || s->start(s, dir, strong))
        return s;
    s->stop(s);
    cluster_system_free(s);
    return NULL;
}

static void stop(cluster_system *s)
{
    s->stop(s);
    cluster_system_free(s);
}

/** Returns the records that are watched. They follow those of the puts. */
static load watched(const options *o, uint64_t count)
{
    return (load){.value_size = VALUE_BYTES, .seed = o->seed, .base = PUT_KEYS, .count = count};
}

static bool tell(cluster_system *s, unsigned node, enum node_call call, const load *l)
{
    const node_command c = {.call = call, .load = *l};
    return !interrupts_pending() && node_tell(cluster_kv_node(s, node), &c);
}

static bool hear(cluster_system *s, unsigned node, uint64_t *at_ns)
{
    static node_answer a;
    bool ok = node_hear(cluster_kv_node(s, node), &a);
    *at_ns = a.at_ns;
    return ok;
}

static bool open_watches(cluster_system *s, const load *l)
{
    uint64_t ignored;
    return tell(s, WATCHER, NODE_WATCH, l) && hear(s, WATCHER, &ignored);
}

/** Changes the watched records. *ns: the time from the first put to the last event. */
static bool change(cluster_system *s, load *l, uint64_t *ns)
{
    uint64_t put_ns, event_ns;
    l->seed++;
    if (!tell(s, WATCHER, NODE_AWAIT, l) || !tell(s, WRITER, NODE_CHANGE, l) ||
        !hear(s, WRITER, &put_ns) || !hear(s, WATCHER, &event_ns))
        return false;
    *ns = event_ns - put_ns;
    return true;
}

/* ---- the delay of an event -------------------------------------------------------------- */

static bool time_events(const options *o, cluster_system *s, load_outcome *out)
{
    load l = watched(o, 1);
    uint64_t ns;
    memset(out, 0, sizeof *out);
    /* The first change does not count: the nodes may still be connecting. */
    if (!open_watches(s, &l) || !change(s, &l, &ns))
        return false;
    uint64_t begin = clock_ns(), cpu = cluster_system_cpu_ns(s);
    for (; out->ops < CHANGES * o->seconds * o->repeat; out->ops++) {
        l.warm_ns = PAUSE_NS + record_random(o->seed, out->ops) % PAUSE_RANDOM_NS;
        if (!change(s, &l, &ns))
            return false;
        latency_add(&out->latency, ns);
    }
    out->all = out->ops;
    out->ns = clock_ns() - begin;
    out->cpu_ns = cluster_system_cpu_ns(s) - cpu;
    return true;
}

static bool measure_delay(const options *o, const char *dir, const char *program, bool strong)
{
    static load_outcome out;
    const cluster_cell cell = {.title = "from a put to its event",
                               .disk = strong,
                               .in_flight = 1,
                               .value_size = VALUE_BYTES};
    cluster_system *s = start(o, dir, program, strong);
    if (s == NULL)
        return false;
    bool ok = time_events(o, s, &out);
    if (ok) {
        const cluster_row row = cluster_row_of(s->name, &out);
        cluster_report_cell(o, &cell, &row, 1);
    }
    stop(s);
    return ok;
}

/* ---- many watches ----------------------------------------------------------------------- */

static idle_use measure_idle(const cluster_system *s)
{
    const struct timespec pause = {IDLE_S, 0};
    idle_use u;
    nanosleep(&pause, NULL); /* the nodes of a new cluster still have work */
    uint64_t cpu = cluster_system_cpu_ns(s);
    nanosleep(&pause, NULL);
    u.cpu_ms = (double)(cluster_system_cpu_ns(s) - cpu) / 1e6 / IDLE_S;
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        u.resident[i] = (double)process_resident(s->pids[i]);
    return u;
}

static int by_rate(const void *a, const void *b)
{
    double x = load_outcome_rate(a), y = load_outcome_rate(b);
    return (x > y) - (x < y);
}

/** Sets *out to the round with the median rate. */
static bool time_puts(const options *o, cluster_system *s, load_outcome *out)
{
    static load_outcome rounds[BENCH_REPEAT_MAX];
    const load l = {.put = true,
                    .in_flight = PUT_FLIGHT,
                    .stride = 1,
                    .value_size = VALUE_BYTES,
                    .seed = o->seed,
                    .count = PUT_KEYS,
                    .keys = PUT_KEYS,
                    .warm_ns = PUT_WARM_NS,
                    .run_ns = o->seconds * KVI_SECOND_NS};
    for (unsigned i = 0; i < o->repeat; i++)
        if (!cluster_system_run(s, &l, &rounds[i]))
            return false;
    qsort(rounds, o->repeat, sizeof *rounds, by_rate);
    *out = rounds[(o->repeat - 1) / 2];
    return true;
}

/** Measures a new cluster with `count` watches. Memory is measured before the puts, which would
 *  hide that of the watches. */
static bool measure_with(const options *o, cluster_system *s, uint64_t count, idle_use *idle,
                         load_outcome *puts)
{
    load l = watched(o, count);
    uint64_t ignored;
    if (count > 0 && !open_watches(s, &l))
        return false;
    *idle = measure_idle(s);
    return time_puts(o, s, puts) && (count == 0 || change(s, &l, &ignored));
}

static bool measure_many(const options *o, const char *dir, const char *program)
{
    static const char *const names[2] = {"no watch", "10,000 watches"};
    static load_outcome outcomes[2];
    const cluster_cell cell = {
        .title = "put, other keys watched", .in_flight = PUT_FLIGHT, .value_size = VALUE_BYTES};
    cluster_row rows[2];
    idle_use idle[2];
    for (unsigned i = 0; i < 2; i++) {
        cluster_system *s = start(o, dir, program, false);
        if (s == NULL)
            return false;
        bool ok = measure_with(o, s, i == 0 ? 0 : MANY_WATCHES, &idle[i], &outcomes[i]);
        stop(s);
        if (!ok)
            return false;
        rows[i] = cluster_row_of(names[i], &outcomes[i]);
    }
    cluster_report_cell(o, &cell, rows, 2);
    const char *lead = o->tsv ? "#" : " ";
    printf("%s a watch takes %.0f bytes at its node, and %.0f at another replica\n", lead,
           (idle[1].resident[WATCHER] - idle[0].resident[WATCHER]) / MANY_WATCHES,
           (idle[1].resident[THIRD] - idle[0].resident[THIRD]) / MANY_WATCHES);
    printf("%s the idle nodes together use %.1f ms of CPU time per second, and %.1f without the "
           "watches\n",
           lead, idle[1].cpu_ms, idle[0].cpu_ms);
    return true;
}

bool cluster_watches_run(const options *o, const char *dir, const char *program)
{
    bool available = options_names(o->systems, "libkv");
    bool strong = options_names(o->systems, "strong");
    bool delay = options_names(o->figures, "watch");
    return (!(delay && available) || measure_delay(o, dir, program, false)) &&
           (!(delay && strong) || measure_delay(o, dir, program, true)) &&
           (!(options_names(o->figures, "watches") && available) || measure_many(o, dir, program));
}
