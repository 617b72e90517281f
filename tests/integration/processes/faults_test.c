/*
 * Real processes on TCP, with kill -9, SIGSTOP, restarts, and links that are reset, stalled or
 * cut. The answers to the clients are checked as history.h and strong_clients.h describe.
 *
 * SECONDS= total duration of all tests (30); SEED= another run.
 */
#include <criterion/criterion.h>

#include "integration/processes/nodes.h"
#include "integration/processes/run.h"
#include "support/rng.h"
#include "support/tags.h"

#define SECONDS_DEFAULT 30
#define TESTS           3

static procs_plan plan_of(unsigned number)
{
    uint64_t seconds = kvt_env_u64("SECONDS", SECONDS_DEFAULT) / TESTS;

    return (procs_plan){.seed = kvt_env_u64("SEED", 1) * 100 + number,
                        .seconds = seconds > 5 ? (unsigned)seconds : 5,
                        .nodes = 3};
}

Test(process_faults, three_processes, TAGS(clock), .fini = procs_fini, .timeout = 600)
{
    procs_plan plan = plan_of(1);

    procs_run_faults(&plan);
}

Test(process_faults, broken_links, TAGS(clock), .fini = procs_fini, .timeout = 600)
{
    procs_plan plan = plan_of(2);

    plan.links = true;
    procs_run_faults(&plan);
}

Test(process_faults, last_write_wins_with_clock_skew, TAGS(clock), .fini = procs_fini,
     .timeout = 600)
{
    procs_plan plan = plan_of(3);

    plan.last_write_wins = plan.clock_skew = true;
    plan.links = true;
    procs_run_faults(&plan);
}
