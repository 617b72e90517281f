/*
 * The serializable swarm, which checks strict serializability under faults: see run.h.
 *
 * SEED: the first seed. SEEDS: their number. FAILURES: a test stops after this many failing seeds.
 * GUESTS: the number of stores with KV_CLIENT in all seeds.
 * LOG=1 prints the logs of the machines, and each operation with its outcome. Two tests share the
 * seeds, so that they use two processors.
 */
#include <criterion/criterion.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "sim/cluster/serializable/run.h"
#include "sim/scale.h"

#define SEEDS         KVT_SCALED(20u)
#define FAILURES_MAX  5u
#define COVERED_SEEDS 50u /* this many seeds have every kind of outcome and fault */

static void print_totals(const serial_totals *t, double seconds)
{
    fprintf(
        stderr,
        "serializable_swarm: %llu seeds, %.2f s a seed, %llu events; writes: %llu acknowledged, "
        "%llu conflicts, "
        "%llu unavailable, %llu uncertain (%llu known to have taken effect)\n"
        "serializable_swarm: %llu crashes, %llu plans, %llu deaths, %llu restores, %llu transfers\n"
        "serializable_swarm: %llu rounds of watches, %llu drops, %llu guests have vanished\n",
        (unsigned long long)t->seeds, seconds / (double)t->seeds, (unsigned long long)t->events,
        (unsigned long long)t->acknowledged, (unsigned long long)t->conflicts,
        (unsigned long long)t->unavailable, (unsigned long long)t->uncertain,
        (unsigned long long)t->late, (unsigned long long)t->crashes, (unsigned long long)t->plans,
        (unsigned long long)t->deaths, (unsigned long long)t->restores,
        (unsigned long long)t->transfers, (unsigned long long)t->rounds,
        (unsigned long long)t->drops, (unsigned long long)t->vanished);
}

static char running[64]; /* names the seed if the library crashes */

static void name_seed(int number)
{
    (void)!write(STDERR_FILENO, running, strlen(running));
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

static bool run_seed(uint64_t seed, serial_totals *totals)
{
    (void)snprintf(running, sizeof running, "serializable_swarm: SEED=%llu\n",
                   (unsigned long long)seed);
    (void)signal(SIGABRT, name_seed);
    (void)signal(SIGSEGV, name_seed);
    return serial_run(seed, totals);
}

static void run_seeds(uint64_t half)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(1, SEEDS);
    uint64_t failures = 0, most = kvt_env_u64("FAILURES", FAILURES_MAX);
    double begin = kvt_seconds();
    serial_totals t = {};

    for (uint64_t seed = first; seed < first + seeds && failures < most; seed++)
        if (seed % 2 == half)
            failures += !run_seed(seed, &t);
    if (t.seeds > 0)
        print_totals(&t, kvt_seconds() - begin);
    cr_assert_eq(failures, 0, "%llu seeds have failed", (unsigned long long)failures);
    if (t.seeds >= COVERED_SEEDS)
        cr_assert(t.acknowledged > t.uncertain + t.unavailable && t.conflicts > 0 &&
                      t.unavailable > 0 && t.late > 0 && t.crashes > 0 && t.plans > 0 &&
                      t.restores > 0 && t.transfers > 0 && t.rounds > 0 && t.drops > 0 &&
                      (t.vanished > 0 || getenv("GUESTS")),
                  "the swarm has judged too little");
}

Test(serializable_swarm, even)
{
    run_seeds(0);
}

Test(serializable_swarm, odd)
{
    run_seeds(1);
}

Test(serializable_swarm, a_seed_runs_the_same_way_twice)
{
    uint64_t seed = kvt_env_u64("SEED", 1);
    serial_totals first = {}, second = {};

    cr_assert(serial_run(seed, &first) && serial_run(seed, &second));
    cr_assert_eq(first.traces, second.traces);
}
