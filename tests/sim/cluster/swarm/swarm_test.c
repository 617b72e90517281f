/*
 * The safety swarm, for durability, linearizability, deletion and convergence: clusters of 3 to 7
 * machines with requests and faults, all determined by one number, the seed. An oracle that knows
 * every request checks the results of reads, the contents of replicas when a write is acknowledged,
 * and the final state (swarm/oracle.h has the list). In the tests with changes the ring changes all
 * the time (swarm/changes.h), and every change must complete.
 *
 * SEED: the first seed. SEEDS: their number; half of them with changes. One in five also has
 * operating problems (swarm/days.h). Two tests share the seeds, even and odd, so that they use two
 * processors. A sixth as many are calm: nothing fails, and so no request may (swarm/calm.h).
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/calm.h"
#include "sim/cluster/swarm/swarm.h"

Test(swarm, even)
{
    swarm_run_seeds(0, SWARM_PLAIN);
}

Test(swarm, odd)
{
    swarm_run_seeds(1, SWARM_PLAIN);
}

Test(swarm, even_changes)
{
    swarm_run_seeds(0, SWARM_CHANGES);
}

Test(swarm, odd_changes)
{
    swarm_run_seeds(1, SWARM_CHANGES);
}

Test(swarm, short_cuts_change_nothing)
{
    swarm_compare_shortcuts();
}

Test(swarm, calm)
{
    calm_run_seeds();
}
