/*
 * Measures large values beside small ones, and the frames of a host; see the header for the
 * contract.
 */
#include "cluster_host.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/base.h"
#include "cluster_report.h"
#include "cluster_system.h"
#include "interrupts.h"

#define NS_PER_S     KVI_SECOND_NS
#define WARM_NS      (NS_PER_S / 5)
#define SMALL_BYTES  100u
#define LARGE_BYTES  10000000u
#define LARGE_MEMORY ((size_t)256 << 20) /* a value has at most an eighth of the budget */
#define RECORDS      1024u
#define GETS_FLIGHT  16u
#define GETS_RATE    2000u
#define FLOOD_FACTOR 10u
#define FLOOD_KEYS   100000u
#define FRAME_RATE   60u

typedef struct host_figure {
    const options *options;
    cluster_system *system;
    load_outcome outcomes[2][BENCH_REPEAT_MAX]; /* of two loads that take turns */
} host_figure;

static load small_load(const options *o, bool put, unsigned in_flight)
{
    return (load){.put = put,
                  .in_flight = in_flight,
                  .stride = 1,
                  .value_size = SMALL_BYTES,
                  .seed = o->seed,
                  .count = RECORDS,
                  .keys = RECORDS,
                  .warm_ns = WARM_NS,
                  .run_ns = o->seconds * NS_PER_S};
}

static bool run_load(const host_figure *f, const load *l, load_outcome *out)
{
    cluster_system *s = f->system;
    uint64_t cpu = cluster_system_cpu_ns(s);
    if (interrupts_pending() || !s->begin(s, CLUSTER_PLAIN, l) || !s->end(s, out))
        return false;
    out->cpu_ns = cluster_system_cpu_ns(s) - cpu;
    if (out->failed > 0)
        fprintf(stderr, "kv_bench: %s: a request failed: %s\n", s->name, out->error);
    return out->failed == 0;
}

static int by_p99(const void *a, const void *b)
{
    uint64_t x = latency_percentile(&((const load_outcome *)a)->latency, 0.99);
    uint64_t y = latency_percentile(&((const load_outcome *)b)->latency, 0.99);
    return (x > y) - (x < y);
}

/** Runs two loads in turns, and prints the round of each that has the median p99. */
static bool compare(host_figure *f, const char *title, const load loads[2],
                    const char *const names[2])
{
    const cluster_cell cell = {
        .title = title, .in_flight = loads[0].in_flight, .value_size = SMALL_BYTES};
    unsigned rounds = f->options->repeat;
    cluster_row rows[2];
    for (unsigned i = 0; i < 2 * rounds; i++)
        if (!run_load(f, &loads[i % 2], &f->outcomes[i % 2][i / 2]))
            return false;
    for (unsigned i = 0; i < 2; i++) {
        qsort(f->outcomes[i], rounds, sizeof *f->outcomes[i], by_p99);
        rows[i] = cluster_row_of(names[i], &f->outcomes[i][(rounds - 1) / 2]);
    }
    cluster_report_cell(f->options, &cell, rows, 2);
    return true;
}

static bool measure_large(host_figure *f)
{
    static const char *const names[2] = {"alone", "beside puts of 10 MB"};
    const load fill = small_load(f->options, true, GETS_FLIGHT);
    load gets[2];
    gets[0] = gets[1] = small_load(f->options, false, GETS_FLIGHT);
    gets[1].large_bytes = LARGE_BYTES;
    if (!run_load(f, &fill, f->outcomes[0]) || !compare(f, "get, 16 in flight", gets, names))
        return false;
    gets[0].rate = gets[1].rate = GETS_RATE;
    gets[0].warm_ns = gets[1].warm_ns = 0;
    return compare(f, "get, 2,000 a second", gets, names);
}

static bool measure_frames(host_figure *f)
{
    static const char *const names[2] = {"256 puts", "256 gets"};
    load frames[2];
    for (unsigned i = 0; i < 2; i++) {
        frames[i] = small_load(f->options, i == 0, LOAD_IN_FLIGHT_MAX);
        frames[i].frame_ns = NS_PER_S / FRAME_RATE;
    }
    return compare(f, "time of a frame, 60 a second", frames, names);
}

/** The warm-up of the flood is one time-out, in which its queues fill. */
static bool measure_overload(host_figure *f)
{
    const cluster_cell cell = {.title = "put, goodput under overload",
                               .in_flight = LOAD_IN_FLIGHT_MAX,
                               .value_size = SMALL_BYTES};
    load_outcome *best = f->outcomes[0], *flooded = f->outcomes[1];
    load l = small_load(f->options, true, LOAD_IN_FLIGHT_MAX);
    l.count = l.keys = FLOOD_KEYS;
    if (!run_load(f, &l, best))
        return false;
    l.floods = true;
    l.rate = FLOOD_FACTOR * (uint64_t)load_outcome_rate(best) + 1;
    l.warm_ns = KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS;
    if (!run_load(f, &l, flooded))
        return false;
    const cluster_row rows[2] = {cluster_row_of("256 in flight", best),
                                 cluster_row_of("10 times offered", flooded)};
    cluster_report_cell(f->options, &cell, rows, 2);
    return true;
}

/** Starts a cluster, measures, and stops it. */
static bool with_cluster(const options *o, const char *dir, const cluster_kv_options *kv_setup,
                         bool (*measure)(host_figure *f))
{
    static host_figure f;
    f.options = o;
    f.system = cluster_kv_new(kv_setup);
    if (f.system == NULL)
        return false;
    bool ok = f.system->start(f.system, dir, false) && measure(&f);
    f.system->stop(f.system);
    cluster_system_free(f.system);
    return ok;
}

bool cluster_host_run(const options *o, const char *dir, const char *program)
{
    const cluster_kv_options roomy = {.program = program, .memory = LARGE_MEMORY};
    const cluster_kv_options stepped = {.program = program, .memory = o->memory, .stepped = true};
    const cluster_kv_options plain = {.program = program, .memory = o->memory};
    return (!options_names(o->figures, "overload") ||
            with_cluster(o, dir, &plain, measure_overload)) &&
           (!options_names(o->figures, "large") || with_cluster(o, dir, &roomy, measure_large)) &&
           (!options_names(o->figures, "frames") || with_cluster(o, dir, &stepped, measure_frames));
}
