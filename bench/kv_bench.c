/*
 * kv_bench: compares libkv with other engines, alone or as a cluster, and verifies every result.
 * See options.c for the command line.
 *
 * Exit status: 0 if everything was measured and all results were right, 1 if a result was wrong or
 * a call failed, 2 for a usage error.
 */
#include "cluster/cluster.h"
#include "cluster/join.h"
#include "cluster/moving.h"
#include "engines/engines.h"

#include <signal.h>
#include <stdio.h>

/** Returns the exit status. */
static int run_command(int argc, char **argv)
{
    options o;
    if (!options_parse(&o, argc, argv))
        return 2;
    static bool (*const run[])(const options *o) = {
        [BENCH_ENGINES] = engine_run,        [BENCH_CLUSTER] = cluster_run,
        [BENCH_JOIN] = cluster_join_run,     [BENCH_MOVING] = cluster_moving_run,
        [BENCH_POLICY] = cluster_moving_run, [BENCH_GROWTH] = engine_growth_run,
        [BENCH_DISK] = engine_disk_run,      [BENCH_DATA] = engine_data_run};
    return run[o.mode](&o) ? 0 : 1;
}

/** Measures the goodput of a cluster under overload, and the cost of moving its data. */
static int run_cluster_rows(char *program)
{
    char cluster[] = "--cluster", figures[] = "--figures=overload", systems[] = "--systems=libkv";
    char moving[] = "--moving";
    putchar('\n');
    int status = run_command(4, (char *[]){program, cluster, figures, systems, NULL});
    putchar('\n');
    return status != 0 ? status : run_command(2, (char *[]){program, moving, NULL});
}

int main(int argc, char **argv)
{
    /* If the reader of the output exits early, the stores must still be removed. */
    signal(SIGPIPE, SIG_IGN);
    int status = run_command(argc, argv);
    return status == 0 && argc == 1 ? run_cluster_rows(argv[0]) : status;
}
