/*
 * The safety swarm (swarm_test.c) with operating problems: swarm/days.h. Two seeds in five also
 * change the ring all the time.
 *
 * SEED: the first seed. SEEDS / 4 seeds run. DAYS=links,moves: only these problems, in each seed.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(swarm_days, even)
{
    swarm_run_seeds(0, SWARM_OPERATORS);
}

Test(swarm_days, odd)
{
    swarm_run_seeds(1, SWARM_OPERATORS);
}
