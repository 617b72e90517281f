/*
 * The safety swarm, for the properties C1 to C4 of tests/README.md: clusters of 3 to 7 machines
 * with requests and faults, all determined by one number, the seed. An oracle that knows every
 * request checks the results of reads, the contents of replicas when a write is acknowledged, and
 * the final state (sim/c1_oracle.h has the list). In the tests with changes the ring changes all
 * the time (sim/c1_changes.h), and every change must complete.
 *
 * SEED: the first seed. SEEDS: their number; half of them with changes. One in five also has
 * operating problems (sim/c1_days.h). Two tests share the seeds, even and odd, so that they use two
 * processors. A sixth as many are calm: nothing fails, and so no request may (sim/c1_calm.h).
 */
#include <criterion/criterion.h>

#include "sim/c1_calm.h"
#include "sim/c1_swarm.h"

Test(c1, even)
{
    c1_swarm(0, C1_PLAIN);
}

Test(c1, odd)
{
    c1_swarm(1, C1_PLAIN);
}

Test(c1, even_changes)
{
    c1_swarm(0, C1_CHANGES);
}

Test(c1, odd_changes)
{
    c1_swarm(1, C1_CHANGES);
}

Test(c1, short_cuts_change_nothing)
{
    c1_swarm_compare_shortcuts();
}

Test(c1, calm)
{
    c1_calm_swarm();
}
