/*
 * The safety swarm (swarm_test.c) with nodes that forget: swarm/backups.h. One seed in four has
 * nodes without a log.
 *
 * SEED: the first seed. SEEDS / 4 seeds run.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(swarm_backups, even)
{
    swarm_run_seeds(0, SWARM_BACKUPS);
}

Test(swarm_backups, odd)
{
    swarm_run_seeds(1, SWARM_BACKUPS);
}
