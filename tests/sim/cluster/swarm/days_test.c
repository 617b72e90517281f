/*
 * The safety swarm (swarm_test.c) with operating problems: swarm/days.h. Two seeds in five also
 * change the ring all the time.
 *
 * SEED: the first seed. SEEDS / 4 seeds run. DAYS=links,moves: only these problems, in each seed.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(c1_days, even)
{
    c1_swarm(0, C1_OPERATORS);
}

Test(c1_days, odd)
{
    c1_swarm(1, C1_OPERATORS);
}
