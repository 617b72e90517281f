/*
 * Measures large values beside small ones, and the frames of a host; see the header for the
 * contract.
 */
#include "cluster/host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/report.h"
#include "cluster/system.h"
#include "system/base/base.h"

#define NS_PER_S     KVI_SECOND_NS
#define WARM_NS      (NS_PER_S / 5)
#define SMALL_BYTES  100u
#define LARGE_BYTES  10000000u
#define LARGE_MEMORY ((size_t)256 << 20) /* a value has at most an eighth of the budget */
#define RECORDS      1024u
#define GETS_FLIGHT  16u
#define GETS_RATE    2000u
#define FRAME_RATE   60u

#define FLOOD_FACTOR    10u
/* With more keys, one compaction outlasts a turn, and chance decides which load pays for it. */
#define FLOOD_KEYS      10000u
#define FLOOD_WARM_NS   (NS_PER_S / 2)
#define OVERLOAD_ROUNDS 5u /* multiplied by --repeat */

enum { OVERLOAD_FEW, OVERLOAD_MANY, OVERLOAD_FLOOD, OVERLOAD_LOADS };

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
        if (!cluster_system_run(f->system, &loads[i % 2], &f->outcomes[i % 2][i / 2]))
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
    if (!cluster_system_run(f->system, &fill, f->outcomes[0]) ||
        !compare(f, "get, 16 in flight", gets, names))
        return false;
    gets[0].rate = gets[1].rate = GETS_RATE;
    gets[0].warm_ns = gets[1].warm_ns = 0;
    return compare(f, "get, 2,000 per second", gets, names);
}

static bool measure_frames(host_figure *f)
{
    static const char *const names[2] = {"256 puts", "256 gets"};
    load frames[2];
    for (unsigned i = 0; i < 2; i++) {
        frames[i] = small_load(f->options, i == 0, LOAD_IN_FLIGHT_MAX);
        frames[i].frame_ns = NS_PER_S / FRAME_RATE;
    }
    return compare(f, "time of a frame at 60 Hz", frames, names);
}

/** Runs one turn of a load, and adds it to *sum. The next turn goes on with the next record. */
static bool take_turn(host_figure *f, load *l, load_outcome *sum)
{
    load_outcome *turn = f->outcomes[1];
    uint64_t ns = sum->ns;
    if (!cluster_system_run(f->system, l, turn))
        return false;
    load_outcome_merge(sum, turn);
    sum->ns = ns + turn->ns;
    l->first += turn->all;
    return true;
}

/** Returns the higher rate of the loads that keep a fixed number in flight. */
static double best_rate(const load_outcome sums[OVERLOAD_LOADS])
{
    double few = load_outcome_rate(&sums[OVERLOAD_FEW]);
    double many = load_outcome_rate(&sums[OVERLOAD_MANY]);
    return few > many ? few : many;
}

/** Lets each load take a turn. The flood lasts for flood_ns, after its queues have filled. */
static bool run_overload_round(host_figure *f, load *l, load_outcome sums[OVERLOAD_LOADS],
                               uint64_t flood_ns)
{
    static const unsigned flights[] = {64, LOAD_IN_FLIGHT_MAX};
    l->floods = false;
    l->rate = 0;
    l->warm_ns = WARM_NS;
    l->run_ns = f->options->seconds * NS_PER_S;
    for (unsigned i = OVERLOAD_FEW; i <= OVERLOAD_MANY; i++) {
        l->in_flight = flights[i];
        if (!take_turn(f, l, &sums[i]))
            return false;
    }
    l->floods = true;
    l->rate = FLOOD_FACTOR * (uint64_t)best_rate(sums) + 1;
    l->warm_ns = FLOOD_WARM_NS;
    l->run_ns = flood_ns;
    return take_turn(f, l, &sums[OVERLOAD_FLOOD]);
}

/** The cost of a put varies as the store fills and compacts, so the loads take turns. The first
 *  round is not counted. Its flood outlasts a timeout, to expose requests that time out. */
static bool measure_overload(host_figure *f)
{
    static const char *const names[OVERLOAD_LOADS] = {"64 in flight", "256 in flight",
                                                      "10 times offered"};
    const cluster_cell cell = {.title = "put, goodput under overload",
                               .in_flight = LOAD_IN_FLIGHT_MAX,
                               .value_size = SMALL_BYTES};
    load_outcome *sums = f->outcomes[0];
    cluster_row rows[OVERLOAD_LOADS];
    load l = small_load(f->options, true, 0);
    l.count = l.keys = FLOOD_KEYS;
    memset(sums, 0, OVERLOAD_LOADS * sizeof *sums);
    if (!run_overload_round(f, &l, sums, KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS))
        return false;
    memset(sums, 0, OVERLOAD_LOADS * sizeof *sums);
    for (unsigned i = 0; i < OVERLOAD_ROUNDS * f->options->repeat; i++)
        if (!run_overload_round(f, &l, sums, f->options->seconds * NS_PER_S))
            return false;
    for (unsigned i = 0; i < OVERLOAD_LOADS; i++)
        rows[i] = cluster_row_of(names[i], &sums[i]);
    cluster_report_cell(f->options, &cell, rows, OVERLOAD_LOADS);
    printf("%s the goodput is %.0f %% of the best rate\n", f->options->tsv ? "#" : " ",
           100 * load_outcome_rate(&sums[OVERLOAD_FLOOD]) / best_rate(sums));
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
