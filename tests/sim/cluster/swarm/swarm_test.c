/*
 * The safety swarm, for the properties C1 to C4 of tests/README.md: clusters of 3 to 7 machines
 * with requests and faults, all determined by one number, the seed. An oracle that knows every
 * request checks the results of reads, the contents of replicas when a write is acknowledged, and
 * the final state (swarm/oracle.h has the list). In the tests with changes the ring changes all
 * the time (swarm/changes.h), and every change must complete.
 *
 * SEED: the first seed. SEEDS: their number; half of them with changes. One in five also has
 * operating problems (swarm/days.h). Two tests share the seeds, even and odd, so that they use two
 * processors. A sixth as many are calm: nothing fails, and so no request may (swarm/calm.h).
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/calm.h"
#include "sim/cluster/swarm/swarm.h"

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
